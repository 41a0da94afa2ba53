//! State machines for the log. Raft and snapshots do not depend on their content (KIP-630), so
//! there are two: one keeps all values, the other one three numbers.

use std::collections::BTreeMap;

use kraftd::raft::{ControlRecord, VoterNode};
use kraftd::types::Offset;

use crate::codec::{Batch, Content, Reader, Writer, mix};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Values,
    Register,
}

/// The state after the values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The value of each offset.
    Values(BTreeMap<Offset, u64>),
    /// The last value, the number of values, and a hash of all.
    Register { last: u64, count: u64, sum: u64 },
}

/// The state after a committed prefix of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Machine {
    pub state: State,
    /// kraft.version and voters as of `end`, for snapshots.
    pub kraft_version: u16,
    pub voters: Option<Vec<VoterNode>>,
    /// Exclusive.
    pub end: Offset,
    digest: u64,
}

impl Machine {
    pub(crate) fn new(kind: Kind, bootstrap: Option<&Vec<VoterNode>>) -> Self {
        let state = match kind {
            Kind::Values => State::Values(BTreeMap::new()),
            Kind::Register => State::Register {
                last: 0,
                count: 0,
                sum: 0,
            },
        };
        Self {
            state,
            kraft_version: u16::from(bootstrap.is_some()),
            voters: bootstrap.cloned(),
            end: Offset::ZERO,
            digest: 0,
        }
    }

    pub(crate) fn apply(&mut self, batch: &Batch) {
        match &batch.content {
            Content::Control(records) => records.iter().for_each(|record| match record {
                ControlRecord::LeaderChange { .. } => {}
                ControlRecord::KraftVersion(version) => self.kraft_version = *version,
                ControlRecord::Voters(nodes) => self.voters = Some(nodes.clone()),
            }),
            Content::Values(values) => {
                for (at, value) in (batch.first.0..).map(Offset).zip(values) {
                    self.add(at, *value);
                }
            }
        }
        self.end = batch.end;
    }

    fn add(&mut self, at: Offset, value: u64) {
        match &mut self.state {
            State::Values(all) => {
                all.insert(at, value);
                self.digest = mix(mix(self.digest, at.0 as u64), value);
            }
            State::Register { last, count, sum } => {
                *last = value;
                *count += 1;
                *sum = mix(*sum, value);
            }
        }
    }

    /// Equal for two state machines with the same prefix.
    pub(crate) fn digest(&self) -> u64 {
        let state = match &self.state {
            State::Values(_) => self.digest,
            State::Register { last, count, sum } => mix(mix(*last, *count), *sum),
        };
        let voters = self.voters.iter().flatten();
        voters.fold(mix(state, u64::from(self.kraft_version)), |sum, node| {
            mix(
                mix(sum, node.key.id.0 as u64),
                node.key.directory.as_u128() as u64,
            )
        })
    }

    pub(crate) fn control(&self) -> Vec<ControlRecord> {
        match (self.kraft_version, &self.voters) {
            (0, _) | (_, None) => Vec::new(),
            (version, Some(nodes)) => vec![
                ControlRecord::KraftVersion(version),
                ControlRecord::Voters(nodes.clone()),
            ],
        }
    }

    /// The content of a snapshot without the control records.
    pub(crate) fn write(&self) -> Vec<u8> {
        let mut out = Writer::default();
        match &self.state {
            State::Values(all) => {
                out.number(self.digest);
                for (at, value) in all {
                    out.number(at.0 as u64);
                    out.number(*value);
                }
            }
            State::Register { last, count, sum } => {
                [*last, *count, *sum]
                    .into_iter()
                    .for_each(|it| out.number(it));
            }
        }
        out.0
    }

    /// Reads the output of [`Self::write`]; `None` if it is invalid.
    pub(crate) fn load(
        kind: Kind,
        end: Offset,
        control: &[ControlRecord],
        bytes: &[u8],
    ) -> Option<Self> {
        let mut input = Reader(bytes);
        let mut machine = Self::new(kind, None);
        match &mut machine.state {
            State::Values(all) => {
                machine.digest = input.number()?;
                while !input.0.is_empty() {
                    all.insert(Offset(input.number()? as i64), input.number()?);
                }
            }
            State::Register { last, count, sum } => {
                *last = input.number()?;
                *count = input.number()?;
                *sum = input.number()?;
            }
        }
        for record in control {
            match record {
                ControlRecord::LeaderChange { .. } => return None,
                ControlRecord::KraftVersion(version) => machine.kraft_version = *version,
                ControlRecord::Voters(nodes) => machine.voters = Some(nodes.clone()),
            }
        }
        machine.end = end;
        Some(machine)
    }
}
