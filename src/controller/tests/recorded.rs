//! Recorded requests to a Java controller, processed again: the responses and, if its log was
//! recorded too, the records must be equal.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as km;
use kafka_protocol::protocol::{Decodable, Encodable};

use super::World;
use crate::controller::configs::describe;
use crate::controller::configs::quotas::AlterClientQuotas;
use crate::controller::security::acls;
use crate::controller::security::authorize::{AuthorizerRules, Requester};
use crate::controller::{Reply, Request};
use crate::keys::loggers::Loggers;
use crate::records::batch::Batch;
use crate::records::rpc::{BrokerHeartbeatRequest, Message as _};
use crate::records::{NoOpRecord, Record, VersionedRecord};
use crate::types::{ApiError, Uuid};

macro_rules! table {
    ($name:literal) => {
        rows(include_str!(concat!(
            "../../../fixtures/4.4.0/answers/",
            $name
        )))
    };
}

macro_rules! log {
    ($name:literal) => {
        records(include_bytes!(concat!(
            "../../../fixtures/4.4.0/answers/",
            $name
        )))
    };
}

/// Java fails with a null pointer and returns UNKNOWN_SERVER_ERROR; here the item is rejected.
const FAILS_IN_JAVA: &[&str] = &[
    "append without a value",
    "empty salted password",
    "empty salted password among others",
    "unknown operation",
];

struct Row<'a> {
    case: &'a str,
    api: &'a str,
    version: i16,
    request: Bytes,
    response: Bytes,
}

impl Row<'_> {
    fn request<M: Decodable>(&self) -> M {
        M::decode(&mut self.request.clone(), self.version).unwrap()
    }

    fn response<M: Decodable>(&self) -> M {
        M::decode(&mut self.response.clone(), self.version).unwrap()
    }
}

fn rows(table: &str) -> Vec<Row<'_>> {
    // Java closed the connection after some requests.
    let lines = table
        .lines()
        .filter(|line| !line.starts_with('#') && !line.ends_with("\tclosed"));
    let row = |line| {
        let cells: Vec<&str> = str::split(line, '\t').collect();
        let [case, api, version, _, _, request, response] = cells[..] else {
            panic!("{line}")
        };
        Row {
            case,
            api,
            version: version.parse().unwrap(),
            request: unhex(request),
            response: unhex(response),
        }
    };
    lines.map(row).collect()
}

fn unhex(text: &str) -> Bytes {
    let digit = |byte: u8| (byte as char).to_digit(16).unwrap() as u8;
    let pairs = text.as_bytes().chunks(2);
    pairs
        .map(|pair| digit(pair[0]) << 4 | digit(pair[1]))
        .collect()
}

/// All records of a log, with NoOps in place of control records.
fn records(log: &'static [u8]) -> std::vec::IntoIter<VersionedRecord> {
    let mut log = Bytes::from_static(log);
    let mut records = Vec::new();
    while let Some(batch) = Batch::take_from(&mut log).unwrap() {
        for record in batch.records() {
            records.push(match batch.is_control() {
                true => Record::NoOp(NoOpRecord::default()).at(0),
                false => VersionedRecord::decode(&record.unwrap().value.unwrap()).unwrap(),
            });
        }
    }
    records.into_iter()
}

/// Items as sorted text: Java's order depends on hashes.
fn sorted<T: Debug>(items: impl IntoIterator<Item = T>) -> Vec<String> {
    let mut texts: Vec<String> = items.into_iter().map(|item| format!("{item:?}")).collect();
    texts.sort();
    texts
}

impl From<km::AlterClientQuotasRequest> for AlterClientQuotas {
    fn from(body: km::AlterClientQuotasRequest) -> Self {
        let unknown = ["no.such.host.invalid", "not a host", "1:2:3", "[::1"];
        Self {
            body,
            unknown_hosts: unknown.map(str::to_owned).into(),
        }
    }
}

macro_rules! apis {
    ($($name:ident: $request:ident => $response:ident, |$it:ident| $shown:expr;)*) => {
        fn parse(row: &Row<'_>) -> (Request, Reply) {
            match row.api {
                $(stringify!($name) => (
                    Request::$name(row.request::<km::$request>().into()),
                    Reply::$name(row.response()),
                ),)*
                other => panic!("{other}"),
            }
        }

        /// The response at this version as text, without random ids.
        fn shown(reply: Reply, version: i16) -> Vec<String> {
            match reply {
                $(Reply::$name(reply) => {
                    let mut bytes = BytesMut::new();
                    reply.encode(&mut bytes, version).unwrap();
                    #[allow(unused_mut, reason = "most responses need no change")]
                    let mut $it = km::$response::decode(&mut bytes, version).unwrap();
                    $shown
                })*
                other => panic!("{other:?}"),
            }
        }
    };
}

apis! {
    AlterClientQuotas: AlterClientQuotasRequest => AlterClientQuotasResponse, |it| {
        it.entries.iter_mut().for_each(|it| it.entity.sort_by_key(|it| it.entity_type.clone()));
        sorted(it.entries)
    };
    AlterConfigs: AlterConfigsRequest => AlterConfigsResponse, |it| sorted(it.responses);
    AlterPartition: AlterPartitionRequest => AlterPartitionResponse, |it| sorted([it]);
    AlterPartitionReassignments: AlterPartitionReassignmentsRequest
        => AlterPartitionReassignmentsResponse, |it| sorted([it]);
    AlterUserScramCredentials: AlterUserScramCredentialsRequest
        => AlterUserScramCredentialsResponse, |it| sorted(it.results);
    CreateAcls: CreateAclsRequest => CreateAclsResponse, |it| sorted([it]);
    CreatePartitions: CreatePartitionsRequest => CreatePartitionsResponse, |it| sorted(it.results);
    CreateTopics: CreateTopicsRequest => CreateTopicsResponse, |it| {
        it.topics.iter_mut().for_each(|it| mask(&mut it.topic_id));
        sorted(it.topics)
    };
    DeleteAcls: DeleteAclsRequest => DeleteAclsResponse, |it| {
        let results = it.filter_results.iter_mut();
        let results = results.map(|it| {
            let acls = sorted(std::mem::take(&mut it.matching_acls));
            format!("{it:?} {acls:?}")
        });
        results.collect()
    };
    DeleteTopics: DeleteTopicsRequest => DeleteTopicsResponse, |it| {
        it.responses.iter_mut().for_each(|it| mask(&mut it.topic_id));
        sorted(it.responses)
    };
    ElectLeaders: ElectLeadersRequest => ElectLeadersResponse, |it| {
        let topics = it.replica_election_results.iter_mut();
        topics.for_each(|it| it.partition_result.sort_by_key(|it| it.partition_id));
        sorted(it.replica_election_results)
    };
    IncrementalAlterConfigs: IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse,
        |it| sorted(it.responses);
    ListPartitionReassignments: ListPartitionReassignmentsRequest
        => ListPartitionReassignmentsResponse, |it| {
        let topics = it.topics.iter_mut();
        topics.for_each(|it| it.partitions.sort_by_key(|it| it.partition_index));
        sorted(it.topics)
    };
    UpdateFeatures: UpdateFeaturesRequest => UpdateFeaturesResponse, |it| sorted([it]);
}

fn mask(id: &mut Uuid) {
    if !id.is_nil() {
        *id = Uuid::max();
    }
}

/// The error of a whole request, which Java returns for each item.
fn shown_error(error: &ApiError, java: &[String]) -> Vec<String> {
    let code = format!("error_code: {}", error.code.code());
    let message = error.message.as_deref().unwrap_or_default();
    let is_equal = |line: &String| line.contains(&code) && line.contains(message);
    match java.iter().all(is_equal) {
        true => java.to_vec(),
        false => vec![format!("{error:?}")],
    }
}

/// Decides the request and compares the responses. Returns the records.
fn check(world: &mut World, row: &Row<'_>) -> Vec<VersionedRecord> {
    let (request, java) = parse(row);
    let java = shown(java, row.version);
    let (ours, records) = match world.decide(row.version, request) {
        Ok(decision) => (shown(decision.reply, row.version), decision.records),
        Err(error) => (shown_error(&error, &java), Vec::new()),
    };
    if FAILS_IN_JAVA.contains(&row.case) {
        let is_failure = |line: &String| line.contains("error_code: -1");
        assert!(java.iter().any(is_failure) && !ours.iter().any(is_failure));
    } else {
        assert_eq!(ours, java, "{} {}", row.api, row.case);
    }
    records
}

fn check_and_replay(world: &mut World, row: &Row<'_>) -> Vec<VersionedRecord> {
    let records = check(world, row);
    records.iter().for_each(|record| world.replay(record));
    records
}

#[test]
fn admin_responses_equal_recorded_java_responses() {
    for table in [table!("admin-errors.tsv"), table!("config-values.tsv")] {
        let mut world = World::with_brokers(&[2]);
        assert!(table.len() > 70);
        // The server handles loggers.
        for row in table.iter().filter(|row| row.case != "broker logger") {
            check_and_replay(&mut world, row);
        }
    }
}

#[test]
fn acl_responses_equal_recorded_java_responses() {
    let mut world = World::with_brokers(&[]);
    world.settings.authorizer = Some(AuthorizerRules::default());
    let table = table!("acls.tsv");
    assert!(table.len() > 120);
    for row in table {
        if row.api != "DescribeAcls" {
            check_and_replay(&mut world, &row);
            continue;
        }
        let ours = acls::describe(&world.image, &world.settings, &row.request());
        let [ours, java] = [ours.unwrap(), row.response()].map(|it: km::DescribeAclsResponse| {
            let resources = it.resources.into_iter();
            sorted(resources.map(|mut it| (sorted(std::mem::take(&mut it.acls)), it)))
        });
        assert_eq!(ours, java, "{}", row.case);
    }
}

#[test]
fn quota_and_scram_changes_equal_recorded_java_changes() {
    let mut world = World::at_level(33);
    let mut log = log!("quotas-and-scram.log").filter(|it| {
        matches!(
            it.record,
            Record::ClientQuota(_)
                | Record::UserScramCredential(_)
                | Record::RemoveUserScramCredential(_)
        )
    });
    let table = table!("quotas-and-scram.tsv");
    assert!(table.len() > 120);
    // Java's controller does not handle DescribeUserScramCredentials.
    let changes = table.iter().filter(|row| row.api.starts_with("Alter"));
    for row in changes {
        let records = check_and_replay(&mut world, row);
        let java = log.by_ref().take(records.len());
        assert_eq!(sorted(java), sorted(&records), "{}", row.case);
    }
    assert_eq!(log.next(), None);
}

/// Skips records until `count` of them are `wanted`.
fn skip(
    world: &mut World,
    log: &mut impl Iterator<Item = VersionedRecord>,
    mut count: usize,
    wanted: impl Fn(&Record) -> bool,
) {
    while count > 0 {
        let record = log.next().expect("more records");
        world.replay(&record);
        count -= usize::from(wanted(&record.record));
    }
}

#[test]
fn elections_and_reassignments_equal_recorded_java_changes() {
    let mut world = World::empty();
    let mut log = log!("elections.log").peekable();
    let is_noop = |it: &VersionedRecord| matches!(it.record, Record::NoOp(_));
    for row in table!("elections.tsv") {
        // Some requests only prepare the next ones.
        match row.api {
            "BrokerRegistration" => {
                let id = row.request::<km::BrokerRegistrationRequest>().broker_id.0;
                let is_wanted =
                    |it: &Record| matches!(it, Record::RegisterBroker(it) if it.broker_id == id);
                skip(&mut world, &mut log, 1, is_wanted);
                continue;
            }
            "CreateTopics" => {
                let topics = row.request::<km::CreateTopicsRequest>().topics;
                let count = topics[0].assignments.len();
                let is_wanted = |it: &Record| matches!(it, Record::Partition(_));
                skip(&mut world, &mut log, count, is_wanted);
                continue;
            }
            "IncrementalAlterConfigs" => {
                skip(&mut world, &mut log, 1, |it| {
                    matches!(it, Record::Config(_))
                });
                continue;
            }
            _ => {}
        }
        while let Some(record) = log.next_if(is_noop) {
            world.replay(&record);
        }
        world.reset_soft();
        let records = if row.api == "BrokerHeartbeat" {
            let body = BrokerHeartbeatRequest::decode(&row.request, row.version).unwrap();
            let request = Request::BrokerHeartbeat(body);
            world.decide(row.version, request).unwrap().records
        } else {
            check(&mut world, &row)
        };
        // Java's records replace ours, because their offsets are broker epochs.
        let mut java = Vec::new();
        while java.len() < records.len() {
            let record = log.next().expect("more records");
            world.replay(&record);
            java.extend(Some(record).filter(|it| !is_noop(it)));
        }
        assert_eq!(sorted(&records), sorted(java), "{}", row.case);
    }
    assert_eq!(log.find(|it| !is_noop(it)), None);
}

/// Java's controller had a topic `owned` and a minimal configuration file.
#[test]
fn config_descriptions_equal_recorded_java_responses() {
    let mut world = World::with_brokers(&[2]);
    for (key, value) in [("node.id", "1"), ("process.roles", "controller")] {
        let configs = &mut world.settings.static_configs;
        configs.insert(key.into(), value.into());
    }
    let partition = super::partition(&[2], &[2], 2);
    world.topic("owned", Uuid::from_u128(0x70), vec![partition]);
    let table = table!("broker-requests.tsv");
    let rows = table.iter().filter(|row| row.api == "DescribeConfigs");
    assert!(rows.clone().count() >= 18);
    for row in rows {
        let requester = Requester::of(&world.context);
        let (image, settings) = (&world.image, &world.settings);
        let ours = describe::describe(
            image,
            settings,
            &Loggers::default(),
            requester,
            &row.request(),
        );
        let java: km::DescribeConfigsResponse = row.response();
        match ours {
            Ok(ours) => assert_eq!(described(ours), described(java), "{}", row.case),
            Err(error) => {
                let java = sorted(java.results);
                assert_eq!(shown_error(&error, &java), java, "{}", row.case);
            }
        }
    }
}

/// The entries by name, without documentation, which kraftd does not have.
fn described(response: km::DescribeConfigsResponse) -> Vec<String> {
    let results = response.results.into_iter().map(|mut result| {
        let mut configs = std::mem::take(&mut result.configs);
        configs.iter_mut().for_each(|it| it.documentation = None);
        format!("{result:?} {:?}", sorted(configs))
    });
    results.collect()
}
