//! Random chains, and the verdicts of JDK 17 and JDK 25 on them. With the variables `JDK17` and
//! `JDK25`, which `make diff-jdks` sets, these two judge `COUNT` mutated chains of `SEED`. Without
//! them, the verdicts come from `fixtures/jdks/verdicts.tsv`.

mod generate;
mod mutate;

use std::collections::BTreeMap;
use std::env;
use std::fmt::Write as _;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;

use super::draft::{Der, HOST};
use super::*;
use crate::pki::{Certificate, SubjectFormat};
use crate::transport::tls::principals::PrincipalMapper;
use crate::transport::tls::rules::Rules;
use crate::transport::tls::trust::Truststore;
use crate::transport::tls::verify::{ClientVerifier, ServerVerifier};
use generate::{Case, Kind, generate};

const ADDRESS: &str = "10.1.2.3";
const ROLES: [&str; 3] = ["client", "server by name", "server by address"];
const RECORDED: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../fixtures/jdks/verdicts.tsv"
);
const RECORDED_COUNT: u64 = 900;

/// The answer of one JDK.
struct Verdict {
    /// `+` or `-` for each of [`ROLES`].
    roles: String,
    principal: String,
    reason: String,
}

impl Verdict {
    fn new(roles: &str, principal: &str, reason: &str) -> Self {
        Self {
            roles: roles.to_owned(),
            principal: serde_json::from_str(principal).unwrap(),
            reason: reason.to_owned(),
        }
    }

    fn accepts(&self, role: usize) -> bool {
        self.roles.as_bytes()[role] == b'+'
    }
}

/// `count` mutated chains, and a third as many of each other kind.
fn cases(seed: u64, count: u64) -> Vec<Case> {
    let kinds = [
        Kind::Usual,
        Kind::Odd,
        Kind::Mutated,
        Kind::Mutated,
        Kind::Mutated,
    ];
    let numbers = 0..count.div_ceil(3) * 5;
    let cases = numbers.map(|it| generate(seed << 32 | it, kinds[it as usize % 5]));
    cases.collect()
}

fn line(case: &Case) -> String {
    let list = |all: &[Der]| Vec::from_iter(all.iter().map(|it| STANDARD.encode(it))).join(" ");
    format!("{}\t{}", list(&case.chain), list(&case.trusted))
}

fn run_jdk(release: &str, cases: &[Case]) -> Vec<Verdict> {
    let home = env::var(format!("JDK{release}")).unwrap();
    let mut input = tempfile::NamedTempFile::new().unwrap();
    cases
        .iter()
        .for_each(|it| writeln!(input, "{}", line(it)).unwrap());
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../compat/java/src/tls/Judge.java"
    );
    let output = Command::new(format!("{home}/bin/java"))
        .args([
            "-Xmx512m",
            "-XX:+UseSerialGC",
            source,
            &fixture("keytool.p12"),
            HOST,
            ADDRESS,
        ])
        .stdin(input.reopen().unwrap())
        .stderr(Stdio::inherit())
        .output();
    let output = String::from_utf8(output.unwrap().stdout).unwrap();
    let mut lines = output.lines();
    assert_eq!(lines.next(), Some(release), "{home} is not JDK {release}");
    let verdict = |line: &str| {
        let columns = Vec::from_iter(line.split('\t'));
        Verdict::new(columns[0], columns[1], columns[2])
    };
    lines.map(verdict).collect()
}

fn record(now: UnixTime, cases: &[Case], verdicts: &[[Verdict; 2]]) {
    let mut text = "# checksum\tJDK 17\tprincipal\tJDK 25\tprincipal\n".to_owned();
    writeln!(text, "time\t{}\t\t\t", now.as_secs()).unwrap();
    for (case, both) in cases.iter().zip(verdicts) {
        write!(text, "{:08x}", case.checksum).unwrap();
        let is_client = both.iter().any(|it| it.accepts(0));
        for it in both {
            let principal = serde_json::json!(if is_client { &it.principal } else { "" });
            write!(text, "\t{}\t{principal}", it.roles).unwrap();
        }
        text.push('\n');
    }
    std::fs::write(RECORDED, text).unwrap();
}

fn recorded(cases: &[Case]) -> (UnixTime, Vec<[Verdict; 2]>) {
    let rows: Vec<[String; 5]> = java::rows(RECORDED);
    let verdicts = cases.iter().zip(&rows[1..]).map(|(case, row)| {
        let advice = "the generator has changed: run `make diff-jdks RECORD=1`";
        assert_eq!(format!("{:08x}", case.checksum), row[0], "{advice}");
        [1, 3].map(|at| Verdict::new(&row[at], &row[at + 1], ""))
    });
    let time = Duration::from_secs(rows[0][1].parse().unwrap());
    (UnixTime::since_unix_epoch(time), verdicts.collect())
}

/// What the verifiers of a handshake say in each of [`ROLES`].
fn judge(case: &Case, now: UnixTime) -> [Result<(), String>; 3] {
    let [chain, trusted] = [&case.chain, &case.trusted]
        .map(|all| Vec::from_iter(all.iter().cloned().map(CertificateDer::from)));
    let algorithms = default_provider().signature_verification_algorithms;
    let trust = Arc::new(Truststore::new(&trusted, algorithms, false));
    let servers = ServerVerifier {
        trust: Arc::clone(&trust),
        checks_host: true,
    };
    let clients = ClientVerifier {
        trust,
        is_required: true,
    };
    let (own, others) = (&chain[0], &chain[1..]);
    let server = |host: &str| {
        let verdict = servers.verify_server_cert(own, others, &host.try_into().unwrap(), &[], now);
        verdict.map(drop)
    };
    let client = clients.verify_client_cert(own, others, now).map(drop);
    let unreadable = trusted.iter().find_map(|it| Certificate::parse(it).err());
    let unreadable = unreadable.map(|error| error.to_string());
    let why = |error: rustls::Error| unreadable.clone().unwrap_or_else(|| error.to_string());
    [client, server(HOST), server(ADDRESS)].map(|it| it.map_err(why))
}

/// The kind of a reason to refuse, without names.
fn kind_of(reason: &str) -> &'static str {
    let kinds = [
        "cannot be read",
        "malformed extension",
        "must not be critical",
        "name constraint",
        "is not for the host",
        "a key of the type",
        "does not accept that",
    ];
    kinds
        .into_iter()
        .find(|it| reason.contains(it))
        .unwrap_or("other")
}

#[test]
fn no_chain_gets_more_than_from_java() {
    let number = |name, default| env::var(name).map_or(default, |it| it.parse().unwrap());
    let is_live = env::var("JDK17").is_ok();
    let (seed, count) = match is_live && env::var("RECORD").is_err() {
        true => (number("SEED", 1), number("COUNT", 20_000)),
        false => (0, RECORDED_COUNT),
    };
    let cases = cases(seed, count);
    let (now, verdicts) = if is_live {
        let (old, new) = std::thread::scope(|scope| {
            let new = scope.spawn(|| run_jdk("25", &cases));
            (run_jdk("17", &cases), new.join().unwrap())
        });
        let both = old.into_iter().zip(new).map(Into::into);
        (UnixTime::now(), both.collect())
    } else {
        recorded(&cases)
    };
    assert_eq!(verdicts.len(), cases.len());
    if is_live && env::var("RECORD").is_ok() {
        record(now, &cases, &verdicts);
    }
    compare(&cases, &verdicts, now);
}

fn compare(cases: &[Case], verdicts: &[[Verdict; 2]], now: UnixTime) {
    let principals = [SubjectFormat::Jdk17, SubjectFormat::Jdk25]
        .map(|naming| PrincipalMapper::new(Rules::parse("DEFAULT").unwrap(), naming));
    let (mut wrong, mut counts) = (Vec::new(), BTreeMap::<String, usize>::new());
    for (number, (case, both)) in cases.iter().zip(verdicts).enumerate() {
        let mut count = |what: &str| {
            *counts
                .entry(format!("{:?}: {what}", case.kind))
                .or_default() += 1;
        };
        let mut fail = |what: String| wrong.push(format!("{number}: {what}\t{}", line(case)));
        let (own, mut stricter) = (judge(case, now), None);
        for (role, own) in own.iter().enumerate() {
            match (own, both.each_ref().map(|it| it.accepts(role))) {
                (Ok(()), [false, false]) => {
                    fail(format!("accepted as {}: {}", ROLES[role], both[1].reason));
                }
                (Err(why), [true, true]) => stricter = stricter.or(Some(why)),
                _ => {}
            }
        }
        for (principals, java) in principals.iter().zip(both).filter(|_| own[0].is_ok()) {
            let name = principals.client_principal(&case.chain[0]).unwrap();
            if name != java.principal {
                fail(format!("{name:?} instead of {:?}", java.principal));
            }
        }
        count("all");
        if own.iter().any(Result::is_ok) {
            count("accepted in a role");
        }
        if own[0].is_ok() && both[0].principal != both[1].principal {
            count("accepted, and the JDKs differ in the principal");
        }
        if let Some(why) = stricter {
            count("refused in a role in which both JDKs accept");
            count(&format!("refused in such a role: {}", kind_of(why)));
            if case.kind == Kind::Usual && !is_outside_of_anchor(case, why) {
                fail(format!("usual, but refused: {why}"));
            }
        }
    }
    counts
        .iter()
        .for_each(|(what, count)| println!("{count:6} {what}"));
    assert!(
        wrong.is_empty(),
        "{} wrong:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
    for kind in [Kind::Usual, Kind::Odd, Kind::Mutated] {
        let count = |what| counts[&format!("{kind:?}: {what}")];
        assert!(count("accepted in a role") > count("all") / 20, "{kind:?}");
    }
}

/// Java ignores the name constraints of a trusted CA, and kraftd applies them on purpose.
fn is_outside_of_anchor(case: &Case, why: &str) -> bool {
    Certificate::parse(&case.trusted[0]).is_ok_and(|anchor| {
        let name = anchor.subject.common_name().unwrap_or_default();
        why.split_once("which the CA")
            .is_some_and(|it| it.1.contains(name))
    })
}
