//! Sends each request to both controllers and compares the results.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{
    BrokerId, ControllerRegistrationRequest, DescribeAclsRequest, UnregisterBrokerRequest,
};
use kraftd_core::keys::PROTECTIONS;
use kraftd_core::records::Record;
use kraftd_harness::differential::bindings::Bindings;
use kraftd_harness::differential::requests::Request;
use serde_json::{Value, json};

use super::allowed::{Allowed, Difference};
use super::generate::{Generator, Versions, has_random_placement};
use super::side::{Logged, Side};
use super::step::Step;
use super::{exceptions, kafka_3, placement, reminders};
use crate::harness::{Kind, OLDEST, Release, Timeout, now, until};

/// A run continues after differences, up to this number.
const DIFFERENCES_MAX: usize = 30;
/// The number of characters of a response in a report.
const SHOWN_MAX: usize = 1_500;
/// The wildcard in ACL filters.
const ANY: i8 = 1;
/// A controller that is registered to write a record.
const EXTRA_CONTROLLER: i32 = 3999;
/// The node id of both controllers.
const CONTROLLER: i32 = 1;

/// DescribeAcls, DescribeConfigs and DescribeCluster respond with published metadata. In the Java
/// controller, that may lag behind the last response, so it is asked again. kraftd publishes before
/// it responds, so its first response counts.
const READS: [i16; 3] = [29, 32, 60];
/// RenewDelegationToken and ExpireDelegationToken.
const TOKENS: [i16; 2] = [39, 40];
const TOKEN_NOT_FOUND: i64 = 62;
const NOT_CONTROLLER: i64 = 41;
/// UNKNOWN_SERVER_ERROR in any part of a response.
const WITHOUT_REASON: &str = "\"error_code\":-1";
const READS_MAX: usize = 40;
const READS_APART: Duration = Duration::from_millis(30);

const NEWEST: Release = "4.4.0";

/// A session timeout that no run reaches.
const ENDLESS: Duration = Duration::from_secs(36_000);
/// The settings of both controllers. No periodic task runs, so that only requests write records.
const SETTINGS: [&str; 9] = [
    "metadata.max.idle.interval.ms=0",
    "auto.leader.rebalance.enable=false",
    "unclean.leader.election.interval.ms=36000000",
    "controller.quorum.append.linger.ms=0",
    "default.replication.factor=2",
    "delegation.token.secret.key=a secret",
    "num.partitions=2",
    "log.retention.hours=100",
    "metadata.log.max.record.bytes.between.snapshots=1073741824",
];

/// With an authorizer, in every second run; unauthenticated clients are super users.
pub(crate) const AUTHORIZER: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS;User:admin",
];

/// The initial levels of some runs; the others start at the newest level.
const OLD_LEVELS: [&str; 4] = ["3.9-IV0", "4.3-IV0", "4.4-IV2", "4.0-IV1"];

/// A response.
#[derive(Debug)]
enum Response {
    Value(Value),
    Closed,
    Unreadable(String),
}

impl Response {
    fn value(self) -> Value {
        match self {
            Self::Value(value) => without_own_key(value),
            Self::Closed => Value::from("the connection was closed"),
            Self::Unreadable(why) => json!({ "unreadable": why }),
        }
    }
}

/// Java masks kraftd's key in DescribeConfigs. A row in the list of accepted differences does not
/// see the name, and would accept any secret that kraftd shows.
fn without_own_key(mut response: Value) -> Value {
    let results = response.get_mut("results").and_then(Value::as_array_mut);
    for result in results.into_iter().flatten() {
        if let Some(Value::Array(configs)) = result.get_mut("configs") {
            configs.retain(|config| config["name"] != PROTECTIONS);
        }
    }
    response
}

/// The result of a run.
pub(crate) struct Outcome {
    pub(crate) steps: usize,
    pub(crate) took: Duration,
    pub(crate) records: usize,
    /// Reports of differences that are not accepted.
    pub(crate) reports: Vec<String>,
    /// The requested APIs, and those that each side serves.
    pub(crate) requested: BTreeSet<i16>,
    pub(crate) served: [BTreeSet<i16>; 2],
    /// The requested versions that only Kafka 3 has, with their APIs.
    pub(crate) old_versions: BTreeSet<(&'static str, i16)>,
}

/// Two clusters with the state of the run.
pub(crate) struct Run {
    seed: u64,
    java: Side,
    kraftd: Side,
    bindings: Bindings,
    pub(crate) generator: Generator,
    started: Instant,
    records: usize,
    registrations: (usize, usize),
    has_defaults: bool,
    has_met_exception: bool,
}

impl Run {
    /// Starts both controllers. No session expires.
    pub(crate) fn start(seed: u64) -> Self {
        Self::with_session_timeout(seed, ENDLESS)
    }

    pub(crate) fn with_session_timeout(seed: u64, timeout: Duration) -> Self {
        Self::new(seed, NEWEST, timeout, false)
    }

    /// kraftd's own rules stay on. The run ends at the first listed exception.
    pub(crate) fn with_defaults(seed: u64) -> Self {
        Self::new(seed, NEWEST, ENDLESS, true)
    }

    /// The Java controller and all brokers run Kafka 3.9.
    pub(crate) fn with_kafka_3(seed: u64) -> Self {
        Self::new(seed, OLDEST, ENDLESS, false)
    }

    fn new(seed: u64, release: Release, timeout: Duration, has_defaults: bool) -> Self {
        let mut lines = SETTINGS.map(str::to_owned).to_vec();
        lines.push(format!("broker.session.timeout.ms={}", timeout.as_millis()));
        if seed.is_multiple_of(2) {
            lines.extend(AUTHORIZER.map(str::to_owned));
        }
        let format = match OLD_LEVELS.get((seed % 8) as usize) {
            _ if release == OLDEST => vec!["--release-version", "3.9"],
            Some(level) => vec!["--release-version", *level],
            // The harness would give only kraftd the level of the release in `KAFKA`.
            None if crate::harness::release() != NEWEST => vec!["--release-version", "4.4"],
            None => Vec::new(),
        };
        if !has_defaults {
            // After a hold or a wait, all later states would differ.
            lines.push(format!("{PROTECTIONS}=false"));
        }
        let mut java = Side::start(Kind::Java(release), &lines, &format);
        let mut kraftd = Side::start(Kind::under_test(), &lines, &format);
        java.is_beside_kafka_3 = release == OLDEST;
        kraftd.is_beside_kafka_3 = release == OLDEST;

        let mut bindings = Bindings::default();
        let dir = |side: &Side| side.cluster.path("").display().to_string();
        let port = |side: &Side| side.cluster.port(CONTROLLER).to_string();
        bindings.place(dir(&java), dir(&kraftd));
        bindings.place(port(&java), port(&kraftd));
        // The rejection of a change of voters names the voter's random directory id.
        let directory_id = |side: &Side| side.cluster.directory_id(CONTROLLER);
        bindings.place(directory_id(&java), directory_id(&kraftd));
        let kafka_3 = (release == OLDEST).then(|| common_versions(&mut java, &mut kraftd));
        let generator = Generator::for_release(seed, kafka_3);
        let mut run = Self {
            seed,
            java,
            kraftd,
            bindings,
            generator,
            started: now(),
            records: 0,
            registrations: (0, 0),
            has_defaults,
            has_met_exception: false,
        };
        run.settle();
        run
    }

    /// Compares the bootstrap records, after both controllers have registered.
    fn settle(&mut self) {
        let mut both = (Vec::new(), Vec::new());
        until(
            "the controllers' registrations",
            Duration::from_secs(60),
            || {
                both.0.extend(self.java.new_records());
                both.1.extend(self.kraftd.new_records());
                let registered = |records: &[Logged]| records.iter().any(is_own_registration);
                registered(&both.0) && registered(&both.1)
            },
        );
        // Kafka 3.9 records that a new cluster does not migrate from ZooKeeper.
        both.0
            .retain(|logged| !matches!(logged.record.record, Record::ZkMigrationState(_)));
        let mismatches = self.compare_records(&both.0, &both.1, false);
        assert!(mismatches.is_empty(), "at the start: {mismatches:#?}");
        for Logged { offset, record } in both.0 {
            let replayed = self.generator.image.replay(&record.record, offset);
            replayed.expect("Java's records are valid");
        }
        self.generator.provoke();
        self.started = now();
    }

    /// Waits until Java's authorizer has loaded the ACLs. That of kraftd must have them already.
    fn settle_acls(&mut self) {
        let all = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_pattern_type_filter(ANY)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let step = Step {
            request: Request::DescribeAcls(all),
            version: 3,
            forwarded: None,
        };
        let body = step.body(None).expect("a valid request");
        let count = self.generator.image.acls().by_id().len();
        let loaded_by_kraftd = acl_count(&self.kraftd.again(&step, &body));
        // `COMPAT_CONTROLLER=java` puts a Java controller on this side, too.
        if Kind::under_test() == Kind::Kraftd {
            assert_eq!(loaded_by_kraftd, count, "ACLs after kraftd's response");
        }

        let mut timeout = Timeout::new(Duration::from_secs(60));
        while acl_count(&self.java.again(&step, &body)) != count {
            assert!(timeout.lasts(), "{count} entries are not published");
            thread::park_timeout(READS_APART);
            self.write_record();
        }
    }

    /// Repeats a request about a token until Java's controller knows the token: it looks up tokens
    /// in published metadata, which may lag behind. kraftd does not.
    fn repeat_until_token_is_known(
        &mut self,
        step: &Step,
        body: &[u8],
        mut response: Value,
    ) -> Value {
        for _ in 0..READS_MAX {
            if error_code(&response) != Some(TOKEN_NOT_FOUND) {
                break;
            }
            thread::park_timeout(READS_APART);
            self.write_record();
            response = self.java.again(step, body);
        }
        response
    }

    /// Waits until Java's controller is active: before a response without a reason, it has
    /// resigned. Sends a request that is always rejected.
    fn until_java_leads(&mut self) {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(EXTRA_CONTROLLER));
        let step = Step {
            request: Request::UnregisterBroker(request),
            version: 0,
            forwarded: None,
        };
        let body = step.body(None).expect("a valid request");
        let mut timeout = Timeout::new(Duration::from_secs(60));
        while error_code(&self.java.again(&step, &body)) == Some(NOT_CONTROLLER) {
            assert!(timeout.lasts(), "Java's controller is not active");
            thread::park_timeout(READS_APART);
        }
    }

    /// Writes a record on both sides: Java's controller sometimes publishes its metadata only after
    /// another write.
    fn write_record(&mut self) {
        let registration =
            ControllerRegistrationRequest::default().with_controller_id(EXTRA_CONTROLLER);
        let step = Step {
            request: Request::ControllerRegistration(registration),
            version: 0,
            forwarded: None,
        };
        let body = step.body(None).expect("a valid request");
        self.java.again(&step, &body);
        self.kraftd.again(&step, &body);
        let (java, kraftd) = (self.java.new_records(), self.kraftd.new_records());
        let mismatches = self.compare_records(&java, &kraftd, false);
        assert!(
            mismatches.is_empty(),
            "a registration of its own: {mismatches:#?}"
        );
        self.generator.after(&step, &Value::Null, &java);
    }

    /// See [`Generator::plan_unusual`].
    pub(crate) fn plan_unusual(&mut self) -> usize {
        self.generator.plan_unusual()
    }

    /// Sends one request ahead of the planned ones. No difference is accepted.
    pub(crate) fn play(&mut self, request: Request) {
        if let Some(report) = self.step(0, &Step::newest(request), &mut Allowed::none()) {
            panic!("in a script: {report}");
        }
    }

    /// Java's and kraftd's responses to a request that changes nothing and names no id or epoch.
    pub(crate) fn send_to_both(&mut self, request: Request) -> [Value; 2] {
        let step = Step::newest(request);
        let body = step.body(None).expect("a valid request");
        [&mut self.java, &mut self.kraftd].map(|side| side.again(&step, &body))
    }

    /// The records that Java has written without a request. They are neither compared nor replayed.
    pub(crate) fn skip_java_records(&mut self) -> Vec<Logged> {
        self.java.new_records()
    }

    /// Sends `count` requests.
    pub(crate) fn go(mut self, count: usize, allowed: &mut Allowed) -> Outcome {
        let served = [self.java.apis(), self.kraftd.apis()].map(|apis| apis.into_keys().collect());
        let mut old_versions = BTreeSet::new();
        let mut requested = BTreeSet::new();
        let mut reports = Vec::new();
        let mut steps = 0;
        let trace = std::env::var_os("DIFF_TRACE").is_some();
        while steps < count && reports.len() < DIFFERENCES_MAX && !self.has_met_exception {
            let step = self.generator.next();
            requested.insert(step.request.key());
            if step.has_old_version() {
                old_versions.insert((step.request.name(), step.version));
            }
            if trace {
                println!("{steps}: v{} {:?}", step.version, step.request);
            }
            if let Some(report) = self.step(steps, &step, allowed) {
                reports.push(report);
            }
            steps += 1;
        }
        Outcome {
            steps,
            took: self.started.elapsed(),
            records: self.records,
            reports,
            requested,
            served,
            old_versions,
        }
    }

    /// Sends one request to both sides; returns a report if the results differ.
    fn step(&mut self, number: usize, step: &Step, allowed: &mut Allowed) -> Option<String> {
        let to_kraftd = step.body(Some(&self.bindings)).expect("a valid request");
        let to_java = step.body(None).expect("a valid request");
        let (key, version) = (step.key(), step.outer_version());
        let java = self.java.send(key, version, &to_java);
        let kraftd = self.kraftd.send(key, version, &to_kraftd);
        java.expect("Java's controller is running");
        kraftd.expect("kraftd is running");
        let mut java = response(&mut self.java, step).value();
        let mut kraftd = response(&mut self.kraftd, step).value();
        if java.to_string().contains(WITHOUT_REASON) {
            self.until_java_leads();
        }
        let mut mismatches = self.bindings.differences(&java, &kraftd);
        let mut ours = Vec::new();
        if TOKENS.contains(&step.request.key()) && !mismatches.is_empty() {
            // Read before other records are written.
            ours = self.kraftd.new_records();
            java = self.repeat_until_token_is_known(step, &to_java, java);
            mismatches = self.bindings.differences(&java, &kraftd);
        }
        for _ in 0..READS_MAX {
            if mismatches.is_empty() || !READS.contains(&step.request.key()) {
                break;
            }
            thread::park_timeout(READS_APART);
            self.write_record();
            java = self.java.again(step, &to_java);
            omit_extra_controller(&mut java);
            omit_extra_controller(&mut kraftd);
            mismatches = self.bindings.differences(&java, &kraftd);
        }
        let theirs = self.java.new_records();
        ours.extend(self.kraftd.new_records());
        self.records += theirs.len();
        let expected = reminders::added_to(&theirs, &step.request, &self.generator.image);
        mismatches.extend(self.compare_records(&expected, &ours, has_random_placement(step)));
        for (name, side) in [("Java's", &mut self.java), ("kraftd", &mut self.kraftd)] {
            if std::mem::take(&mut side.lost_leadership) {
                mismatches.push(format!("{name} controller has resigned{}", side.fault()));
            }
        }
        let (image, differs) = (&self.generator.image, !mismatches.is_empty());
        self.has_met_exception =
            self.has_defaults && exceptions::is_exception(image, step, &theirs, differs);
        self.generator.after(step, &java, &theirs);
        if theirs.iter().any(changes_acls) {
            self.settle_acls();
        }
        if !differs || self.has_met_exception {
            return None;
        }
        let difference = Difference {
            api: step.request.name(),
            request: format!("{:?}", step.request),
            mismatches,
        };
        if allowed.accepts(&difference) {
            return None;
        }
        Some(self.report(
            number,
            step,
            &difference,
            (&java, &theirs),
            (&kraftd, &ours),
        ))
    }

    /// Compares new records. Consecutive records of one type may be in any order.
    fn compare_records(
        &mut self,
        java: &[Logged],
        kraftd: &[Logged],
        is_random: bool,
    ) -> Vec<String> {
        let own = |records: &[Logged]| records.iter().filter(|it| is_own_registration(it)).count();
        self.registrations.0 += own(java);
        self.registrations.1 += own(kraftd);
        // A heartbeat can name the offset of a repeated registration, and kraftd's log is longer.
        let offsets = [java, kraftd].map(|records| {
            let is_registration =
                |logged: &&Logged| matches!(logged.record.record, Record::RegisterBroker(_));
            json!({"epoch": records.iter().find(is_registration).map(|logged| logged.offset.0)})
        });
        let mut mismatches = self.bindings.differences(&offsets[0], &offsets[1]);
        let image = &self.generator.image;
        let values = |records: &[Logged]| -> Vec<Value> {
            let records = records.iter().filter(|it| !is_own_registration(it));
            let values = records.map(|it| match is_random {
                true => placement::shape(&it.record, image),
                false => it.record.json(),
            });
            let mut values: Vec<Value> = values.collect();
            for run in values.chunk_by_mut(|a, b| a["type"] == b["type"]) {
                run.sort_by_cached_key(|value| self.bindings.sort_key(value));
            }
            values
        };
        let (java, kraftd) = (values(java), values(kraftd));
        for at in 0..java.len().max(kraftd.len()) {
            let none = Value::Null;
            let (java, kraftd) = (
                java.get(at).unwrap_or(&none),
                kraftd.get(at).unwrap_or(&none),
            );
            for mismatch in self.bindings.differences(java, kraftd) {
                let kind = java["type"].as_str().or_else(|| kraftd["type"].as_str());
                mismatches.push(format!(
                    "record {at} {}{mismatch}",
                    kind.unwrap_or_default()
                ));
            }
        }
        mismatches
    }

    fn report(
        &self,
        number: usize,
        step: &Step,
        difference: &Difference,
        java: (&Value, &[Logged]),
        kraftd: (&Value, &[Logged]),
    ) -> String {
        let shown = |(response, records): (&Value, &[Logged])| {
            let records: String = records
                .iter()
                .map(|it| format!("\n      {} {}", it.offset, it.record.text()))
                .collect();
            format!("{}{records}", shortened(&response.to_string()))
        };
        let forwarded = step.forwarded.as_ref().map_or(String::new(), |it| {
            let token = if it.token { ", by a token" } else { "" };
            format!(", forwarded for {}:{}{token}", it.kind, it.name)
        });
        let request = difference
            .request
            .replace(", unknown_tagged_fields: {}", "");
        let (seed, api, version) = (self.seed, difference.api, step.version);
        let test = thread::current().name().unwrap_or_default().to_owned();
        format!(
            "seed {seed}, step {number}: {api} v{version}{forwarded}\n    {request}\n  Java\n    \
             {}\n  kraftd\n    {}\n  differ in (Java's, kraftd's)\n    {}\n  again: make \
             scenarios T={test} SEED={seed} COUNT={}\n",
            shown(java),
            shown(kraftd),
            difference.mismatches.join("\n    "),
            number + 1,
        )
    }
}

fn common_versions(java: &mut Side, kraftd: &mut Side) -> Versions {
    let of_kraftd = kraftd.apis();
    let common = java.apis().into_iter().filter_map(|(key, (low, high))| {
        let (own_low, own_high) = *of_kraftd.get(&key)?;
        Some((key, (low.max(own_low), high.min(own_high))))
    });
    common.collect()
}

impl Side {
    fn again(&mut self, step: &Step, body: &[u8]) -> Value {
        let sent = self.send(step.key(), step.outer_version(), body);
        sent.expect("it is running");
        response(self, step).value()
    }
}

/// The error code of a response, or of the one in an envelope.
fn error_code(response: &Value) -> Option<i64> {
    let inner = response["forwarded"].get("response").unwrap_or(response);
    inner["error_code"].as_i64()
}

fn response(side: &mut Side, step: &Step) -> Response {
    match side.receive(step.key(), step.outer_version()) {
        Ok(Some(body)) => match step.read(body) {
            Ok(mut value) => {
                if side.is_beside_kafka_3 {
                    kafka_3::normalize(&mut value);
                }
                Response::Value(value)
            }
            Err(why) => Response::Unreadable(why),
        },
        Ok(None) => Response::Closed,
        Err(e) => Response::Unreadable(e.to_string()),
    }
}

fn changes_acls(logged: &Logged) -> bool {
    matches!(
        logged.record.record,
        Record::AccessControlEntry(_) | Record::RemoveAccessControlEntry(_)
    )
}

/// The start of a text: a response may contain all keys of a resource.
fn shortened(text: &str) -> String {
    match text.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// Whether a controller registered itself, which it does at any time.
fn is_own_registration(logged: &Logged) -> bool {
    let record = &logged.record.record;
    matches!(record, Record::RegisterController(it) if it.controller_id == CONTROLLER)
}

/// The number of ACLs in a response to DescribeAcls.
fn acl_count(response: &Value) -> usize {
    let resources = response["resources"].as_array().into_iter().flatten();
    let lists = resources.map(|resource| resource["acls"].as_array().map_or(0, Vec::len));
    lists.sum()
}

/// A repeated DescribeCluster can list the controller that `write_record` has registered since the
/// first response of kraftd.
fn omit_extra_controller(response: &mut Value) {
    if let Some(Value::Array(nodes)) = response.get_mut("brokers") {
        nodes.retain(|node| node["broker_id"] != EXTRA_CONTROLLER);
    }
}
