//! Reads Secrets and ConfigMaps from the API server of Kubernetes, as the pod's service account.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use kraftd_core::types::{Host, quote};
use serde_json::Value;

use super::http::{Answer, Call, Client, HttpError};
use super::tls::Tls;
use crate::auth::oauth::HttpUrl;
use kraftd_config::providers::kubernetes::{Data, Kind, Object, is_name};
use kraftd_config::{Scope, read_text};

/// Where Kubernetes mounts the files of the service account.
const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const HOST_VARIABLE: &str = "KUBERNETES_SERVICE_HOST";
/// The largest accepted response. An object has at most 1 MiB of values, in base64, and may repeat
/// them in an annotation.
const RESPONSE_BYTES_MAX: usize = 3 << 20;
/// The time limit for connecting, and again for the response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Why a response of the API server has no data. `object` is as in "the Secret NAMESPACE/NAME".
#[derive(Debug, thiserror::Error)]
enum ApiError {
    #[error("the response of {server} is not {object}")]
    InvalidBody { server: String, object: String },
    #[error("Kubernetes at {server} rejects the token of this pod's service account")]
    Unauthorized { server: String },
    #[error("Kubernetes denies this pod's service account the verb get on {object}")]
    Forbidden { object: String },
    #[error("{object} does not exist in Kubernetes")]
    NotFound { object: String },
    #[error("Kubernetes at {server} responds with {status}")]
    OtherStatus { server: String, status: StatusCode },
}

/// Reads an object. Blocks.
///
/// # Errors
/// An error without secrets. It names the object only if the object is the cause.
pub fn get(object: &Object) -> anyhow::Result<Data> {
    let server = api_server_url()?;
    let namespace = match &object.namespace {
        Some(namespace) => namespace.clone(),
        None => pod_namespace()?,
    };

    let Object { kind, name, .. } = object;
    let resource = format!("{kind:?}s").to_lowercase();
    let url = format!("{server}/api/v1/namespaces/{namespace}/{resource}/{name}");
    let answer =
        send(&url).with_context(|| format!("cannot use the Kubernetes API server at {server}"))?;

    let object = format!("the {kind:?} {namespace}/{name}");
    let error = match answer.status {
        StatusCode::OK => match decode(*kind, &answer.body) {
            Some(data) => return Ok(data),
            None => ApiError::InvalidBody { server, object },
        },
        StatusCode::UNAUTHORIZED => ApiError::Unauthorized { server },
        StatusCode::FORBIDDEN => ApiError::Forbidden { object },
        StatusCode::NOT_FOUND => ApiError::NotFound { object },
        status => ApiError::OtherStatus { server, status },
    };
    Err(error.into())
}

/// Whether this process runs under Kubernetes, which sets the variable in every container.
pub fn is_pod() -> bool {
    env_variable(HOST_VARIABLE).is_some()
}

fn env_variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The URL of the API server. There is no default, because the token must reach no other server.
fn api_server_url() -> anyhow::Result<String> {
    let host = env_variable(HOST_VARIABLE).with_context(|| {
        format!(
            "{HOST_VARIABLE} is not set, so this is not a pod and the Kubernetes API server is \
             unknown"
        )
    })?;
    let port = env_variable("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".to_owned());

    let host = quote(&Host::new(&host).to_string());
    let port = quote(&port);
    Ok(format!("https://{host}:{port}"))
}

/// Reads a file of the service account, or the file that the variable `other` names.
fn account_file(name: &str, other: Option<&str>) -> anyhow::Result<String> {
    let default = format!("{SERVICE_ACCOUNT_DIR}/{name}");
    let (path, shown) = match other.zip(other.and_then(env_variable)) {
        // The variable may hold the token itself by mistake.
        Some((other, path)) => (path, format!("the file in {other}")),
        None => (default.clone(), default),
    };

    let text = read_text(Path::new(&path));
    let text = text.map_err(|error| anyhow!("{shown} cannot be read: {error:#}"))?;
    Ok(text.trim().to_owned())
}

fn pod_namespace() -> anyhow::Result<String> {
    let name =
        env_variable("KUBERNETES_NAMESPACE").map_or_else(|| account_file("namespace", None), Ok);
    let name = name.map_err(|error| anyhow!("the variable has no namespace, and {error:#}"))?;
    let shown = quote(&name);
    ensure!(is_name(&name), "the pod's namespace \"{shown}\" is invalid");
    Ok(name)
}

/// Sends a GET with the service account's token. It reads the files each time, since Kubernetes
/// renews the token.
fn send(url: &str) -> anyhow::Result<Answer> {
    let token = account_file("token", Some("KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN"))?;
    let ca = account_file("ca.crt", Some("KUBERNETES_CERTS_CA_FILE"))?;

    let mut bearer = HeaderValue::try_from(format!("Bearer {token}"))
        .map_err(|_| anyhow!("the token's file has several lines"))?;
    bearer.set_sensitive(true);
    let call = Call {
        authorization: Some(bearer),
        bytes_max: RESPONSE_BYTES_MAX,
        ..Call::default()
    };

    let trust = [
        ("ssl.truststore.type", "PEM".to_owned()),
        ("ssl.truststore.certificates", ca),
    ];
    let trust = Scope::of(trust.map(|(key, text)| (key.to_owned(), text)).into());
    // The findings would name `ssl.*` configs, which the operator has not set.
    let tls = Tls::client(&trust)
        .map_err(|_| anyhow!("the CA's file has no valid certificate in PEM"))?;
    let client = Client {
        tls: Some(tls),
        connect_timeout: TIMEOUT,
        read_timeout: TIMEOUT,
    };

    let url = HttpUrl::parse(url).map_err(|_| anyhow!("this is not a valid address"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    match runtime.block_on(client.send(&url, call)) {
        // Without the URL, all objects have the same error while the server is unreachable.
        Err(HttpError::Transport { cause, .. }) => Err(cause.into()),
        result => Ok(result?),
    }
}

fn decode(kind: Kind, body: &[u8]) -> Option<Data> {
    let mut object: Value = serde_json::from_slice(body).ok()?;
    if *object.get("kind")? != format!("{kind:?}") {
        return None;
    }

    let data: Option<BTreeMap<String, String>> =
        serde_json::from_value(object["data"].take()).ok()?;
    let values = data.into_iter().flatten().map(|(key, text)| match kind {
        Kind::Secret => {
            let bytes = STANDARD.decode(text).ok()?;
            Some((key, String::from_utf8_lossy(&bytes).into()))
        }
        Kind::ConfigMap => Some((key, text)),
    });
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_of_secrets_are_base64() {
        let read = |kind, text: &str| {
            decode(kind, text.as_bytes()).map(|it| it.into_values().collect::<String>())
        };
        assert_eq!(
            read(Kind::Secret, r#"{"kind":"Secret","data":{"a":"w6k="}}"#).unwrap(),
            "é"
        );
        assert_eq!(
            read(
                Kind::ConfigMap,
                r#"{"kind":"ConfigMap","data":{"a":"w6k="}}"#
            )
            .unwrap(),
            "w6k="
        );
        assert_eq!(read(Kind::Secret, r#"{"kind":"Secret"}"#).unwrap(), "");
        for other in [
            r#"{"kind":"Secret","data":{"a":"?"}}"#,
            r#"{"kind":"Status"}"#,
            "[]",
            "<html>",
        ] {
            assert_eq!(read(Kind::Secret, other), None, "{other}");
        }
    }
}
