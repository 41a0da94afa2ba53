//! The invariant of the diagnosis: less evidence never gives a better answer.
//!
//! A seed decides the troubles of a cluster. Each command that does not say yes with all sources
//! is asked again while one of the named sources fails, in each way. It must not say yes then.
//!
//! The invariant runs the program, because the commands themselves decide what stands in for a
//! source. `SEEDS=n` runs more clusters, and `KRAFTD=binary` asks the commands of another release.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::{env, fs, io, thread};

use kafka_protocol::messages as m;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::protocol::Encodable as _;
use kraftd_core::types::SplitMix;
use kraftd_diagnosis::facts::source::NamedSource;
use kraftd_harness::ports::free_port;
use kraftd_harness::process::{Ended, WAIT_MAX, poll, run};
use kraftd_harness::proxy::accept_in_background;

use super::broker::Broker;
use super::site::{HEALTHY, Setup, Site};
use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::node::{CLUSTER, HOST, Node, static_voters};
use crate::setup::program::{BINARY, command};
use crate::setup::requests::registration;

/// `LEADER` stands for the id of the quorum's leader.
const QUESTIONS: [&str; 8] = [
    "status",
    STOP_LEADER,
    STOP_BROKER,
    "quorum",
    "protections",
    PLAN,
    ACCESS,
    "elect",
];
const STOP_LEADER: &str = "can-stop --node LEADER";
const STOP_BROKER: &str = "can-stop --node 14";
const PLAN: &str = "plan --drain 14";
const ACCESS: &str = "access --principal User:shop --topic orders --operation Read";

/// What a user can name.
const NAMINGS: [&[NamedSource]; 3] = [
    &[NamedSource::Controllers, NamedSource::Brokers],
    &[NamedSource::Controllers],
    &[NamedSource::Brokers],
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    BrokenLink,
    FullDisks,
    DeniedRead,
    ServingFencedBroker,
    /// The controllers cannot query the brokers, so their reports do not stand in for those.
    BlindControllers,
    MissingAuthorizer,
    SecondProcess,
}

/// Each trouble, with a question to which it must give a no. Without that, the invariant would hold
/// because nothing is at stake.
const TROUBLES: [(Trouble, &str); 7] = [
    (Trouble::BrokenLink, STOP_LEADER),
    (Trouble::FullDisks, "status"),
    (Trouble::DeniedRead, ACCESS),
    (Trouble::ServingFencedBroker, STOP_BROKER),
    (Trouble::BlindControllers, "protections"),
    (Trouble::MissingAuthorizer, "status"),
    (Trouble::SecondProcess, "status"),
];

/// The ways in which a source fails.
#[derive(Clone, Copy, Debug)]
enum Way {
    Rejected,
    Denied,
    Closed,
    Silent,
    Stale,
    Unsupported,
}

/// How a command reaches one source.
struct Route {
    port: u16,
    client_config: &'static str,
    /// How the brokers answer meanwhile.
    brokers: fn(&mut Broker),
}

/// Servers that stand in for a source that fails.
struct Decoys {
    /// Its authorizer allows nothing.
    denying_controller: Kraftd,
    /// It has lost the other voters.
    stale_controller: Kraftd,
    silent: TcpListener,
    unsupported_port: u16,
}

impl Decoys {
    fn start() -> Self {
        let stale = Node::new();
        stale.configure_as(1, &static_voters(1, &[stale.port, free_port()]));
        stale.format(CLUSTER, &[]).assert(0, "");

        let unsupported_port = free_port();
        let unsupported = TcpListener::bind((HOST, unsupported_port)).unwrap();
        accept_in_background(unsupported, offer_no_api);
        Self {
            denying_controller: Kraftd::start(&[AUTHORIZER]),
            stale_controller: Kraftd::start_until(stale, "kraftd started"),
            silent: TcpListener::bind((HOST, free_port())).unwrap(),
            unsupported_port,
        }
    }

    /// The route to a source that fails in this way. A new source compiles only with its cases.
    fn failing_route(&self, site: &Site, source: NamedSource, way: Way) -> Route {
        use NamedSource::{Brokers, Controllers};
        const IMPATIENT: &str = "request.timeout.ms=500\ndefault.api.timeout.ms=1000";
        const SASL: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
            sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
            username=a password=b;";

        let mut route = working_route(site, source);
        match (source, way) {
            (Controllers | Brokers, Way::Rejected) => route.client_config = SASL,
            (Controllers, Way::Denied) => route.port = self.denying_controller.node.port,
            (Brokers, Way::Denied) => route.brokers = |broker| broker.denies = true,
            (Controllers | Brokers, Way::Closed) => route.port = site.closed_port,
            (Controllers | Brokers, Way::Silent) => {
                route.port = self.silent.local_addr().unwrap().port();
                route.client_config = IMPATIENT;
            }
            (Controllers, Way::Stale) => {
                route.port = self.stale_controller.node.port;
                route.client_config = IMPATIENT;
            }
            (Brokers, Way::Stale) => route.brokers = |broker| broker.is_stale = true,
            (Controllers | Brokers, Way::Unsupported) => route.port = self.unsupported_port,
        }
        route
    }
}

/// Answers each request with an ApiVersions response that offers nothing else.
fn offer_no_api(mut stream: TcpStream) -> io::Result<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut request)?;

        let api = m::api_versions_response::ApiVersion::default()
            .with_api_key(m::ApiKey::ApiVersions as i16)
            .with_max_version(4);
        let version = i16::from_be_bytes([request[2], request[3]]).min(4);
        let mut response = request[4..8].to_vec();
        let versions = m::ApiVersionsResponse::default().with_api_keys(vec![api]);
        versions.encode(&mut response, version).unwrap();
        stream.write_all(&[&(response.len() as u32).to_be_bytes(), &response[..]].concat())?;
    }
}

fn working_route(site: &Site, source: NamedSource) -> Route {
    Route {
        port: match source {
            NamedSource::Controllers => site.leader_port(),
            NamedSource::Brokers => site.brokers[0].port,
        },
        client_config: "",
        brokers: |_| (),
    }
}

/// Runs a command with the sources in `named`. `failing` replaces the route to one of them.
fn ask(
    binary: &str,
    site: &Site,
    question: &str,
    named: &[NamedSource],
    failing: Option<(NamedSource, &Route)>,
) -> Ended {
    let dir = tempfile::tempdir().unwrap();
    let question = question.replace("LEADER", &site.leader.to_string());
    let mut program = command(binary);
    program.current_dir(&dir).args(question.split(' '));

    for &source in named {
        let working = working_route(site, source);
        let route = match failing {
            Some((failing_source, route)) if failing_source == source => route,
            _ => &working,
        };
        let (address_flag, config_flag) = match source {
            NamedSource::Controllers => ("--bootstrap-controller", "--command-config"),
            NamedSource::Brokers => ("--bootstrap-server", "--broker-config"),
        };
        let file = dir.path().join(&config_flag[2..]);
        fs::write(&file, route.client_config).unwrap();
        program.arg(format!("{address_flag}={HOST}:{}", route.port));
        program.arg(config_flag).arg(file);
    }
    run(&mut program)
}

fn is_yes(answer: &Ended) -> bool {
    answer.code == Some(0)
}

/// Starts a cluster with these troubles, and waits until they show.
fn start_cluster(troubles: &[(Trouble, &str)]) -> Site {
    let has = |wanted| troubles.iter().any(|(trouble, _)| *trouble == wanted);
    let mut setup: Setup = HEALTHY;
    if has(Trouble::BrokenLink) {
        setup.last_voter = |ports, follower| ports[follower] = free_port();
    }
    if has(Trouble::BlindControllers) {
        setup.voters = "kraftd.broker.client.listener=OTHER";
    }

    let site = Site::start_with(setup, |brokers| {
        if has(Trouble::FullDisks) {
            brokers
                .iter_mut()
                .for_each(|broker| broker.used_percent = 99);
        }
        let [.., last] = brokers;
        last.is_cut_off = has(Trouble::ServingFencedBroker);
        if has(Trouble::MissingAuthorizer) {
            last.file[0] = "authorizer.class.name=";
        }
    });

    let controller = site.active_controller();
    controller.allow("User:shop", 3, (2, "orders"));
    if has(Trouble::DeniedRead) {
        let acl = AclCreation::default()
            .with_resource_type(2)
            .with_resource_name("orders".into())
            .with_resource_pattern_type(3)
            .with_principal("User:shop".into())
            .with_host("*".into())
            .with_operation(3)
            .with_permission_type(2);
        let request = m::CreateAclsRequest::default().with_creations(vec![acl]);
        assert_eq!(controller.call(3, &request).results[0].error_code, 0);
    }

    for (trouble, question) in troubles {
        // A broker without an authorizer ignores the ACLs, so a denial is then only "unknown".
        let is_doubtful = *question == ACCESS && has(Trouble::MissingAuthorizer);
        let code = if is_doubtful { 3 } else { 2 };
        let shows = poll(WAIT_MAX, || {
            if has(Trouble::SecondProcess) {
                controller.call(4, &registration(13));
            }
            (ask(BINARY, &site, question, NAMINGS[0], None).code == Some(code)).then_some(())
        });
        assert!(shows.is_some(), "{trouble:?} gives no no to `{question}`");
    }
    site
}

/// The `questions` that get a yes, each with its answer.
fn yeses<'a>(questions: &[&'a str], ask: impl Fn(&str) -> Ended + Sync) -> Vec<(&'a str, Ended)> {
    thread::scope(|scope| {
        let ask = &ask;
        let runs = questions
            .iter()
            .map(|question| scope.spawn(move || (*question, ask(question))));
        let answers = Vec::from_iter(runs)
            .into_iter()
            .map(|run| run.join().unwrap());
        answers.filter(|(_, answer)| is_yes(answer)).collect()
    })
}

/// Describes each case in which a failing source turns an answer into a yes.
fn breaches(site: &Site, decoys: &Decoys, named: &[NamedSource]) -> Vec<String> {
    use Way::{Closed, Denied, Rejected, Silent, Stale, Unsupported};

    let binary = env::var("KRAFTD").unwrap_or_else(|_| BINARY.to_owned());
    let ask_all_sources = |question: &str| ask(&binary, site, question, named, None);
    let full_yeses = yeses(&QUESTIONS, ask_all_sources);
    let mut questions = QUESTIONS.to_vec();
    questions.retain(|question| full_yeses.iter().all(|(other, _)| other != question));

    let mut breaches = Vec::new();
    for &source in named {
        for way in [Rejected, Denied, Closed, Silent, Stale, Unsupported] {
            let route = decoys.failing_route(site, source, way);
            site.running.answer_as_after(route.brokers);
            let failing = Some((source, &route));
            let new_yeses = yeses(&questions, |question| {
                ask(&binary, site, question, named, failing)
            });
            site.running.answer_as_after(|_| ());

            // The cluster lives on, so a yes counts only if all sources still give none.
            for (question, answer) in new_yeses {
                if !is_yes(&ask_all_sources(question)) {
                    let first_line = answer.out.lines().next().unwrap_or_default();
                    breaches.push(format!(
                        "`{question}` with {named:?}, {source:?} {way:?}: {first_line}"
                    ));
                }
            }
        }
    }
    breaches
}

#[test]
fn less_evidence_never_gives_a_better_answer() {
    let first_seed: u64 = include_str!("../../../../.ci/seed").trim().parse().unwrap();
    let seed_count = env::var("SEEDS").map_or(1, |count| count.parse().unwrap());

    let mut report = Vec::new();
    for seed in (first_seed..).take(seed_count) {
        // A seed has few or many troubles: one trouble can hide the loss of another one's evidence.
        let mut random = SplitMix::new(seed);
        let mut troubles = TROUBLES.to_vec();
        random.shuffle(&mut troubles);
        troubles.truncate(1 + random.below(4) as usize);

        let site = start_cluster(&troubles);
        let decoys = Decoys::start();
        let names = Vec::from_iter(troubles.iter().map(|(trouble, _)| trouble));
        println!("seed {seed}: {names:?}");
        for named in NAMINGS {
            let breaches = breaches(&site, &decoys, named).into_iter();
            report.extend(breaches.map(|breach| format!("seed {seed} {names:?}: {breach}")));
        }
    }
    assert!(report.is_empty(), "{}", report.join("\n"));
}
