//! `/api/v1/access` beside real producers, consumers and admin clients, for random sets of ACLs.

mod hidden_topics;

use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kraftd_core::types::SplitMix;

use super::cluster::builder;
use crate::harness::{CONTROLLER, Kind, call, connect, free_port, is_full};

/// The questions for a set, in the order of the job `access`.
const QUESTIONS: [&str; 4] = [
    "producer=true&topic=tN.x",
    "consumer=true&topic=tN.x&group=gN.x",
    "operation=Create&topic=tN.new",
    "operation=Delete&topic=tN.x",
];

/// An entry for the user `uN`, or for all users on the resources of this set.
fn draw(rng: &mut SplitMix, set: usize) -> AclCreation {
    let mut pick = |all: &[i8]| all[rng.below(all.len() as u64) as usize];
    let kind = pick(&[2, 2, 2, 2, 3, 3, 4]);
    let start = format!("{}{set}.", if kind == 2 { 't' } else { 'g' });
    let (name, pattern) = match (kind, pick(&[0, 1, 1, 2])) {
        (4, _) => ("kafka-cluster".to_owned(), 3),
        (_, 0) => (start + "x", 3),
        (_, 1) => (start, 4),
        _ => ("*".to_owned(), 3),
    };
    let is_for_all = name.contains('.') && pick(&[0, 0, 1]) == 1;
    AclCreation::default()
        .with_resource_type(kind)
        .with_resource_name(name.into())
        .with_resource_pattern_type(pattern)
        .with_principal(if is_for_all {
            "User:*".into()
        } else {
            format!("User:u{set}").into()
        })
        .with_host(["*", "127.0.0.1", "10.0.0.1"][pick(&[0, 0, 0, 0, 1, 2]) as usize].into())
        .with_operation(pick(&[2, 2, 3, 3, 4, 5, 6, 8]))
        .with_permission_type(pick(&[2, 3, 3, 3, 3]))
}

#[runs::with_suite]
fn answers_agree_with_clients() {
    let (sets, port) = (if is_full() { 500 } else { 16 }, free_port());
    let mut cluster = builder(Kind::Kraftd, &[2])
        .http()
        .lines(&[super::AUTHORIZER])
        .build();
    let users = String::from_iter((0..sets).map(|set| format!(" user_u{set}=p")));
    let lines = format!(
        "listeners=PLAINTEXT://{},SASL_PLAINTEXT://127.0.0.1:{port}\n\
         sasl.enabled.mechanisms=PLAIN\n\
         auto.create.topics.enable=false\n\
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,\
SASL_PLAINTEXT:SASL_PLAINTEXT\n\
listener.name.sasl_plaintext.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required{users};",
        cluster.address(2)
    );
    cluster.add_to_brokers(&lines);
    cluster.launch(&[]);
    let mut rng = SplitMix::new(1);
    let acls = (0..sets)
        .flat_map(|set| [set; 7])
        .map(|set| draw(&mut rng, set));
    let request = CreateAclsRequest::default().with_creations(acls.collect());
    let mut controller = connect(cluster.port(CONTROLLER), None).expect("it listens");
    let results = call(&mut controller, 3, &request)
        .expect("a response")
        .results;
    assert!(results.iter().all(|it| it.error_code == 0));
    let lines = cluster.job("access", &[&format!("127.0.0.1:{port}"), &sets.to_string()]);
    let mut counts = [[0; 2]; QUESTIONS.len()];
    for (set, line) in lines.iter().enumerate() {
        for (at, (question, java)) in QUESTIONS.iter().zip(line.split(' ')).enumerate() {
            let question = question.replace('N', &set.to_string());
            let (_, body) = cluster.http(&format!(
                "/api/v1/access?principal=User:u{set}&host=127.0.0.1&{question}"
            ));
            assert!(
                body.contains(&format!(r#""allowed":{java}"#)),
                "{question}: {java} with Java, but {body}"
            );
            counts[at][usize::from(java == "true")] += 1;
        }
    }
    println!("{sets} sets; denied and allowed: {counts:?}");
    assert!(
        lines.len() == sets && counts.as_flattened().iter().all(|it| *it > 0),
        "{counts:?}"
    );
    let command = [
        "access",
        "--principal=User:u0",
        "--host=127.0.0.1",
        "--consumer",
        "--topic=t0.x",
        "--group=g0.x",
    ];
    let code = if lines[0].split(' ').nth(1) == Some("true") {
        0
    } else {
        2
    };
    assert_eq!(cluster.kraftd(&command).code, Some(code));
}
