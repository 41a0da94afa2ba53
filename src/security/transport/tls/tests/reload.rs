//! Changes of stores and settings at runtime.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};

use super::*;

/// A listener whose PEM stores are copies in a directory of their own.
struct Node {
    directory: tempfile::TempDir,
    scope: Scope,
    tls: Tls,
}

impl Node {
    fn new(keys: &str, others: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
        replace(&directory.path().join("keys"), keys);
        replace(&directory.path().join("trust"), "ca.pem");
        let (keys, trust) = (path("keys"), path("trust"));
        let texts = [
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &keys),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &trust),
            ("ssl.client.auth", "required"),
        ];
        let scope = scope(&[&texts, others].concat());
        let tls = load(&scope);
        Self {
            directory,
            scope,
            tls,
        }
    }

    /// A node whose listener other controllers connect to.
    fn tested(keys: &str, others: &[(&str, &str)]) -> Self {
        let mut node = Self::new(keys, others);
        node.tls = load_tested(&node.scope, true).0;
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn reload(&self) -> Result<bool, String> {
        self.tls
            .reload(&self.scope)
            .map_err(|error| error.to_string())
    }

    /// The error for an unusable state, which is reported once.
    #[track_caller]
    fn refusal(&self) -> String {
        let error = self.reload().expect_err("must be refused");
        assert_eq!(self.reload(), Ok(false));
        error
    }

    /// The certificates that this node sends as a server and as a client.
    async fn certificates(&self) -> [CertificateDer<'static>; 2] {
        let peer = load(&pem(
            "client.pem",
            "ca.pem",
            &[("ssl.client.auth", "required")],
        ));
        let (_, connected) = shake(&self.tls, &peer, "localhost").await;
        let off = [("ssl.endpoint.identification.algorithm", "")];
        let other = load(&pem(
            "server.pem",
            "ca.pem",
            &[("ssl.client.auth", "required"), off[0]],
        ));
        let (accepted, _) = shake(&other, &self.tls, "localhost").await;
        [
            certificate(&connected.unwrap()),
            certificate(&accepted.unwrap().0),
        ]
    }
}

fn certificate(stream: &Stream) -> CertificateDer<'static> {
    let certificates = match stream {
        Stream::Plain(_) => None,
        Stream::Accepted(stream) => stream.get_ref().1.peer_certificates(),
        Stream::Connected(stream, _) => stream.get_ref().1.peer_certificates(),
    };
    certificates.unwrap()[0].clone()
}

/// Renames a copy of the fixture to `path`, as tools that renew certificates do.
fn replace(path: &Path, fixture_name: &str) {
    let part = path.with_extension("part");
    std::fs::copy(fixture(fixture_name), &part).unwrap();
    std::fs::rename(&part, path).unwrap();
}

#[tokio::test]
async fn renewed_certificate_used_in_both_directions() {
    let node = Node::new("server.pem", &[]);
    let before = node.certificates().await;
    assert_eq!(node.reload(), Ok(false));
    replace(&node.path("keys"), "renewed.pem");
    assert_eq!(node.certificates().await, before);
    assert_eq!(node.reload(), Ok(true));
    let after = node.certificates().await;
    assert_eq!(after[0], after[1]);
    assert_ne!(after[0], before[0]);
    assert_eq!(node.reload(), Ok(false));
}

#[tokio::test]
async fn changed_trust_store_applies_to_new_connections() {
    let node = Node::new("server.pem", &[]);
    replace(&node.path("trust"), "self.pem");
    assert_eq!(node.reload(), Ok(true));
    let peer = load(&pem("client.pem", "ca.pem", &[]));
    let (accepted, _) = shake(&node.tls, &peer, "localhost").await;
    assert!(accepted.unwrap_err().contains("sent no certificate"));
    let peer = load(&pem("server.pem", "ca.pem", &[]));
    let (_, connected) = shake(&peer, &node.tls, "localhost").await;
    assert!(connected.unwrap_err().contains("is not signed by a CA"));
}

#[tokio::test]
async fn unusable_stores_reported_once_and_old_ones_kept() {
    let node = Node::new("server.pem", &[("ssl.allow.dn.changes", "true")]);
    let before = node.certificates().await;
    let path = node.path("keys");
    let location = path.to_str().unwrap();
    for (keys, reason) in [
        ("fewer.pem", "without the name"),
        ("key-of-another.pem", "does not match its certificate"),
        ("key-pbes2.pem", "ssl.key.password is not set"),
        ("expired.pem", "expired on 2001-01-01"),
        ("ca.pem", "PRIVATE KEY"),
    ] {
        replace(&path, keys);
        let error = node.refusal();
        let names_key = error.starts_with("ssl.keystore.location=");
        let is_complete = error.contains(location) && error.contains(reason);
        assert!(names_key && is_complete, "{keys}: {error}");
    }
    let text = std::fs::read(fixture("renewed.pem")).unwrap();
    std::fs::write(&path, &text[..text.len() / 2]).unwrap();
    assert!(node.refusal().contains("END"));
    std::fs::remove_file(&path).unwrap();
    assert!(node.refusal().contains("cannot be read"));
    assert_eq!(node.certificates().await, before);
    std::fs::write(&path, &text).unwrap();
    assert_eq!(node.reload(), Ok(true));
}

#[test]
fn certificate_for_other_names_needs_the_setting() {
    let strict = Node::new("server.pem", &[]);
    replace(&strict.path("keys"), "renamed.pem");
    let error = strict.refusal();
    assert!(
        error.contains("\"CN=renamed,O=Test\" instead of \"CN=server,O=Test\""),
        "{error}"
    );
    let lax = Node::new("server.pem", &[("ssl.allow.dn.changes", "true")]);
    replace(&lax.path("keys"), "renamed.pem");
    assert_eq!(lax.reload(), Ok(true));
    let lax = Node::new("server.pem", &[("ssl.allow.san.changes", "true")]);
    replace(&lax.path("keys"), "fewer.pem");
    assert_eq!(lax.reload(), Ok(true));
    // More names than before are allowed.
    let node = Node::new("fewer.pem", &[]);
    replace(&node.path("keys"), "server.pem");
    assert_eq!(node.reload(), Ok(true));
}

#[test]
fn future_certificate_used_once_valid() {
    let node = Node::new("server.pem", &[("ssl.allow.dn.changes", "true")]);
    replace(&node.path("keys"), "future.pem");
    assert!(node.refusal().contains("is not valid before 2100-01-01"));
    let seconds = |year: u64| Duration::from_secs((year - 1970) * 365 * 24 * 3600);
    let reload = |year| {
        let now = UnixTime::since_unix_epoch(seconds(year));
        node.tls.reload_at(&node.scope, now)
    };
    assert_eq!(reload(2090), Ok(false));
    assert_eq!(reload(2110), Ok(true));
    assert_eq!(reload(2110), Ok(false));
}

#[test]
fn only_settings_of_the_stores_reloaded() {
    let node = Node::new("server.pem", &[]);
    let with = |key: &str, text: &str| {
        let change = (key.to_owned(), text.to_owned());
        node.tls.reload(&node.scope.with([change]))
    };
    let path = fixture("renewed.pem");
    assert_eq!(with("listener.name.ctl.ssl.client.auth", "none"), Ok(false));
    assert_eq!(
        with("listener.name.ctl.ssl.keystore.location", &path),
        Ok(true)
    );
    assert_eq!(
        with("listener.name.ctl.ssl.keystore.location", &path),
        Ok(false)
    );
    let error = with("listener.name.ctl.ssl.keystore.type", "JKS")
        .unwrap_err()
        .to_string();
    assert!(error.contains("ssl.keystore.password"), "{error}");
    // Without the change, the settings of the file apply again.
    assert_eq!(node.reload(), Ok(true));
}

#[test]
fn added_stores_need_a_restart() {
    let keys = fixture("server.pem");
    let texts = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keys),
    ];
    let tls = load(&scope(&texts));
    let trust = fixture("ca.pem");
    let trust = [
        ("listener.name.ctl.ssl.truststore.type", "PEM"),
        ("listener.name.ctl.ssl.truststore.location", &trust),
    ];
    let error = tls
        .reload(&scope(&[&texts[..], &trust].concat()))
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("must not be added while kraftd is running"),
        "{error}"
    );
}

#[test]
fn number_of_entries_fixed_unless_names_may_change() {
    let store = |keys, texts: &[(&str, &str)]| {
        let keys = fixture(keys);
        let trust = fixture("trust.jks");
        let stores = [
            ("listener.name.ctl.ssl.keystore.location", keys.as_str()),
            ("ssl.keystore.password", "secret"),
            ("ssl.truststore.location", &trust),
        ];
        scope(&[&stores, texts].concat())
    };
    let names = ("ssl.allow.dn.changes", "true");
    let all = [names, ("ssl.allow.san.changes", "true")];
    for (texts, is_allowed) in [(&all[..1], false), (&all[..], true)] {
        let tls = load(&store("keytool.p12", texts));
        let result = tls.reload(&store("openssl.p12", texts));
        assert_eq!(result.is_ok(), is_allowed, "{result:?}");
    }
}

#[test]
fn wrong_password_reported_with_key_and_file() {
    let store = |password| {
        scope(&[
            (
                "listener.name.ctl.ssl.keystore.location",
                &fixture("keytool.p12"),
            ),
            ("listener.name.ctl.ssl.keystore.password", password),
            ("ssl.truststore.location", &fixture("trust.jks")),
        ])
    };
    let tls = load(&store("secret"));
    let error = tls.reload(&store("other1")).unwrap_err().to_string();
    assert!(
        error.starts_with("listener.name.ctl.ssl.keystore.password="),
        "{error}"
    );
    assert!(
        error.contains("keytool.p12") && !error.contains("other1"),
        "{error}"
    );
}

#[test]
fn last_state_loaded_when_files_change_during_reload() {
    // Both certificates have the same name, and files of different lengths.
    let node = Node::new("server.pem", &[("ssl.allow.san.changes", "true")]);
    let path = node.path("keys");
    let writer = std::thread::spawn(move || {
        for _ in 0..100 {
            replace(&path, "fewer.pem");
            replace(&path, "server.pem");
        }
        replace(&path, "fewer.pem");
    });
    while !writer.is_finished() {
        node.reload().unwrap();
    }
    writer.join().unwrap();
    node.reload().unwrap();
    assert_eq!(node.reload(), Ok(false));
    let served = |tls: &Tls| tls.shared.loaded.load().keys.0[0].certified.cert.clone();
    assert_eq!(
        served(&node.tls),
        served(&load(&pem("fewer.pem", "ca.pem", &[])))
    );
}

#[tokio::test]
async fn stores_that_peers_would_reject_are_not_loaded() {
    let node = Node::tested("server.pem", &[]);
    let before = node.certificates().await;
    let (keys, trust) = (node.path("keys"), node.path("trust"));
    replace(&keys, "server-only.pem");
    let error = node.refusal();
    assert!(
        error.contains("not signed by a CA") && error.contains("as a server"),
        "{error}"
    );
    let both = ["ca.pem", "other-ca.pem"].map(|name| std::fs::read(fixture(name)).unwrap());
    std::fs::write(&trust, both.concat()).unwrap();
    let error = node.refusal();
    assert!(
        error.contains("another purpose") && error.contains("as a client"),
        "{error}"
    );
    replace(&keys, "renewed.pem");
    replace(&trust, "other-ca.pem");
    assert!(node.refusal().contains("not signed by a CA"));
    assert_eq!(node.certificates().await, before);
    std::fs::write(&trust, both.concat()).unwrap();
    assert_eq!(node.reload(), Ok(true));
}

#[test]
fn check_that_the_old_certificate_fails_blocks_no_renewal() {
    let names = [
        ("ssl.allow.dn.changes", "true"),
        ("ssl.allow.san.changes", "true"),
    ];
    let node = Node::tested("forged.pem", &names);
    replace(&node.path("keys"), "server-only.pem");
    assert_eq!(node.reload(), Ok(true));
    replace(&node.path("keys"), "elsewhere.pem");
    assert!(node.refusal().contains("is not for the host"));
}
