//! Reads Secrets and ConfigMaps from the API server of Kubernetes, as the pod's service account.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use kraftd_core::types::quote;
use serde_json::Value;

use super::http::{Answer, Call, Client};
use super::tls::Tls;
use crate::auth::oauth::HttpUrl;
use crate::config::providers::kubernetes::{Data, Kind, Object, is_name};
use crate::config::{Scope, read_text};

/// Where Kubernetes mounts the files of the service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const HOST: &str = "KUBERNETES_SERVICE_HOST";
/// An object has at most 1 MiB of values, in base64, and may repeat them in an annotation.
const BYTES_MAX: usize = 3 << 20;
/// For the connection, and again for the response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Reads an object. Blocks.
///
/// # Errors
/// A sentence without secrets. It names the object only if the object is the cause.
pub fn get(object: &Object) -> Result<Data, String> {
    let server = server()?;
    let namespace = match &object.namespace {
        Some(namespace) => namespace.clone(),
        None => own_namespace()?,
    };
    let kind = format!("{:?}", object.kind);
    let (folder, name) = (kind.to_lowercase() + "s", &object.name);
    let url = format!("{server}/api/v1/namespaces/{namespace}/{folder}/{name}");
    let answer = send(&url).map_err(|reason| {
        let reason = reason.strip_prefix(&format!("{url}: ")).unwrap_or(&reason);
        format!("cannot use the API server of Kubernetes at {server}: {reason}")
    })?;
    let name = format!("the {kind} {namespace}/{name}");
    Err(match answer.status.as_u16() {
        200 => {
            let data = decode(object.kind, &answer.body);
            return data.ok_or_else(|| format!("the response of {server} is not {name}"));
        }
        401 => format!("Kubernetes at {server} rejects the token of this pod's service account"),
        403 => format!("Kubernetes denies this pod's service account the verb get on {name}"),
        404 => format!("{name} does not exist in Kubernetes"),
        _ => format!("Kubernetes at {server} responds with {}", answer.status),
    })
}

/// Whether this process runs under Kubernetes, which sets the variable in every container.
pub fn is_pod() -> bool {
    variable(HOST).is_some()
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|it| !it.is_empty())
}

/// There is no default: the token must reach no other server.
fn server() -> Result<String, String> {
    let host = variable(HOST).ok_or_else(|| {
        format!("{HOST} is not set, so this is no pod and the API server of Kubernetes is unknown")
    })?;
    let port = variable("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".to_owned());
    let (host, port) = (quote(&host), quote(&port));
    Ok(match host.contains(':') && !host.starts_with('[') {
        true => format!("https://[{host}]:{port}"),
        false => format!("https://{host}:{port}"),
    })
}

/// Reads a file of the service account, or the file that the variable `other` names.
fn account_file(name: &str, other: Option<&str>) -> Result<String, String> {
    let path = other
        .and_then(variable)
        .unwrap_or_else(|| format!("{ACCOUNT}/{name}"));
    let text = read_text(Path::new(&path)).map_err(|why| {
        // The variable may hold the token itself by mistake.
        let path = other
            .filter(|it| variable(it).is_some())
            .map_or(path, |it| format!("the file in {it}"));
        format!("{path} cannot be read: {why}")
    })?;
    Ok(text.trim().to_owned())
}

fn own_namespace() -> Result<String, String> {
    let name = variable("KUBERNETES_NAMESPACE").map_or_else(|| account_file("namespace", None), Ok);
    let name = name.map_err(|why| format!("the variable names no namespace, and {why}"))?;
    match is_name(&name) {
        true => Ok(name),
        false => Err(format!(
            "the pod's namespace \"{}\" is invalid",
            quote(&name)
        )),
    }
}

/// Reads the files each time, since Kubernetes renews the token.
fn send(url: &str) -> Result<Answer, String> {
    let token = account_file("token", Some("KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN"))?;
    let ca = account_file("ca.crt", Some("KUBERNETES_CERTS_CA_FILE"))?;
    let mut bearer = HeaderValue::try_from(format!("Bearer {token}"))
        .map_err(|_| "the token's file has several lines")?;
    bearer.set_sensitive(true);
    let trust = [
        ("ssl.truststore.type", "PEM".to_owned()),
        ("ssl.truststore.certificates", ca),
    ];
    let trust = Scope::of(trust.map(|(key, text)| (key.to_owned(), text)).into());
    let client = Client {
        tls: Some(
            Tls::client(&trust).map_err(|_| "the CA's file has no valid certificate in PEM")?,
        ),
        connect_timeout: TIMEOUT,
        read_timeout: TIMEOUT,
    };
    let call = Call {
        authorization: Some(bearer),
        bytes_max: BYTES_MAX,
        ..Call::default()
    };
    let url = HttpUrl::parse(url).map_err(|_| "this is not a valid address")?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime
        .map_err(|it| it.to_string())?
        .block_on(client.send(&url, call))
}

fn decode(kind: Kind, body: &[u8]) -> Option<Data> {
    let mut object: Value = serde_json::from_slice(body).ok()?;
    if *object.get("kind")? != format!("{kind:?}") {
        return None;
    }
    let data: Option<BTreeMap<String, String>> =
        serde_json::from_value(object["data"].take()).ok()?;
    let values = data.into_iter().flatten().map(|(key, text)| match kind {
        Kind::Secret => Some((
            key,
            String::from_utf8_lossy(&STANDARD.decode(text).ok()?).into(),
        )),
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
