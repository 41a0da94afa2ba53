//! The arguments of the commands in a scenario.

use std::collections::BTreeMap;

use kraftd_core::raft::VoterNode;
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Uuid};

pub(super) const LISTENER: &str = "CONTROLLER";

/// The arguments of one command: all words, and the values of `name=value`.
pub(crate) struct Args {
    words: Vec<String>,
    values: BTreeMap<String, String>,
}

impl Args {
    pub(super) fn parse(words: &[&str]) -> Self {
        let values = words
            .iter()
            .map(|word| word.split_once('=').unwrap_or((word, "")));
        Self {
            words: words.iter().map(|word| (*word).to_owned()).collect(),
            values: values
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        }
    }

    pub(crate) fn words(&self) -> impl Iterator<Item = &str> {
        self.words.iter().map(String::as_str)
    }

    /// The snapshot id that is the first argument.
    pub(super) fn snapshot(&self) -> OffsetAndEpoch {
        end(self.words().next().expect("EPOCH@OFFSET"))
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub(crate) fn number<T: std::str::FromStr>(&self, name: &str, default: T) -> T {
        self.text(name).map_or(default, |text| number(text))
    }

    pub(crate) fn list(&self, name: &str) -> Vec<&str> {
        self.text(name)
            .map(|text| text.split(',').collect())
            .unwrap_or_default()
    }
}

pub(crate) fn number<T: std::str::FromStr>(text: &str) -> T {
    text.parse()
        .unwrap_or_else(|_| panic!("not a number: {text}"))
}

/// `ID` or `ID.dHEX`.
pub(crate) fn key(text: &str) -> ReplicaKey {
    let (id, directory) = text.split_once(".d").unwrap_or((text, "0"));
    ReplicaKey {
        id: NodeId(number(id)),
        directory: Uuid::from_u128(u128::from_str_radix(directory, 16).expect("hex directory")),
    }
}

/// `EPOCH@OFFSET`.
pub(crate) fn end(text: &str) -> OffsetAndEpoch {
    let (epoch, offset) = text.split_once('@').expect("EPOCH@OFFSET");
    OffsetAndEpoch {
        offset: Offset(number(offset)),
        epoch: Epoch(number(epoch)),
    }
}

pub(crate) fn endpoints(id: NodeId) -> Vec<(String, String, u16)> {
    vec![(
        LISTENER.to_owned(),
        format!("host{id}"),
        9_000 + u16::try_from(id.0).unwrap_or(999),
    )]
}

pub(crate) fn voter(key: ReplicaKey) -> VoterNode {
    VoterNode {
        key,
        endpoints: endpoints(key.id),
        kraft_versions: (0, 1),
    }
}

pub(crate) fn cluster(args: &Args) -> Option<String> {
    args.text("cluster").map(str::to_owned)
}
