//! The input of `can-stop`, and the first word of its answer.

use kraftd_core::image::Image;
use kraftd_core::types::Offset;

use crate::facts::cluster::ClusterFacts;
use crate::facts::quorum::QuorumView;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    Yes,
    No,
    Unknown,
}

impl Reply {
    pub const fn title(self) -> &'static str {
        ["Yes", "No", "Unknown"][self as usize]
    }
}

/// The nodes of a question.
#[derive(Clone, Copy, Debug)]
pub enum Nodes<'a> {
    Ids(&'a [i32]),
    /// All its brokers.
    Rack(&'a str),
}

#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    pub nodes: Nodes<'a>,
    /// The nodes will not return.
    pub removes: bool,
    /// Accepts outages that also happen while all replicas are in sync.
    pub allows_unavoidable: bool,
    /// `min.insync.replicas` of the brokers' files.
    pub min_isr: Option<usize>,
    pub lists_all: bool,
}

/// What is known of the cluster.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    pub image: &'a Image,
    pub offset: Offset,
    pub facts: &'a ClusterFacts,
    /// Why this may not be the present state, as a sentence.
    pub doubt: Option<&'a str>,
}

impl<'a> Evidence<'a> {
    pub(super) const fn quorum(&self) -> &'a QuorumView {
        &self.facts.quorum
    }
}
