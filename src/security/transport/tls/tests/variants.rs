//! Generated chains and stores, and Java's verdicts on them (`compat/java/src/tls`).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::*;
use crate::transport::tls::words::PeerRole;
use kraftd_config::Severity;

const HOST: &str = "node1.kafka.test";

/// The chains that only Java accepts, with kraftd's reason. docs/security.md lists them.
const STRICTER_CHAINS: [(&str, &str); 17] = [
    ("malformed 2.5.29.37", "malformed extension 2.5.29.37"),
    ("excluded host, wildcard", "must not sign"),
    ("excluded DNS, only CN *.kafka.test", "must not sign"),
    ("permitted other DNS, only CN *.kafka.test", "must not sign"),
    ("root for other.test", "name node1.kafka.test, which the CA"),
    ("root key RSA:1024", "signed with an RSA key of 1024 bits"),
    ("intermediate key RSA:1024", "an RSA key of 1024 bits"),
    ("leaf key RSA:1024", "an RSA key of 1024 bits"),
    ("leaf key RSASSA-PSS:2048", "a key of the type RSASSA-PSS"),
    ("root key Ed448", "signed with a key of the type Ed448"),
    ("leaf key Ed448", "a key of the type Ed448"),
    ("SHA1withRSA", "is signed with SHA-1"),
    ("SHA1withRSAandMGF1", "is signed with SHA-1"),
    ("SHA1withECDSA", "is signed with SHA-1"),
    (
        "intermediate signed with SHA-1",
        "O=Test\", which is signed with SHA-1",
    ),
    ("SHA224withRSA", "is signed with SHA-224"),
    (
        "PSS with the longest salt",
        "salt of 222 bytes instead of 32",
    ),
];

/// The stores that only Java reads, with kraftd's reason.
const STRICTER_STORES: [(&str, &str); 5] = [
    (
        "openssl -legacy -keypbe PBE-SHA1-RC4-128",
        "does not support",
    ),
    ("openssl -legacy -keypbe PBE-MD5-DES", "does not support"),
    ("PEM key -v1 PBE-MD5-DES", "does not support"),
    ("PEM keys with an unfinished section", "no END line"),
    ("PEM trust with an unfinished section", "no END line"),
];

/// The stores that only kraftd reads. None makes it trust a certificate that is not meant for that.
const LENIENT_STORES: [&str; 10] = [
    "openssl -keypbe NONE -certpbe NONE",
    "openssl -keypbe des-ede3-cbc -certpbe des-ede3-cbc",
    "PEM key -v2 aes-256-cbc",
    "PEM key -v2 aes-128-cbc -v2prf hmacWithSHA1",
    "PEM keys with a request",
    "PEM trust with a request",
    "PEM trust with a damaged certificate",
    "PEM keys with the root before the intermediate",
    "PEM keys with the intermediate twice",
    "PEM keys Ed25519",
];

fn table<const COLUMNS: usize>(name: &str) -> Vec<[String; COLUMNS]> {
    let path = format!(
        "{}/../../fixtures/4.4.0/tls/{name}",
        env!("CARGO_MANIFEST_DIR")
    );
    java::rows(&path)
}

static PARTS: LazyLock<Vec<[String; 2]>> = LazyLock::new(|| table("parts.tsv"));
static CHAINS: LazyLock<Vec<[String; 7]>> = LazyLock::new(|| table("chains.tsv"));

fn parts(numbers: &str) -> impl Iterator<Item = &'static String> {
    let numbers = numbers.split(' ');
    numbers.map(|it| &PARTS[it.parse::<usize>().unwrap()][1])
}

fn text(label: &str, numbers: &str) -> String {
    let section = |it| format!("-----BEGIN {label}----- {it} -----END {label}----- ");
    parts(numbers).map(section).collect()
}

type Texts = Vec<(String, String)>;

fn texts(pairs: &[(&str, &str)]) -> Texts {
    Vec::from_iter(
        pairs
            .iter()
            .map(|(key, text)| ((*key).into(), (*text).into())),
    )
}

/// The key store of a row. The first row is the usual chain.
fn keys([_, key, chain, ..]: &[String; 7]) -> Texts {
    texts(&[
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &text("PRIVATE KEY", key)),
        (
            "ssl.keystore.certificate.chain",
            &text("CERTIFICATE", chain),
        ),
    ])
}

fn trust([_, _, _, trusted, ..]: &[String; 7]) -> Texts {
    texts(&[
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", &text("CERTIFICATE", trusted)),
    ])
}

/// A node without other controllers with its warnings, or the findings that prevent its start.
fn node(parts: &[Texts], host: &str) -> Result<(Tls, String), String> {
    let (host, has_peers) = (Some(host.to_owned()), false);
    let test = Some(SelfTest { host, has_peers });
    let text = |findings: Vec<Finding>| {
        let findings = findings.iter().filter(|it| it.severity != Severity::Note);
        Vec::from_iter(findings.map(ToString::to_string)).join("\n")
    };
    let loaded = Tls::load_tested(
        &Scope::of(parts.concat().into_iter().collect()),
        SecurityProtocol::Ssl,
        test,
    );
    loaded.map(|(tls, found)| (tls, text(found))).map_err(text)
}

async fn connect(server: &[Texts], client: &[Texts], host: &str) -> Result<(), String> {
    let (server, client) = (node(server, host)?.0, node(client, host)?.0);
    match shake(&server, &client, host).await {
        (Ok(_), Ok(_)) => Ok(()),
        (accepted, connected) => Err([accepted.err(), connected.err()]
            .map(Option::unwrap_or_default)
            .join("\n")),
    }
}

/// The verdict on a peer that kraftd cannot play, because it cannot use the key.
fn judge(row: &[String; 7], role: PeerRole) -> Result<(), String> {
    let (tls, _) = node(&[keys(&CHAINS[0]), trust(row)], HOST)?;
    let chain = parts(&row[2]).map(|it| CertificateDer::from(STANDARD.decode(it).unwrap()));
    let chain: Vec<_> = chain.collect();
    let loaded = tls.shared.loaded.load();
    loaded
        .trust
        .check(&chain[0], &chain[1..], UnixTime::now(), role, None)
        .map_err(|rejection| rejection.why)
}

fn reason<'a>(list: &[(&str, &'a str)], name: &str) -> Option<&'a str> {
    list.iter().find(|it| it.0 == name).map(|it| it.1)
}

#[tokio::test]
async fn chains_get_the_verdict_of_java_or_a_listed_reason() {
    assert!(CHAINS.len() > 300);
    let (usual, mut wrong, mut stricter) = (&CHAINS[0], Vec::new(), 0);
    for row @ [name, _, _, _, host, java @ ..] in CHAINS.iter() {
        let required = texts(&[("ssl.client.auth", "required")]);
        let own = node(&[keys(row), trust(row), required.clone()], host);
        let (peer, judging) = ([keys(row), trust(usual)], [keys(usual), trust(row)]);
        let requiring = [keys(usual), trust(row), required];
        let verdicts = match own {
            Ok(_) => [
                connect(&peer, &judging, host).await,
                connect(&requiring, &peer, HOST).await,
            ],
            Err(_) => [judge(row, PeerRole::Server), judge(row, PeerRole::Client)],
        };
        let reason = reason(&STRICTER_CHAINS, name);
        for (verdict, java) in verdicts.iter().zip(java) {
            let is_right = match reason {
                Some(it) => java == "ok" && verdict.as_ref().is_err_and(|why| why.contains(it)),
                // Released versions accept hosts with an underscore.
                None => verdict.is_ok() == (java == "ok" || host.contains('_')),
            };
            wrong.extend((!is_right).then(|| format!("{name}: {verdict:?}, Java: {java}")));
        }
        let findings = own.map_or_else(|refusals| refusals, |(_, warnings)| warnings);
        let is_right = match reason {
            Some(reason) => findings.contains(reason),
            None => *java != ["ok", "ok"] || !findings.contains("reject"),
        };
        wrong.extend((!is_right).then(|| format!("{name}: check-config says: {findings}")));
        stricter += usize::from(reason.is_some());
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(stricter, STRICTER_CHAINS.len());
}

#[tokio::test]
async fn stores_get_the_verdict_of_java_or_are_listed() {
    let (usual, mut wrong, mut listed) = (&CHAINS[0], Vec::new(), 0);
    for [name, usage, kind, password, key_password, java, bytes] in table("stores.tsv") {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(&STANDARD.decode(bytes).unwrap()).unwrap();
        let mut store = texts(&[
            (&format!("ssl.{usage}.type"), &kind),
            (
                &format!("ssl.{usage}.location"),
                file.path().to_str().unwrap(),
            ),
            (&format!("ssl.{usage}.password"), &password),
            ("ssl.key.password", &key_password),
        ]);
        store.retain(|(_, text)| text != "-");
        let both = [keys(usual), trust(usual)];
        let verdict = match usage.as_str() {
            "keystore" => connect(&[store, trust(usual)], &both, HOST).await,
            _ => connect(&both, &[keys(usual), store], HOST).await,
        };
        let reason = reason(&STRICTER_STORES, &name);
        let is_lenient = LENIENT_STORES.contains(&name.as_str());
        let is_right = match reason {
            Some(it) => java == "ok" && verdict.as_ref().is_err_and(|why| why.contains(it)),
            None if is_lenient => java != "ok" && verdict.is_ok(),
            None => verdict.is_ok() == (java == "ok"),
        };
        wrong.extend((!is_right).then(|| format!("{name}: {verdict:?}, Java: {java}")));
        listed += usize::from(reason.is_some() || is_lenient);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(listed, STRICTER_STORES.len() + LENIENT_STORES.len());
}

#[test]
fn trusted_ca_with_a_short_key_causes_a_warning() {
    let row = CHAINS.iter().find(|it| it[0] == "root key RSA:1024");
    let (_, warnings) = node(&[keys(&CHAINS[0]), trust(row.unwrap())], HOST).unwrap();
    let expected = "\"CN=A,O=Test\" with an RSA key of 1024 bits";
    assert!(warnings.contains(expected), "{warnings}");
}

#[test]
fn strict_setting_adds_the_rules_for_public_certificates() {
    let strict = texts(&[("kraftd.ssl.strict.certificates", "true")]);
    for (name, is_rejected) in [
        ("three tiers reversed", false),
        ("intermediate for mail", true),
        ("critical policy", true),
    ] {
        let row = CHAINS.iter().find(|it| it[0] == name).unwrap();
        let (_, warnings) = node(&[keys(row), trust(row), strict.clone()], HOST).unwrap();
        let names_key = warnings.contains("kraftd.ssl.strict.certificates is true");
        assert_eq!(names_key, is_rejected, "{name}: {warnings}");
    }
}

#[test]
fn damaged_chains_are_rejected() {
    let row = CHAINS
        .iter()
        .find(|it| it[0] == "mapped policy, leaf 1.2.4");
    let (tls, _) = node(&[keys(&CHAINS[0]), trust(&CHAINS[0])], HOST).unwrap();
    let trust = &tls.shared.loaded.load().trust;
    let intact = Vec::from_iter(parts(&row.unwrap()[2]).map(|it| STANDARD.decode(it).unwrap()));
    let check = |chain: &[Vec<u8>]| {
        let [own, other] = [0, 1].map(|at| CertificateDer::from(chain[at].as_slice()));
        let verdict = trust.check(&own, &[other], UnixTime::now(), PeerRole::Server, None);
        verdict.map_err(|rejection| rejection.why)
    };
    assert_eq!(check(&intact), Ok(()));
    for (which, certificate) in intact.iter().enumerate() {
        for at in 0..certificate.len() {
            let mut damaged = intact.clone();
            damaged[which][at] ^= 1;
            assert!(check(&damaged).is_err(), "byte {at} of certificate {which}");
        }
    }
}
