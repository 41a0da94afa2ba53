//! The voters of a log: those of its newest voters record, committed or not, else the first voters.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::control::ControlRecord;
use kraftd_core::types::{NodeId, Offset, OffsetAndEpoch, ReplicaKey};

#[derive(Debug, Default)]
pub(crate) struct VoterSet {
    pub(super) keys: Vec<ReplicaKey>,
    /// The end of the batch with its record; `None` for the first voters.
    pub(super) end: Option<Offset>,
    /// The voters before that record.
    pub(super) previous: Vec<ReplicaKey>,
}

impl VoterSet {
    pub(super) fn contains(&self, replica: ReplicaKey) -> bool {
        self.keys.iter().any(|key| names(*key, replica))
    }

    pub(super) fn has_id(&self, id: NodeId) -> bool {
        self.keys.iter().any(|key| key.id == id)
    }

    pub(super) fn is_majority(&self, counts: impl Fn(ReplicaKey) -> bool) -> bool {
        2 * self.keys.iter().filter(|key| counts(**key)).count() > self.keys.len()
    }

    /// Only static voters have no directory id.
    pub(super) fn is_static(&self) -> bool {
        self.keys.iter().any(|key| key.directory.is_nil())
    }
}

/// A key without a directory id names every directory of its node.
pub(super) fn names(key: ReplicaKey, replica: ReplicaKey) -> bool {
    key.id == replica.id && (key.directory.is_nil() || key.directory == replica.directory)
}

pub(super) struct NewBatch {
    pub(super) end: OffsetAndEpoch,
    /// Empty in a batch of metadata.
    pub(super) control: Vec<ControlRecord>,
    /// The voters after it.
    pub(super) voters: Rc<VoterSet>,
}

/// The voters after every batch that was ever appended.
#[derive(Default)]
pub(crate) struct History {
    first: Rc<VoterSet>,
    sets: BTreeMap<OffsetAndEpoch, Rc<VoterSet>>,
}

impl History {
    pub(crate) fn new(keys: Vec<ReplicaKey>) -> Self {
        let first = VoterSet {
            keys,
            ..VoterSet::default()
        };
        Self {
            first: Rc::new(first),
            sets: BTreeMap::new(),
        }
    }

    pub(super) fn at(&self, end: OffsetAndEpoch) -> Rc<VoterSet> {
        Rc::clone(self.sets.get(&end).unwrap_or(&self.first))
    }

    /// Returns the appended batch if it is new. A leader appends one batch at a time.
    pub(super) fn add(
        &mut self,
        end: OffsetAndEpoch,
        before: &Rc<VoterSet>,
        bytes: &Bytes,
    ) -> Option<NewBatch> {
        if self.sets.contains_key(&end) {
            return None;
        }
        let batch = Batch::take_from(&mut bytes.clone()).expect("a valid batch")?;
        let (mut control, mut voters) = (Vec::new(), Rc::clone(before));
        for record in batch.records().take_while(|_| batch.is_control()) {
            let record = record.expect("a valid record");
            let record = ControlRecord::decode(record.key.as_ref(), record.value.as_ref());
            control.push(record.expect("a valid control record"));
            if let Some(ControlRecord::KRaftVoters(set)) = control.last() {
                let keys = set.voters.iter().map(|it| ReplicaKey {
                    id: NodeId(it.voter_id),
                    directory: it.voter_directory_id,
                });
                voters = Rc::new(VoterSet {
                    keys: keys.collect(),
                    end: Some(end.offset),
                    previous: before.keys.clone(),
                });
            }
        }
        self.sets.insert(end, Rc::clone(&voters));
        Some(NewBatch {
            end,
            control,
            voters,
        })
    }
}
