//! Comparison with Java's results in `fixtures/tls/*.tsv` (Kafka 4.4.0 on JDK 17).

use super::*;
use crate::pki::{Name, SubjectFormat};
use crate::transport::tls::rules::Rules;

/// The lines of a table. The last column is Java's result.
fn table<const COLUMNS: usize>(name: &str) -> Vec<[String; COLUMNS]> {
    rows(&fixture(name))
}

pub(super) fn rows<const COLUMNS: usize>(path: &str) -> Vec<[String; COLUMNS]> {
    let text = std::fs::read_to_string(path).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let columns = |line: &str| {
        let columns: Vec<_> = line.split('\t').map(str::to_owned).collect();
        columns.try_into().expect(path)
    };
    lines.map(columns).collect()
}

#[test]
fn mapping_rules_match_java() {
    let table = table("rules.tsv");
    assert!(table.len() > 100);
    for [rules, subject, expected] in table {
        let answer = match Rules::parse(&rules) {
            Ok(rules) => rules.apply(&subject).map(|name| format!("={name}")),
            // Java accepts some rules and then fails with each connection.
            Err(_) if expected == "fails" => Some(expected.clone()),
            Err(_) => Some("refused".to_owned()),
        };
        let answer = answer.as_deref().unwrap_or("none");
        assert_eq!(answer, expected, "{rules} for {subject}");
    }
}

#[test]
fn patterns_that_need_java_refused_with_reason() {
    for (pattern, reason) in [
        ("CN=(?=a)(.*)", "look-ahead"),
        (r"CN=(.)\1", "backreferences"),
        ("CN=(.*+)", "possessive"),
        (r"CN=\p{L}(.*)", r"\p"),
        ("CN=[[:alpha:]]", r"\p{NAME}"),
        ("(?U)CN=.*", "flag"),
        ("[a~~b]", "~~"),
    ] {
        let problem = Rules::parse(&format!("RULE:{pattern}/x/")).expect_err(pattern);
        assert!(problem.rule.contains(reason), "{pattern}: {}", problem.rule);
    }
}

#[test]
fn subjects_written_like_java() {
    let table = table("names.tsv");
    assert!(table.len() > 50);
    for [der, expected] in table {
        let bytes = (0..der.len()).step_by(2);
        let bytes = bytes.map(|at| u8::from_str_radix(&der[at..at + 2], 16).unwrap());
        let bytes: Vec<_> = bytes.collect();
        let name = Name::parse(&bytes).expect(&der);
        let expected: String = serde_json::from_str(&expected).unwrap();
        assert_eq!(name.text(SubjectFormat::Jdk17), expected, "{der}");
    }
}

#[tokio::test]
async fn peers_accepted_and_rejected_like_java() {
    let table = table("peers.tsv");
    assert!(table.len() > 50);
    for [peer, keys, trust, setting, expected] in table {
        let (accepted, connected) = match peer.as_str() {
            "server" => {
                let server = load(&pem(&keys, "ca.pem", &[]));
                let client = load(&pem("client.pem", &trust, &[]));
                shake(&server, &client, &setting).await
            }
            _ => {
                let auth = [("ssl.client.auth", setting.as_str())];
                let server = load(&pem("server.pem", &trust, &auth));
                let client = load(&pem(&keys, "ca.pem", &[]));
                shake(&server, &client, "localhost").await
            }
        };
        let answer = match peer.as_str() {
            "server" => connected.map(|_| expected.clone()),
            _ => accepted.map(|(_, principal)| format!("={}", principal.name)),
        };
        let case = format!("{peer} {keys} {trust} {setting}: {answer:?}");
        match expected.starts_with('=') {
            true => assert_eq!(answer, Ok(expected), "{case}"),
            false => assert!(answer.is_err(), "{case}, but Java: {expected}"),
        }
    }
}
