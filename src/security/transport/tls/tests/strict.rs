//! The three rules for certificates: they are read completely, principals follow the JDK, and name
//! constraints cover every name that a host can match. Also large trust stores.

use std::sync::Arc;

use super::draft::*;
use super::*;
use crate::pki::{self, Certificate, SET, Value, wrap};

const NAMING: &str = "kraftd.ssl.subject.names";

fn node(chain: &[Der], trusted: &[Der], others: &[(&str, &str)]) -> Scope {
    let text = |all: &[Der]| String::from_iter(all.iter().map(|it| pem_text("CERTIFICATE", it)));
    let texts = [
        ("ssl.client.auth", "required"),
        ("ssl.keystore.type", "PEM"),
        (
            "ssl.keystore.key",
            &pem_text("PRIVATE KEY", &KEYS[2].private),
        ),
        ("ssl.keystore.certificate.chain", &text(chain)),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", &text(trusted)),
    ];
    scope(&[&texts, others].concat())
}

fn root() -> Der {
    Draft::ca("Root", "Root").signed()
}

fn leaf(subject: Der) -> Draft {
    Draft::new(subject, name("Root"))
}

fn names(all: &[u8], is_critical: bool) -> Der {
    extension("2.5.29.17", is_critical, &seq(&[all]))
}

fn usual() -> Draft {
    leaf(name("node")).with(names(&dns(HOST), false))
}

fn findings(scope: &Scope) -> String {
    let loaded = Tls::load(scope, SecurityProtocol::Ssl);
    let all = loaded.map_or_else(|refusals| refusals, |it| it.1);
    Vec::from_iter(all.iter().map(ToString::to_string)).join("\n")
}

/// The principal of a client at `server`. The client sends its certificate even if it is malformed.
async fn principal(server: &Scope, certificate: Der) -> Result<String, String> {
    let client = load(&node(&[usual().signed()], &[root()], &[]));
    let loaded = client.shared.loaded.load();
    let mut key = (*loaded.keys.0[0].certified).clone();
    key.cert = vec![certificate.into()];
    let mut config = loaded.client.clone();
    config.client_auth_cert_resolver = Arc::new(rustls::sign::SingleCertAndKey::from(key));
    let (server, (accepted, connected)) = (load(server), sockets().await);
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let connecting = connector.connect(HOST.try_into().unwrap(), connected);
    let (accepted, _) = tokio::join!(server.accept(accepted), connecting);
    let (_, principal) = accepted.map_err(|error| error.to_string())?;
    Ok(principal.name)
}

#[tokio::test]
async fn subject_is_read_to_its_end_or_rejected() {
    let server = node(&[usual().signed()], &[root()], &[]);
    let admin = [part(O, UTF8, b"Acme"), part(CN, UTF8, b"admin")].concat();
    let (guest, pair) = (part(CN, UTF8, b"guest"), attribute(CN, UTF8, b"guest"));
    let login = async |rest: &[u8]| principal(&server, leaf(seq(&[&admin, rest])).signed()).await;
    assert_eq!(login(&[]).await.unwrap(), "CN=admin,O=Acme");
    assert_eq!(login(&guest).await.unwrap(), "CN=guest,CN=admin,O=Acme");
    for rest in [
        [&[SET, 0], &guest[..]].concat(),
        [&[SET, 0x80], &pair[..], &[0, 0]].concat(),
        [&[SET, 0x81], &guest[1..]].concat(),
        [&[0, 0], &guest[..]].concat(),
        guest[..guest.len() - 1].to_vec(),
        pair.clone(),
        wrap(SET, &[&pair[..], &[5, 0], &pair].concat()),
        wrap(SET, &seq(&[&pair[2..], &wrap(UTF8, b"more")])),
        wrap(SET, &seq(&[&oid(CN)])),
        wrap(
            SET,
            &seq(&[&[6, 4, 0x55, 4, 0x80, 3], &wrap(UTF8, b"guest")]),
        ),
        part(CN, UTF8, b"g\xfcest"),
        part(CN, 30, b"\0g\0"),
        part(CN, 30, &bmp("𝄞")),
        part(CN, 30, b"\xd8\0\0g"),
    ] {
        let why = login(&rest).await.unwrap_err();
        assert!(
            why.contains("its subject is malformed"),
            "{rest:02x?}: {why}"
        );
    }
}

#[tokio::test]
async fn malformed_certificates_are_rejected_with_the_field() {
    let changed = |change: fn(&mut Draft)| {
        let mut draft = usual();
        change(&mut draft);
        draft.signed()
    };
    let (body, junk) = (
        usual().body(),
        seq(&[&oid("1.2.840.10045.4.3.2"), &wrap(4, b"junk")]),
    );
    let hidden = [dns("a.test"), vec![0x82, 0x81, 1, b'b']].concat();
    let server = node(&[usual().signed()], &[root()], &[]);
    for (certificate, reason) in [
        (
            seq(&[&body, &junk, &usual().signature(&body)]),
            "two different signature",
        ),
        (
            [usual().signed(), vec![0]].concat(),
            "encoding is malformed",
        ),
        (
            changed(|it| it.version.clear()),
            "its version 1 does not allow",
        ),
        (
            changed(|it| it.version[4] = 1),
            "its version 2 does not allow",
        ),
        (changed(|it| it.version[4] = 3), "version is malformed"),
        (changed(|it| it.serial = vec![2, 0]), "serial is malformed"),
        (changed(|it| it.issuer = seq(&[])), "issuer is malformed"),
        (changed(|it| it.validity[6] = b'2'), "validity is malformed"),
        (changed(|it| it.key[26] = 2), "public key is malformed"),
        (
            changed(|it| it.unique_ids = vec![5, 0]),
            "encoding is malformed",
        ),
        (changed(|it| it.subject = seq(&[])), "neither a subject nor"),
        (
            changed(|it| it.extensions.push(vec![0x30, 0])),
            "list of extensions",
        ),
        (
            usual().with(names(&dns("b"), false)).signed(),
            "2.5.29.17 twice",
        ),
        (
            leaf(seq(&[])).with(names(&[], true)).signed(),
            "malformed extension",
        ),
        (
            leaf(name("a")).with(names(&hidden, false)).signed(),
            "malformed extension",
        ),
    ] {
        let why = principal(&server, certificate.clone()).await.unwrap_err();
        assert!(why.contains(reason), "{reason}: {why}");
        // Reading PEM cuts off what follows a certificate.
        if Value::parse(&certificate).is_none() {
            continue;
        }
        let own = findings(&node(std::slice::from_ref(&certificate), &[root()], &[]));
        let trusted = findings(&node(&[usual().signed()], &[root(), certificate], &[]));
        assert!(own.contains(reason), "{reason}: {own}");
        assert!(
            trusted.contains(reason) && trusted.contains("number 2"),
            "{trusted}"
        );
    }
}

#[tokio::test]
async fn principal_follows_the_chosen_jdk() {
    for (tag, value, jdk25, jdk17) in [
        (30, bmp("svc"), "CN=svc", r"CN=\00s\00v\00c"),
        (20, b"m\xfcller".to_vec(), "CN=müller", "CN=m\u{fffd}ller"),
        (19, "ü".into(), "CN=Ã¼", "CN=ü"),
        (UTF8, "ü".into(), "CN=ü", "CN=ü"),
    ] {
        let certificate = leaf(seq(&[&part(CN, tag, &value)])).signed();
        for (setting, expected) in [(&[][..], jdk25), (&[(NAMING, "jdk17")], jdk17)] {
            let server = node(&[usual().signed()], &[root()], setting);
            assert_eq!(
                principal(&server, certificate.clone()).await.unwrap(),
                expected
            );
        }
        let own = node(std::slice::from_ref(&certificate), &[root()], &[]);
        let trusting = node(&[usual().signed()], &[root(), certificate], &[]);
        for scope in [own, trusting] {
            let text = findings(&scope);
            let warns = text.contains(jdk25) && text.contains(&format!("{NAMING}=jdk17"));
            assert_eq!(warns, jdk25 != jdk17, "{text}");
            let unused = scope.with([("ssl.client.auth".into(), "none".into())]);
            assert!(!findings(&unused).contains(NAMING));
        }
    }
}

#[tokio::test]
async fn constraints_cover_each_name_that_a_host_can_match() {
    let (permitted, excluded) = (0xa0, 0xa1);
    for (list, base, pattern, host, is_allowed) in [
        (permitted, "kafka.test", HOST, HOST, true),
        (permitted, "kafka.test", "*.kafka.test", HOST, true),
        (permitted, "other.test", HOST, HOST, false),
        (
            permitted,
            "other.test",
            "node_1.kafka.test",
            "node_1.kafka.test",
            false,
        ),
        (permitted, "kafka.test", "*.*.test", HOST, false),
        (excluded, "other.test", "*.kafka.test", HOST, true),
        (excluded, HOST, "n*.kafka.test", HOST, false),
        (excluded, "kafka.test", "*.*.test", HOST, false),
        (excluded, ".kafka.test", "node1.k*.test", HOST, false),
        (
            excluded,
            "kafka.test",
            "_a.kafka.test",
            "_a.kafka.test",
            false,
        ),
    ] {
        let constraint = extension("2.5.29.30", true, &seq(&[&wrap(list, &seq(&[&dns(base)]))]));
        let limited = Draft::ca("Limited", "Root").with(constraint).signed();
        let by_common_name = Draft::new(name(pattern), name("Limited"));
        let by_alternative =
            Draft::new(name("a"), name("Limited")).with(names(&dns(pattern), false));
        for draft in [by_common_name, by_alternative] {
            let server = load(&node(&[draft.signed(), limited.clone()], &[root()], &[]));
            for anchor in [root(), limited.clone()] {
                let client = load(&node(&[usual().signed()], &[anchor], &[]));
                match shake(&server, &client, host).await.1 {
                    Ok(_) => assert!(is_allowed, "{base} {pattern}"),
                    Err(why) => assert!(!is_allowed && why.contains("must not sign"), "{why}"),
                }
            }
        }
    }
}

#[tokio::test]
async fn constraints_of_two_cas_must_overlap() {
    let network = |first: u8, mask: u8| wrap(0x87, &[first, 0, 0, 0, 255, mask, 0, 0]);
    let client = load(&node(&[usual().signed()], &[root()], &[]));
    for (upper, lower, is_allowed) in [
        (wrap(0x81, b".test"), wrap(0x81, b"kafka.test"), true),
        (wrap(0x81, b"test"), wrap(0x81, b".kafka.test"), false),
        (wrap(0x86, b".a.test"), wrap(0x86, b".test"), true),
        (wrap(0x86, b"a.test"), wrap(0x86, b"b.test"), false),
        (network(10, 0), network(10, 255), true),
        (network(10, 0), network(11, 0), false),
        (network(10, 0), wrap(0x81, b"test"), true),
    ] {
        let limit = |base: &[u8]| extension("2.5.29.30", true, &seq(&[&wrap(0xa0, &seq(&[base]))]));
        let mut own = usual();
        own.issuer = name("B");
        let [b, a] = [Draft::ca("B", "A"), Draft::ca("A", "Root")];
        let chain = [own, b.with(limit(&lower)), a.with(limit(&upper))].map(|it| it.signed());
        let server = load(&node(&chain, &[root()], &[]));
        let why = shake(&server, &client, HOST).await.1.err();
        assert_eq!(why.is_none(), is_allowed, "{upper:?} {lower:?}: {why:?}");
    }
}

#[tokio::test]
async fn chain_out_of_order_gets_the_further_rules_of_java() {
    let ending = |year: &str, mut draft: Draft| {
        let end = format!("{year}0101000000Z");
        draft.validity = seq(&[&wrap(23, b"200101000000Z"), &wrap(24, end.as_bytes())]);
        draft.signed()
    };
    let mut old = Draft::new(name("Root"), name("Root"));
    old.version.clear();
    let mut own = usual();
    own.issuer = name("Issuing");
    let [own, issuing, extra] =
        [own, Draft::ca("Issuing", "Root"), Draft::ca("A", "B")].map(|it| it.signed());
    let ordered = load(&node(&[own.clone(), issuing.clone()], &[root()], &[]));
    let unordered = load(&node(&[own, extra, issuing], &[root()], &[]));
    for (anchor, reason) in [
        (ending("2120", old.clone()), None),
        (ending("2119", old), Some("of version 1")),
        (
            ending("2021", Draft::ca("Root", "Root")),
            Some("not valid now"),
        ),
    ] {
        let client = load(&node(&[usual().signed()], &[anchor], &[]));
        assert!(shake(&ordered, &client, HOST).await.1.is_ok());
        let why = shake(&unordered, &client, HOST).await.1.err();
        assert_eq!(why.is_some(), reason.is_some(), "{why:?}");
        assert!(why.zip(reason).is_none_or(|(why, it)| why.contains(it)));
    }
}

#[tokio::test]
async fn large_trust_store_works_with_both_versions_of_tls() {
    let mut trusted = vec![root()];
    // The list of names has about 11, 44 and 88 kB.
    for (count, is_listed) in [(20, true), (80, false), (160, false)] {
        let more = (trusted.len()..count).map(|it| leaf(name(&format!("{it:0500}"))).signed());
        trusted.extend(more);
        for version in ["TLSv1.2", "TLSv1.3"] {
            let setting = [("ssl.enabled.protocols", version)];
            let scope = node(&[usual().signed()], &trusted, &setting);
            assert_eq!(findings(&scope).contains("too many subjects"), !is_listed);
            let client = load(&node(&[usual().signed()], &[root()], &[]));
            let (accepted, _) = shake(&load(&scope), &client, HOST).await;
            assert_eq!(accepted.unwrap().1.name, "CN=node,O=Test");
        }
    }
}

#[test]
fn certificates_of_openssl_and_keytool_are_read() {
    let mut count = 0;
    for entry in std::fs::read_dir(fixture("")).unwrap() {
        let path = entry.unwrap().path();
        let bytes = std::fs::read(&path).unwrap();
        let all = match path.extension().and_then(|it| it.to_str()) {
            _ if path.ends_with("v1-torn.pem") => continue,
            Some("pem") => pki::pem_certificates(&String::from_utf8(bytes).unwrap()).unwrap(),
            Some("jks") => {
                let keys = pki::read_store(&bytes, None, None).unwrap().keys;
                keys.into_iter().flat_map(|it| it.chain).collect()
            }
            _ => continue,
        };
        for der in all {
            assert_eq!(Certificate::parse(&der).err(), None, "{path:?}");
            count += 1;
        }
    }
    assert!(count > 30);
}
