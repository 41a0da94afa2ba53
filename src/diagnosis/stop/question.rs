//! The input of `can-stop`, and its reply: yes, no or unknown.

use kraftd_core::image::Image;
use kraftd_core::types::{NodeId, Offset, Timestamp};

use crate::facts::cluster::ClusterFacts;
use crate::facts::counts::Counts;
use crate::facts::quorum::QuorumView;
use crate::facts::subject::Subject;
use crate::facts::survey::Scope;
use crate::facts::timeline::Timeline;

/// Whether the nodes can stop. `Unknown` means that the facts do not suffice to say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reply {
    Yes,
    No,
    #[default]
    Unknown,
}

impl Reply {
    pub const fn title(self) -> &'static str {
        ["Yes", "No", "Unknown"][self as usize]
    }
}

/// The nodes that are to stop, selected by id or by rack.
#[derive(Clone, Copy, Debug)]
pub enum Nodes<'a> {
    Ids(&'a [NodeId]),
    /// All brokers in the rack with this name.
    Rack(&'a str),
}

/// The arguments of `can-stop`.
#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    pub nodes: Nodes<'a>,
    /// Whether the nodes leave the cluster permanently, instead of restarting.
    pub is_permanent: bool,
    /// Whether to accept outages that would also happen with all replicas in sync.
    pub allows_unavoidable: bool,
    /// The `min.insync.replicas` of the brokers' static config, if the user has stated it.
    pub min_isr: Option<usize>,
    /// Whether the answer lists all affected partitions, instead of a few examples.
    pub lists_all: bool,
}

/// The metadata and the other facts of the cluster from which `can-stop` answers.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    pub image: &'a Image,
    /// The offset in the metadata log at which `image` was taken.
    pub offset: Offset,
    pub facts: &'a ClusterFacts,
    /// The caller's reason why these facts may be outdated or incomplete, as text for the user. If
    /// it is set, every answer becomes "unknown".
    pub unreliable_reason: Option<&'a str>,
}

impl<'a> Evidence<'a> {
    pub(super) const fn quorum(&self) -> &'a QuorumView {
        &self.facts.quorum
    }

    /// Runs checks of `status` that need neither the partitions nor the history.
    pub(super) fn with_subject<T>(&self, check: impl FnOnce(&Subject<'_>) -> T) -> T {
        check(&Subject {
            counts: &Counts::without_partitions(self.image),
            timeline: &Timeline::default(),
            facts: self.facts,
            now: Timestamp(0),
            as_of: Timestamp(0),
            scope: Scope::Cluster,
            lists_all: false,
        })
    }
}
