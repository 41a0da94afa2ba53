//! Sends recorded requests to a running kraftd.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;

use bytes::Bytes;
use kafka_protocol::messages as m;
use kafka_protocol::messages::BrokerHeartbeatRequest;
use kafka_protocol::protocol::{Decodable as _, Encodable as _};
use kraftd_test_support::recording::{Frame, RELEASES, frames};

use super::allowed::{DIFFERENCES, LEFT_OUT, adjust};
use super::log::Log;
use crate::recorded::compare::{Bindings, RECORD_RULES, Sent};
use crate::setup::controller::Kraftd;
use crate::setup::requests::{exchange_frame, fetch, response_body};

/// A restarted broker is a duplicate until the session of its old process ends, as with Java. The
/// replay waits for that while the other brokers send heartbeats.
const SESSION_MS: u32 = 6000;
/// DUPLICATE_BROKER_REGISTRATION.
const DUPLICATE: i16 = 101;

pub(crate) struct Replay {
    release: String,
    kraftd: Kraftd,
    /// A connection for each recorded one.
    connections: BTreeMap<u32, TcpStream>,
    /// Java's responses by the line of their request.
    answers: BTreeMap<usize, Frame>,
    bindings: Bindings,
    /// Java's whole log, as its brokers fetched it.
    java: Log,
    /// kraftd's log, as far as it was read.
    ours: Log,
    /// kraftd's high watermark in its last response.
    committed: i64,
    /// The last heartbeat of each broker: the frame, its header and the sent body.
    beats: BTreeMap<i32, (Frame, Bytes, Bytes)>,
    /// The number of Java's records that the replayed requests caused at least.
    expected: usize,
    /// The APIs of [`DIFFERENCES`] that differed.
    met: BTreeSet<String>,
    /// The APIs with a response, also in envelopes.
    pub(crate) answered: BTreeSet<String>,
}

impl Replay {
    pub(crate) fn start(release: &str, metadata_version: &str) -> Self {
        let session = format!("broker.session.timeout.ms={SESSION_MS}");
        let kraftd = Kraftd::start_as(&["-r", metadata_version], &[&session]);
        let all = frames(release, "broker");
        let mut java = Log::default();
        let mut answers = BTreeMap::new();
        for (frame, request) in &all {
            let Some(request) = request.map(|at| &all[at].0) else {
                continue;
            };
            answers.insert(request.line, frame.clone());
            if frame.api == "Fetch" {
                let mut body = frame.bytes.slice(5..);
                let answer = m::FetchResponse::decode(&mut body, frame.version).unwrap();
                let records = answer.responses[0].partitions[0].records.clone();
                // After the controller cleaned its log, a new broker begins at a snapshot.
                let records = records.unwrap_or_default();
                if base_offset(&records).is_none_or(|offset| offset <= java.end) {
                    java.append(records);
                }
            }
        }
        let mut replay = Self {
            release: release.to_owned(),
            kraftd,
            connections: BTreeMap::new(),
            answers,
            bindings: Bindings::default(),
            java,
            ours: Log::default(),
            committed: 0,
            beats: BTreeMap::new(),
            expected: 0,
            met: BTreeSet::new(),
            answered: BTreeSet::new(),
        };
        // The first records have the features, which the first request needs.
        while replay.committed < 3 || replay.committed < replay.ours.end {
            replay.poll(200);
        }
        replay
    }

    /// Sends a recorded request and compares the response with the recorded one.
    pub(crate) fn request(&mut self, frame: &Frame, wrong: &mut Vec<String>) {
        let discovers = frame.api == "Fetch" && is_discovery(frame);
        if LEFT_OUT.iter().any(|(api, _)| *api == frame.api) && !discovers {
            return;
        }
        let Some(answer) = self.answers.get(&frame.line).cloned() else {
            return;
        };
        let sent = Sent::parse(&frame.bytes);
        let named = self.renamed(&sent);
        let header = frame.bytes.slice(..frame.bytes.len() - sent.body.len());
        let mut ours = self.exchange(frame, &header, &named);
        let java = response_body(&frame.bytes, answer.bytes);
        while sent.api == "BrokerRegistration"
            && registration_error(&java, sent.version) == 0
            && registration_error(&ours, sent.version) == DUPLICATE
        {
            self.pass_time();
            ours = self.exchange(frame, &header, &named);
        }
        if sent.api == "BrokerHeartbeat" {
            let broker = BrokerHeartbeatRequest::decode(&mut named.clone(), sent.version).unwrap();
            let beat = (frame.clone(), header, named);
            self.beats.insert(broker.broker_id.0, beat);
        }
        let is_newest = RELEASES.last() == Some(&&*self.release);
        let adjust = |api: &str, response: &mut _| adjust(api, response, is_newest);
        let (api, differences) = sent.compare(&mut self.bindings, [&java, &ours], &adjust);
        self.answered.insert(api.clone());
        let is_listed = DIFFERENCES
            .iter()
            .any(|(listed, releases, _)| *listed == api && releases.contains(&&*self.release));
        if !is_listed {
            let place = format!("line {} ({}): {api}", frame.line, frame.step);
            wrong.extend(differences.iter().map(|it| format!("{place}{it}")));
        } else if !differences.is_empty() {
            self.met.insert(api);
        }
    }

    /// The body of a request with kraftd's values.
    fn renamed(&mut self, sent: &Sent) -> Bytes {
        if sent.api == "BrokerHeartbeat" {
            let mut request =
                BrokerHeartbeatRequest::decode(&mut sent.body.clone(), sent.version).unwrap();
            self.follow();
            request.broker_epoch = self.bindings.epoch(request.broker_epoch);
            request.current_metadata_offset = self.offset(request.current_metadata_offset);
            let mut body = Vec::new();
            request.encode(&mut body, sent.version).unwrap();
            return Bytes::from(body);
        }
        sent.local_body(&self.bindings)
    }

    /// The offset in kraftd's log of the record that is at `java` in Java's, or the last before.
    /// A record that kraftd has not written is found when the logs are compared.
    fn offset(&mut self, java: i64) -> i64 {
        let count = self.java.count_up_to(java);
        self.expected = self.expected.max(count);
        let found = self.ours.records.iter().take(count).next_back();
        found.map_or(0, |entry| entry.offset)
    }

    /// Waits a moment while the running brokers send heartbeats.
    fn pass_time(&mut self) {
        for (frame, header, body) in self.beats.clone().into_values() {
            let request = BrokerHeartbeatRequest::decode(&mut body.clone(), frame.version).unwrap();
            if !request.want_shut_down {
                self.exchange(&frame, &header, &body);
            }
        }
        self.poll(200);
    }

    /// Reads the rest of kraftd's log.
    fn follow(&mut self) {
        while self.poll(0) {}
    }

    /// Fetches once after the end of the read log, and returns whether there were records.
    fn poll(&mut self, wait_ms: i32) -> bool {
        let before = self.ours.end;
        let answer = self
            .kraftd
            .call(17, &fetch(99, before).with_max_wait_ms(wait_ms));
        let partition = &answer.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        self.committed = partition.high_watermark;
        let records = partition.records.clone();
        self.ours.append(records.unwrap_or_default());
        self.ours.end > before
    }

    /// The differences between the two logs.
    pub(crate) fn log_differences(&mut self) -> Vec<String> {
        self.follow();
        let mut wrong: Vec<String> = DIFFERENCES
            .iter()
            .filter(|(api, releases, _)| {
                releases.contains(&&*self.release) && !self.met.contains(*api)
            })
            .map(|(api, _, _)| format!("{api} does not differ: take it off DIFFERENCES"))
            .collect();
        self.bindings.use_rules(RECORD_RULES);
        let [java, ours] = [&self.java, &self.ours].map(|log| log.ordered(&self.bindings));
        for (java, ours) in java.iter().zip(&ours) {
            for (at, (java, ours)) in java.iter().zip(ours).enumerate() {
                let found = self.bindings.differences(java, ours).into_iter();
                wrong.extend(found.map(|it| format!("record {at} {}{it}", java["type"])));
            }
            let more = ours.iter().skip(java.len());
            wrong.extend(more.map(|record| format!("a record of ours alone: {record}")));
        }
        if self.ours.records.len() < self.expected {
            let (ours, java) = (self.ours.records.len(), self.expected);
            wrong.push(format!(
                "{ours} records of ours, and Java had {java} by then"
            ));
        }
        assert!(self.ours.records.len() > 40, "{}", self.ours.records.len());
        wrong
    }

    /// Sends a frame on the connection for the recorded one, and returns the body of the response.
    fn exchange(&mut self, frame: &Frame, header: &[u8], body: &[u8]) -> Bytes {
        let stream = self.connections.entry(frame.connection);
        let stream = stream.or_insert_with(|| self.kraftd.connect());
        let response = exchange_frame(stream, &[header, body].concat());
        response.unwrap_or_else(|| panic!("line {}: no response to {}", frame.line, frame.api))
    }
}

fn registration_error(answer: &Bytes, version: i16) -> i16 {
    let answer = m::BrokerRegistrationResponse::decode(&mut answer.clone(), version);
    answer.unwrap().error_code
}

fn base_offset(records: &[u8]) -> Option<i64> {
    records
        .first_chunk::<8>()
        .map(|bytes| i64::from_be_bytes(*bytes))
}

/// A fetch of a broker that does not know the epoch yet.
fn is_discovery(frame: &Frame) -> bool {
    let request: m::FetchRequest = Sent::parse(&frame.bytes).read().unwrap();
    request.topics[0].partitions[0].current_leader_epoch == 0
}
