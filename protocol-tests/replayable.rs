//! Every record that a rule returns can be encoded at its version and replayed.
//!
//! Random requests are processed at every `metadata.version`, together with periodic work and
//! unfinished requests.

use std::collections::BTreeMap;

use super::World;
use super::requests::{FIRST_BROKER, Requests};
use crate::controller::security::authorize::AuthorizerRules;
use crate::controller::security::tokens::TokenSecret;
use crate::controller::{Context, Request, periodic, sliced_requests};
use crate::records::{Record, VersionedRecord};
use crate::types::{NodeId, Offset, Principal, SecurityProtocol, SplitMix, Ticket, Uuid};

/// Requests at each level.
const REQUESTS: usize = 800;
/// Limit of steps between two requests.
const STEPS_MAX: usize = 8;

/// A controller with random requests.
struct Run {
    world: World,
    rng: SplitMix,
    requests: Requests,
    /// The number of replayed records by type.
    written: BTreeMap<&'static str, usize>,
}

impl Run {
    fn new(level: i16, seed: u64) -> Self {
        let mut world = World::at_level(level);
        world.settings.authorizer = Some(AuthorizerRules {
            allow_everyone_if_no_acl_found: true,
            ..AuthorizerRules::default()
        });
        world.settings.tokens.secret = TokenSecret::new("secret");
        world.context = Context {
            principal: Principal {
                kind: "User".into(),
                name: "admin".into(),
                token_authenticated: false,
            },
            protocol: SecurityProtocol::SaslSsl,
            ..Context::default()
        };
        for id in 0..4 {
            let directory = |at| Uuid::from_u128(0xD000 + 16 * id as u128 + at);
            world.broker(FIRST_BROKER + id, &[directory(0), directory(1)]);
        }
        let mut requests = Requests::new(world.settings.clone(), seed);
        requests.twice = seed.is_multiple_of(2);
        Self {
            world,
            rng: SplitMix::new(!seed),
            requests,
            written: BTreeMap::new(),
        }
    }

    /// Checks and replays the records.
    fn replay(&mut self, records: &[VersionedRecord], cause: &str) {
        let mut copy = self.world.image.clone();
        for (at, record) in (self.world.next_offset()..).zip(records) {
            let bytes = record.encode();
            let bytes = bytes.unwrap_or_else(|e| panic!("{e}: {record:?} of {cause}"));
            assert_eq!(&VersionedRecord::decode(&bytes).unwrap(), record, "{cause}");
            let replayed = copy.replay(&record.record, Offset(at));
            replayed.unwrap_or_else(|fault| panic!("{fault}: {records:?} of {cause}"));
            *self.written.entry(record.record.name()).or_default() += 1;
        }
        if !self.requests.twice {
            let checked = copy.check();
            checked.unwrap_or_else(|invariant| panic!("{invariant}: {records:?} of {cause}"));
        }
        for record in records {
            self.world.replay(record);
        }
    }

    /// Processes one request and due work.
    fn step(&mut self) {
        self.requests.image = self.world.image.clone();
        let (version, request) = self.requests.draw();
        // A broker with a session cannot be replaced.
        if let Request::BrokerRegistration(body) = &request
            && self.rng.below(4) > 0
        {
            self.world.soft.brokers.remove(NodeId(body.broker_id.0));
        }
        let cause = format!("v{version} {request:?}");
        let has_slot = self.world.soft.unfinished_requests.has_room_for(&request);
        if let Some(decision) = has_slot
            .then(|| self.world.decide(version, request))
            .and_then(Result::ok)
        {
            self.requests.note_token(&decision.reply);
            self.replay(&decision.records, &cause);
            if let Some(left) = decision.unfinished {
                self.world.soft.unfinished_requests.add(Ticket(1), left);
            }
        }
        self.world.now_ms += [0, 0, 1, 300, 1_000][self.rng.below(5) as usize];
        for _ in 0..STEPS_MAX {
            if periodic::next_due(&self.world.soft).0 > self.world.now_ms {
                break;
            }
            let records = if self.world.soft.unfinished_requests.take_turn() {
                self.world.rule(sliced_requests::step).map(|it| it.records)
            } else {
                Some(self.world.rule(periodic::run))
            };
            self.replay(&records.unwrap_or_default(), "periodic work");
        }
        // The committed image is often older than the working one.
        if self.rng.below(3) == 0 {
            self.world.committed = Some(self.world.image.clone());
        }
    }
}

/// Records of new active controllers and of old releases.
const OTHERS: [&str; 6] = [
    "BEGIN_TRANSACTION_RECORD",
    "END_TRANSACTION_RECORD",
    "ABORT_TRANSACTION_RECORD",
    "FENCE_BROKER_RECORD",
    "UNFENCE_BROKER_RECORD",
    "ZK_MIGRATION_STATE_RECORD",
];

fn run(level: i16, seed: u64) -> BTreeMap<&'static str, usize> {
    let mut run = Run::new(level, seed);
    for _ in 0..REQUESTS {
        run.step();
    }
    run.written
}

#[test]
fn random_decisions_can_be_replayed_at_every_level() {
    let mut written: BTreeMap<&str, usize> = BTreeMap::new();
    for level in 7..=33 {
        for seed in 0..2 {
            for (name, count) in run(level, 2 * level as u64 + seed) {
                *written.entry(name).or_default() += count;
            }
        }
    }
    let types = Record::TYPES.iter();
    for record in types.filter(|it| !OTHERS.contains(&it.name)) {
        let count = written.get(record.name).copied().unwrap_or(0);
        assert!(count > 0, "{}: {written:?}", record.name);
    }
    assert!(written["PARTITION_CHANGE_RECORD"] > 1_000, "{written:?}");
}
