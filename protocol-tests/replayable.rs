//! Every record that a rule returns can be encoded at its version and replayed.
//!
//! Random requests are processed at every `metadata.version`, together with periodic work and
//! unfinished requests.

use std::collections::BTreeMap;

use kraftd_core::controller::security::authorize::AuthorizerRules;
use kraftd_core::controller::security::tokens::TokenSecret;
use kraftd_core::controller::{
    Context, Request, Settings, SoftState, View, decide, periodic, sliced_requests,
};
use kraftd_core::image::Image;
use kraftd_core::keys::BROKER;
use kraftd_core::records::{
    BrokerRegistrationChangeRecord, ConfigRecord, Endpoint, FeatureLevelRecord, Record,
    RegisterBrokerRecord, SupportedFeature, VersionedRecord,
};
use kraftd_core::types::features::{METADATA_VERSION, MetadataVersion, supported_features};
use kraftd_core::types::{
    Instant, NodeId, Now, Offset, Principal, SecurityProtocol, SplitMix, Ticket, Timestamp, Uuid,
};
use kraftd_harness::random_requests::{FIRST_BROKER, Requests};

/// Requests at each level.
const REQUESTS: usize = 800;
/// Limit of steps between two requests.
const STEPS_MAX: usize = 8;

/// A controller with random requests.
struct Run {
    image: Image,
    /// The committed image, once it can differ from `image`.
    committed: Option<Image>,
    next_offset: i64,
    settings: Settings,
    soft: SoftState,
    now_ms: u64,
    rng: SplitMix,
    requests: Requests,
    /// The number of replayed records by type.
    written: BTreeMap<&'static str, usize>,
}

impl Run {
    fn new(level: i16, seed: u64) -> Self {
        let mut settings = Settings {
            cluster_id: "cluster".into(),
            // No broker answers a query about its logs.
            log_comparison_ms: 0,
            supported_features: supported_features(false)
                .into_iter()
                .map(|(name, min, max)| (name.to_owned(), (min, max)))
                .collect(),
            ..Settings::default()
        };
        let soft = SoftState::new(&settings, &Image::empty(), Now::default(), 1);
        settings.authorizer = Some(AuthorizerRules {
            allow_everyone_if_no_acl_found: true,
            ..AuthorizerRules::default()
        });
        settings.tokens.secret = TokenSecret::new("secret");

        let mut requests = Requests::new(settings.clone(), seed);
        requests.twice = seed.is_multiple_of(2);
        let mut run = Self {
            image: Image::empty(),
            committed: None,
            next_offset: 0,
            settings,
            soft,
            now_ms: 0,
            rng: SplitMix::new(!seed),
            requests,
            written: BTreeMap::new(),
        };

        run.format(level);
        for number in 0..4 {
            run.add_broker(number, MetadataVersion(level));
        }
        run
    }

    /// Writes the records with which release 4.4 formats a cluster at this `metadata.version`.
    fn format(&mut self, level: i16) {
        for (name, since, feature_level) in [
            (METADATA_VERSION, 0, level),
            ("group.version", 22, 1),
            ("transaction.version", 24, 2),
            ("eligible.leader.replicas.version", 26, 1),
            ("share.version", 28, if level >= 31 { 2 } else { 1 }),
            ("streams.version", 29, 1),
        ] {
            if level >= since {
                self.append(&Record::FeatureLevel(FeatureLevelRecord {
                    name: name.into(),
                    feature_level,
                    ..FeatureLevelRecord::default()
                }));
            }
        }

        // Eligible leader replicas need this default.
        if level >= 26 {
            self.append(&Record::Config(ConfigRecord {
                resource_type: BROKER,
                name: "min.insync.replicas".into(),
                value: Some("1".into()),
                ..ConfigRecord::default()
            }));
        }
    }

    /// Registers a broker with two of the directories that the requests name, and unfences it.
    fn add_broker(&mut self, number: u8, level: MetadataVersion) {
        let broker_id = FIRST_BROKER + i32::from(number);
        let broker_epoch = self.next_offset;
        let ranges = self.settings.supported_features.iter();
        let features = ranges.map(|(name, (min, max))| SupportedFeature {
            name: name.clone(),
            min_supported_version: *min,
            max_supported_version: *max,
            ..SupportedFeature::default()
        });
        let directory = |at| Uuid::from_u128(0xD000 + 16 * u128::from(number) + at);

        self.append(&Record::RegisterBroker(RegisterBrokerRecord {
            broker_id,
            incarnation_id: Uuid::from_u128(broker_id as u128 + 1),
            broker_epoch,
            end_points: vec![Endpoint {
                name: "PLAINTEXT".into(),
                host: format!("b{broker_id}"),
                port: 9092,
                ..Endpoint::default()
            }],
            features: features.collect(),
            // Registrations have no directories below 3.7-IV2.
            log_dirs: if level.register_broker_record_version() >= 3 {
                vec![directory(0), directory(1)]
            } else {
                Vec::new()
            },
            fenced: true,
            ..RegisterBrokerRecord::default()
        }));

        let unfencing = BrokerRegistrationChangeRecord {
            broker_id,
            broker_epoch,
            fenced: -1,
            ..BrokerRegistrationChangeRecord::default()
        };
        self.append(&Record::BrokerRegistrationChange(unfencing));
    }

    fn append(&mut self, record: &Record) {
        self.image.replay(record, Offset(self.next_offset)).unwrap();
        self.next_offset += 1;
    }

    /// Runs a rule without replaying its records.
    fn rule<T>(&mut self, rule: impl FnOnce(&View<'_>, &mut SoftState) -> T) -> T {
        let view = View {
            image: &self.image,
            committed: self.committed.as_ref().unwrap_or(&self.image),
            settings: &self.settings,
            now: Now {
                instant: Instant(self.now_ms),
                wall: Timestamp(self.now_ms.cast_signed()),
            },
            next_offset: Offset(self.next_offset),
            kraft_version: 1,
            voters: &[],
            held_nodes: &[],
        };
        rule(&view, &mut self.soft)
    }

    /// Checks and replays the records.
    fn replay(&mut self, records: &[VersionedRecord], cause: &str) {
        for record in records {
            let bytes = record.encode();
            let bytes = bytes.unwrap_or_else(|e| panic!("{e}: {record:?} of {cause}"));
            assert_eq!(&VersionedRecord::decode(&bytes).unwrap(), record, "{cause}");
            let replayed = self.image.replay(&record.record, Offset(self.next_offset));
            replayed.unwrap_or_else(|fault| panic!("{fault}: {records:?} of {cause}"));
            self.next_offset += 1;
            *self.written.entry(record.record.name()).or_default() += 1;
        }
        if !self.requests.twice {
            let checked = self.image.check();
            checked.unwrap_or_else(|invariant| panic!("{invariant}: {records:?} of {cause}"));
        }
    }

    /// Processes one request and due work.
    fn step(&mut self) {
        self.requests.image = self.image.clone();
        let (version, request) = self.requests.draw();
        // A broker with a session cannot be replaced.
        if let Request::BrokerRegistration(body) = &request
            && self.rng.below(4) > 0
        {
            self.soft.brokers.remove(NodeId(body.broker_id.0));
        }

        let cause = format!("v{version} {request:?}");
        if self.soft.unfinished_requests.has_room_for(&request)
            && let Ok(decision) =
                self.rule(|view, soft| decide(view, soft, version, &admin(), request))
        {
            self.requests.note_token(&decision.reply);
            self.replay(&decision.records, &cause);
            if let Some(left) = decision.unfinished {
                self.soft.unfinished_requests.add(Ticket(1), left);
            }
        }

        self.now_ms += [0, 0, 1, 300, 1_000][self.rng.below(5) as usize];
        for _ in 0..STEPS_MAX {
            if periodic::next_due(&self.soft).0 > self.now_ms {
                break;
            }
            let records = if self.soft.unfinished_requests.take_turn() {
                self.rule(sliced_requests::step).map(|it| it.records)
            } else {
                Some(self.rule(periodic::run))
            };
            self.replay(&records.unwrap_or_default(), "periodic work");
        }

        // The committed image is often older than the working one.
        if self.rng.below(3) == 0 {
            self.committed = Some(self.image.clone());
        }
    }
}

/// The sender of all requests. It has logged in, so it may create delegation tokens.
fn admin() -> Context {
    Context {
        principal: Principal {
            kind: "User".into(),
            name: "admin".into(),
            token_authenticated: false,
        },
        protocol: SecurityProtocol::SaslSsl,
        ..Context::default()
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
