//! One process: the real node and the real storage, with the queues and the clock that the threads
//! of `kraftd::runtime` give them.

use std::collections::VecDeque;

use kraftd_core::controller::Settings;
use kraftd_core::controller::brokers::register_controller;
use kraftd_core::disk::Command;
use kraftd_core::image::Image;
use kraftd_core::node::{Node, NodeParts, SnapshotRules, StoredFiles};
use kraftd_core::raft::{Raft, RaftConfig, RecoveryOptions};
use kraftd_core::records::ControllerEndpoint;
use kraftd_core::types::{Instant, Offset, SplitMix, Uuid};
use kraftd_storage::directory::OpenedDirectories;
use kraftd_storage::store::{Job, Store};

use crate::invariants::surveys_valid;

/// A disk of the simulation reports its space only while it is nearly full. Otherwise it has this.
pub(crate) const PLENTY_OF_BYTES: u64 = 1 << 40;

/// The clock of a process.
#[derive(Clone, Copy)]
pub(crate) struct Clock {
    /// Its value at time 0.
    pub base: u64,
    /// How much faster it runs, in parts per 1,000.
    pub drift: i64,
}

impl Clock {
    /// Converts the global time into the time of this clock.
    pub(crate) fn local(self, now: u64) -> Instant {
        Instant(self.base + now * (1_000 + self.drift) as u64 / 1_000)
    }

    /// The global time when this clock has reached `at`.
    pub(crate) fn global(self, at: Instant) -> u64 {
        (at.0.saturating_sub(self.base) * 1_000).div_ceil((1_000 + self.drift) as u64)
    }
}

/// What a process starts with, beside its disk.
pub(crate) struct Start {
    pub life: u64,
    pub now: u64,
    pub clock: Clock,
    pub raft: RaftConfig,
    /// `None`: it ignores its losses.
    pub recovery: Option<RecoveryOptions>,
    pub settings: Settings,
    pub snapshots: SnapshotRules,
    /// It runs as `kraftd observe`.
    pub only_observes: bool,
    /// The image of the newest snapshot, and its end.
    pub image: (Image, Offset),
}

pub(crate) struct Process {
    pub life: u64,
    pub incarnation: Uuid,
    pub node: Node,
    pub store: Store,
    /// Commands that wait for the disk thread.
    pub commands: VecDeque<Command>,
    /// The disk thread has begun the first of them.
    pub is_writing: bool,
    /// Work of the other threads, oldest first.
    pub jobs: Vec<Job>,
    /// A fetched snapshot is on its way to the disk or to the image.
    pub is_receiving: bool,
    /// It is on the disk, and the node waits for its image.
    pub is_loading: bool,
    /// The next timer: the requested time, and when it fires.
    pub wake: Option<(Instant, u64)>,
    /// Time of the last timer, and the number of timers at that time.
    pub idle_wakes: (u64, u64),
    /// The end of the replayed records at the last timer.
    pub replayed_end: Offset,
    /// It has taken events from its queue without settling.
    pub is_gathering: bool,
    pub stopping: bool,
    /// It has got SIGTERM, and may still wait for its brokers.
    pub is_terminating: bool,
    /// The disk has reported a failure that is final.
    pub has_failed: bool,
    pub surveys: surveys_valid::Invariant,
    pub clock: Clock,
}

impl Process {
    pub(crate) fn new(start: Start, opened: OpenedDirectories<Store>) -> Self {
        let mut rng = SplitMix::new(start.raft.seed);
        let incarnation = rng.uuid();
        let listeners = start.raft.endpoints.iter().map(|it| ControllerEndpoint {
            name: it.0.clone(),
            host: it.1.clone(),
            port: it.2,
            ..ControllerEndpoint::default()
        });
        let listeners = listeners.collect();
        let boot = opened.recovered.boot(start.recovery);
        let parts = NodeParts {
            raft: Raft::new(start.raft, boot, start.clock.local(start.now)),
            image: start.image.0,
            image_end: start.image.1,
            local_log_image: None,
            snapshot_rules: start.snapshots,
            stored_files: StoredFiles {
                snapshots: opened.recovered.stored,
                log_bytes: opened.recovered.log_bytes,
                free_bytes: opened.recovered.free_bytes.or(Some(PLENTY_OF_BYTES)),
            },
            registration: register_controller::local_registration(
                &start.settings,
                incarnation,
                listeners,
            ),
            settings: start.settings,
            bootstrap_records: opened.bootstrap.records_or_default(),
            seed: rng.next_u64(),
        };
        Self {
            life: start.life,
            incarnation,
            node: match start.only_observes {
                true => Node::observer(parts, None),
                false => Node::new(parts),
            },
            store: opened.disk,
            commands: VecDeque::new(),
            is_writing: false,
            jobs: Vec::new(),
            is_receiving: false,
            is_loading: false,
            wake: None,
            idle_wakes: (0, 0),
            replayed_end: Offset::ZERO,
            is_gathering: false,
            stopping: false,
            is_terminating: false,
            has_failed: false,
            surveys: surveys_valid::Invariant::new(start.recovery.unwrap_or_default()),
            clock: start.clock,
        }
    }
}
