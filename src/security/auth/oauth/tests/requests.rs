//! Client settings and JVM properties, compared with `endpoints.tsv`.

use std::path::Path;

use anyhow::Context as _;
use kraftd_core::keys;
use kraftd_core::types::Timestamp;
use serde_json::{Value, json};

use super::{HANDLER, HANDLER_SIGNED, Texts, fixture, texts};
use crate::auth::oauth::claims::Jwt;
use crate::auth::oauth::{HttpUrl, KeySet, Origin, Proxies, TokenSource, Trust, Validator};
use crate::auth::tests::{entry, oauth};
use kraftd_config::jvm::Options;

const URL: &str = "https://idp.invalid/token";

fn rows(kind: &str) -> Vec<Vec<String>> {
    let text = fixture("endpoints.tsv");
    let rows = text.lines().filter_map(|it| it.strip_prefix(kind));
    rows.map(|it| it.split('\t').skip(1).map(Into::into).collect())
        .collect()
}

/// The recorded files are in `/recorded`.
fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    let Ok(name) = path.strip_prefix("/recorded") else {
        return Ok(std::fs::read(path)?);
    };
    let row = rows("file")
        .into_iter()
        .find(|it| name == Path::new(&it[0]));
    let text: String = serde_json::from_str(&row.context("is missing")?[1]).unwrap();
    Ok(text.into_bytes())
}

/// The `Authorization` header and the form of the request, or the reason why there is none.
fn content(config: &str, options: &str, jvm: &str) -> Result<(String, String), String> {
    let fill = |text: &str| text.replace("<dir>", "/recorded").replace("<url>", URL);
    let mut config = texts(&fill(config));
    for (key, text) in &config {
        // The checks of a whole file reject it.
        keys::find(key).unwrap().read(text).map_err(|_| key)?;
    }
    let handler = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";
    config.insert("sasl.login.callback.handler.class".into(), handler.into());
    config.insert("sasl.oauthbearer.token.endpoint.url".into(), URL.into());
    let jvm = Options::of(&fill(jvm));
    let source = TokenSource::with_jvm(&oauth(&config), &entry(&texts(options)), &jvm);
    let (source, _) = source.map_err(|findings| findings[0].to_string())?;
    let Origin::Provider(request) = &source.origin else {
        panic!("{:?}", source.origin);
    };
    let content = request.content(Timestamp(1_800_000_000_000), read);
    let (authorization, form) = content.map_err(|error| error.to_string())?;
    Ok((authorization.unwrap_or_default(), form))
}

/// The fields of a form. An assertion must have a valid signature, and is shown without it.
fn fields(form: &str) -> Value {
    let keys = KeySet::parse(&read(Path::new("/recorded/keys.json")).unwrap()).unwrap();
    let fields = form.split('&').map(|it| it.split_once('=').unwrap());
    let fields = fields.map(|(name, value)| {
        if !name.ends_with("assertion") {
            return (name, json!(value));
        }
        let mut jwt = Jwt::parse(value).unwrap();
        keys.verify(&jwt).unwrap();
        let issued = jwt.claims["iat"].as_i64().unwrap();
        for (name, value) in &mut jwt.claims {
            match name.as_str() {
                "iat" | "nbf" | "exp" => *value = json!(value.as_i64().unwrap() - issued),
                "jti" => *value = json!(value.as_str().unwrap().len()),
                _ => {}
            }
        }
        (name, json!([jwt.header, jwt.claims]))
    });
    fields.collect()
}

#[test]
fn settings_yield_the_requests_of_kafka() {
    let rows = rows("request");
    assert_eq!(rows.len(), 46);
    for row in rows {
        match (&row[3..], content(&row[0], &row[1], &row[2])) {
            ([authorization, form], Ok(own)) => {
                assert_eq!(own.0, *authorization, "{row:?}");
                assert_eq!(fields(&own.1), fields(form), "{row:?}");
            }
            ([_], Err(reason)) => {
                assert!(reason.contains("sasl.oauthbearer."), "{row:?}: {reason}");
                let property = row[2].split('=').next().unwrap();
                assert!(reason.contains(property), "{row:?}: {reason}");
            }
            (_, own) => panic!("{row:?}: {own:?}"),
        }
    }
}

#[test]
fn encrypted_key_needs_its_passphrase() {
    let key = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../fixtures/tls/key-pbes2.pem"
    );
    for (passphrase, words) in [
        ("secret", "&client_assertion=ey"),
        ("wrong", "the configured passphrase"),
        ("", "no passphrase is set"),
    ] {
        let config = json!({
            "sasl.oauthbearer.assertion.algorithm": "ES256",
            "sasl.oauthbearer.assertion.claim.iss": "me",
            "sasl.oauthbearer.assertion.private.key.file": key,
            "sasl.oauthbearer.assertion.private.key.passphrase": passphrase,
        });
        let outcome = format!("{:?}", content(&config.to_string(), "{}", ""));
        assert!(outcome.contains(words), "{outcome}");
    }
}

#[test]
fn assertion_key_is_read_in_each_form_of_kafka() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (name, passphrase) in [
        ("client", ""),
        ("key-3des", "secret"),
        ("key-pbes2", "secret"),
    ] {
        let path = format!(
            "{}/../../fixtures/tls/{name}.pem",
            env!("CARGO_MANIFEST_DIR")
        );
        let pem = std::fs::read_to_string(path).unwrap();
        let bare = pem.split("PRIVATE KEY-----").nth(1).unwrap();
        let bare = bare.split_once("-----").unwrap().0;
        for text in [
            &pem,
            bare,
            &bare.replace('\n', ""),
            &pem.replace('\n', "\r\n"),
        ] {
            std::fs::write(&file, text).unwrap();
            let config = json!({
                "sasl.oauthbearer.assertion.algorithm": "ES256",
                "sasl.oauthbearer.assertion.claim.iss": "me",
                "sasl.oauthbearer.assertion.private.key.file": file.path(),
                "sasl.oauthbearer.assertion.private.key.passphrase": passphrase,
            });
            let outcome = format!("{:?}", content(&config.to_string(), "{}", ""));
            assert!(
                outcome.contains("&client_assertion=ey"),
                "{name}: {outcome}"
            );
        }
    }
}

#[test]
fn proxy_selected_like_by_the_jvm() {
    let rows = rows("route");
    assert_eq!(rows.len(), 23);
    for row in rows {
        let proxies = Proxies::new(&Options::of(&row[0]));
        for (target, java) in texts(&row[1]) {
            let url = HttpUrl::parse(&target).unwrap();
            let own = match proxies.select(url.is_tls, &url.host) {
                Ok(Some(proxy)) => format!("{}:{}", proxy.host, proxy.port),
                Ok(None) => "DIRECT".to_owned(),
                Err(_) => "SOCKS".to_owned(),
            };
            assert_eq!(own, java, "{} {target}", row[0]);
        }
    }
}

#[test]
fn password_in_proxy_host_is_hidden() {
    let proxies = Proxies::new(&Options::of("-Dhttps.proxyHost=me:secret@proxy"));
    let shown = proxies.select(true, "idp").unwrap().unwrap().to_string();
    assert_eq!(shown, "[hidden]@proxy:443 (-Dhttps.proxyHost)");
}

#[test]
fn key_set_refused_if_not_allowed_or_behind_socks() {
    let allowed = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls";
    for (url, jvm, refusal) in [
        (URL, format!("{allowed}=file:/a,{URL}"), None),
        (URL, format!("{allowed}=file:/a"), Some(allowed)),
        ("file:/a", format!("{allowed}={URL}"), Some(allowed)),
        (URL, "-DsocksProxyHost=s".into(), Some("-DsocksProxyHost")),
        ("file:/a", "-DsocksProxyHost=s".into(), None),
    ] {
        let config = json!({
            HANDLER: HANDLER_SIGNED,
            "sasl.oauthbearer.jwks.endpoint.url": url,
            "sasl.oauthbearer.expected.audience": "kafka",
            "sasl.oauthbearer.expected.issuer": "idp",
        });
        let scope = oauth(&texts(&config.to_string()));
        let result = Validator::with_jvm(&scope, &entry(&Texts::new()), &Options::of(&jvm));
        match (result, refusal) {
            (Ok(_), None) => {}
            (Err(findings), Some(words)) => assert!(findings[0].rule.contains(words)),
            (result, _) => panic!("{url} {jvm}: {result:?}"),
        }
    }
}

#[test]
fn host_of_the_provider_is_always_checked() {
    let options = r#"{"ssl.endpoint.identification.algorithm":"","clientId":"d","ssl.a":"b"}"#;
    assert_eq!(Trust::new(&texts(options)).0, texts(r#"{"ssl.a":"b"}"#));
}
