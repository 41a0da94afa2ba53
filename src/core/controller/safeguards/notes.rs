//! What the active controller reports of brokers, beyond the metadata.

use super::events::Safeguards;
use super::log_comparison::comparator::Comparator;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::configs::own;
use crate::controller::{Context, View};
use crate::image::Broker;
use crate::keys::{
    COMPARE_MS, CRASH_DETECTION, DISK_WARN, PRODUCERS_WARN, PROTECTIONS, SHUTDOWN_GUARD,
    TRUSTED_DISKS,
};
use crate::types::{BrokerNote, NodeId, Note, NoteKind, quote};

/// So many notes of one kind fit into a node's own view: with a sentence, and without.
const SENTENCES_MAX: usize = 40;
const IDS_MAX: usize = 1_500;
const CHARS_MAX: usize = 1_000;
/// A broker repeats a refused assignment within this time.
const RETRY_MS: u64 = 15_000;

impl Safeguards {
    /// Remembers the principal of a heartbeat, if the first ACL on the cluster could lock it out.
    pub(in crate::controller) fn note_principal(
        &mut self,
        view: &View<'_>,
        broker: NodeId,
        context: &Context,
    ) {
        let rules = view.settings.authorizer.as_ref();
        let Some(rules) = rules.filter(|rules| rules.allow_everyone_if_no_acl_found) else {
            return;
        };
        let users = &mut self.ordinary_users;
        users.retain(|id, _| *id != broker && view.image.broker(*id).is_some());
        if !rules.is_super(&context.principal) && users.len() < SENTENCES_MAX {
            users.insert(broker, quote(&context.principal.to_string()));
        }
    }

    #[must_use]
    pub fn notes(&self, view: &View<'_>, sessions: &Sessions) -> Vec<BrokerNote> {
        let note = |kind| {
            move |(broker, sentence): (NodeId, String)| BrokerNote::plain(broker, kind, sentence)
        };
        let holds = self.guard.holds(view.image).take(SENTENCES_MAX);
        // Readers have the committed image, which may lack the newest fencing.
        let active = view
            .committed
            .brokers()
            .values()
            .filter(|it| it.is_active());
        let absent = active.filter(|it| {
            !view.image.broker(it.id).is_some_and(Broker::is_active)
                || !sessions.is_present(view, it)
        });
        let absent = absent.take(IDS_MAX).map(|it| (it.id, String::new()));
        let unreachable = self.crashes.ports.unreachable(view).take(SENTENCES_MAX);
        let disks = self
            .new_disks
            .refusals
            .iter()
            .filter(|it| view.now.instant.since(*it.1) < RETRY_MS);
        let disks = disks.take(IDS_MAX).map(|it| (*it.0, String::new()));
        let crashed = self
            .crashes
            .fenced()
            .take(SENTENCES_MAX)
            .map(|id| (id, String::new()));
        let settings = own::RULES
            .into_iter()
            .chain([COMPARE_MS, DISK_WARN, PRODUCERS_WARN])
            .chain([PROTECTIONS, CRASH_DETECTION, TRUSTED_DISKS, SHUTDOWN_GUARD])
            .filter_map(|key| {
                let value = view.settings.static_configs.get(key)?.trim();
                Some(BrokerNote::setting(key, &cut(value, CHARS_MAX)))
            });
        let comparator = Comparator::new(view, &self.new_disks);
        let comparisons = self.comparisons.notes(&comparator);
        let comparisons = comparisons.map(|mut noted| {
            if let Note::Plain(_, text) | Note::Comparison { numbers: text, .. } = &mut noted.note {
                *text = cut(text, CHARS_MAX / 2);
            }
            noted
        });
        let mut sick = Vec::from_iter(self.sickness.diagnoses());
        sick.sort_by_key(|it| it.illness);
        let users = self.ordinary_users.clone().into_iter();
        let claimed = self
            .second_processes
            .confirmed(view, sessions)
            .take(SENTENCES_MAX);
        (holds.map(note(NoteKind::Delayed)))
            .chain(settings)
            .chain(claimed.map(note(NoteKind::SecondProcess)))
            .chain(unreachable.map(note(NoteKind::Unwatched)))
            .chain(disks.map(note(NoteKind::NewDisk)))
            .chain(crashed.map(note(NoteKind::Crashed)))
            .chain(absent.map(note(NoteKind::Absent)))
            .chain(sick.iter().take(SENTENCES_MAX).map(|it| it.note()))
            .chain(comparisons)
            .chain(users.map(note(NoteKind::NoSuperUser)))
            .collect()
    }
}

fn cut(text: &str, chars: usize) -> String {
    text.chars().take(chars).collect()
}
