//! The wire format of a note in a node's local status: a kind, and one string with its fields.
//!
//! | kind | string |
//! |---|---|
//! | `Setting` | `KEY=VALUE` |
//! | `Comparing`, `ComparedOnHold` | `TOPIC-PARTITION: TEXT` |
//! | `Sick` | `ILLNESS`, then ` NODE_ID` for each peer |
//! | all others | `TEXT` |
//!
//! Older releases send and parse the same strings, so the format must not change. It does not
//! depend on how a note is displayed. `TEXT` is passed on as it is, and may be reworded.

use kraftd_core::types::{NodeId, Note, NoteKind, PartitionId, SickReason};

pub(super) fn encode(note: &Note) -> String {
    match note {
        Note::Plain(_, text) => text.clone(),
        Note::Setting { key, value } => format!("{key}={value}"),
        Note::Comparison {
            topic,
            index,
            numbers,
            ..
        } => format!("{topic}-{}: {numbers}", index.0),
        Note::Sick { sick_reason, peers } => {
            let mut words = vec![sick_reason.name().to_owned()];
            words.extend(peers.iter().map(|peer| peer.0.to_string()));
            words.join(" ")
        }
    }
}

/// Decodes a note. Returns `None` if the text lacks the data of its kind. An illness of a later
/// release is decoded as unknown.
pub(super) fn decode(kind: NoteKind, text: String) -> Option<Note> {
    Some(match kind {
        NoteKind::Setting => {
            let (key, value) = text.split_once('=')?;
            Note::Setting {
                key: key.to_owned(),
                value: value.to_owned(),
            }
        }
        NoteKind::Comparing | NoteKind::ComparedOnHold => {
            let (partition, numbers) = text.split_once(": ")?;
            let (topic, index) = partition.rsplit_once('-')?;
            Note::Comparison {
                is_on_hold: kind == NoteKind::ComparedOnHold,
                topic: topic.to_owned(),
                index: PartitionId(index.parse().ok()?),
                numbers: numbers.to_owned(),
            }
        }
        NoteKind::Sick => {
            let mut words = text.split(' ');
            let name = words.next()?;
            let known = SickReason::ALL
                .into_iter()
                .find(|known| known.name() == name);
            let sick_reason = known.unwrap_or(SickReason::Unknown);

            let peers = Vec::from_iter(words.map_while(|word| word.parse().ok().map(NodeId)));
            Note::Sick { sick_reason, peers }
        }
        _ => Note::Plain(kind, text),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_older_releases_keep_their_data() {
        let (key, value) = ("a.b".into(), "c=d".into());
        let (sick_reason, peers) = (SickReason::Hung, vec![NodeId(2), NodeId(3)]);
        let comparison = Note::Comparison {
            is_on_hold: true,
            topic: "t-1".into(),
            index: PartitionId(7),
            numbers: "x: y".into(),
        };
        for (kind, text, note) in [
            (NoteKind::Setting, "a.b=c=d", Note::Setting { key, value }),
            (NoteKind::ComparedOnHold, "t-1-7: x: y", comparison),
            (
                NoteKind::Sick,
                "hung 2 3",
                Note::Sick { sick_reason, peers },
            ),
        ] {
            assert_eq!(encode(&note), text);
            assert_eq!(decode(kind, text.into()), Some(note));
        }
        assert_eq!(decode(NoteKind::Comparing, "t: x".into()), None);
    }
}
