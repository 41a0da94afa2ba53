//! Builds the *notes* through which the active controller tells `kraftd status` what it knows about
//! the brokers beyond the metadata.

use super::events::Protections;
use super::log_comparison::comparator::LogComparator;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::configs::own;
use crate::controller::{Context, View};
use crate::image::Broker;
use crate::keys::{
    COMPARE_MS, CRASH_DETECTION, DISK_WARN, PRODUCERS_WARN, PROTECTIONS, SHUTDOWN_GUARD,
    TRUSTED_DISKS,
};
use crate::types::{BrokerNote, NodeId, Note, NoteKind, quote};

/// The limit on the notes of one kind in a node's status report, for kinds that can have a text.
const TEXT_NOTES_MAX: usize = 40;
/// The limit on the notes of one kind in a node's status report, for kinds with only a broker id.
const ID_NOTES_MAX: usize = 1_500;
const NOTE_CHARS_MAX: usize = 1_000;
/// How long `kraftd status` shows that a replica on a replaced disk is kept offline, after we have
/// refused its directory assignment. The broker repeats its AssignReplicasToDirs request within
/// this time.
const REPLACED_DISK_NOTE_MS: u64 = 15_000;

impl Protections {
    /// Remembers the principal that sent a heartbeat of `broker`, if it is allowed only through
    /// `allow.everyone.if.no.acl.found`. The first ACL on the cluster could lock it out.
    pub(in crate::controller) fn on_heartbeat_principal(
        &mut self,
        view: &View<'_>,
        broker: NodeId,
        context: &Context,
    ) {
        let Some(authorizer) = &view.settings.authorizer else {
            return;
        };
        if !authorizer.allow_everyone_if_no_acl_found {
            return;
        }

        let principals = &mut self.non_super_principals;
        principals.retain(|id, _| *id != broker && view.image.broker(*id).is_some());
        if !authorizer.is_super_user(&context.principal) && principals.len() < TEXT_NOTES_MAX {
            principals.insert(broker, quote(&context.principal.to_string()));
        }
    }

    /// The findings of all protections about brokers, and the protections' static configs, for this
    /// controller's status report.
    #[must_use]
    pub fn notes(&self, view: &View<'_>, sessions: &Sessions) -> Vec<BrokerNote> {
        let without_text = |kind| move |broker: NodeId| BrokerNote::plain(broker, kind, "");
        let mut notes = Vec::new();

        let delayed = self.shutdown_guard.delayed_brokers(view.image);
        notes.extend(notes_with_text(NoteKind::Delayed, delayed));

        notes.extend(static_config_notes(view));

        let duplicated = self
            .second_processes
            .brokers_with_second_process(view, sessions);
        notes.extend(notes_with_text(NoteKind::SecondProcess, duplicated));

        let unreachable = self.crash_detector.prober.unreachable_brokers(view);
        notes.extend(notes_with_text(NoteKind::Unwatched, unreachable));

        let held = self
            .directory_assignments
            .last_kept_offline_at
            .iter()
            .filter(|(_, held_at)| view.now.instant.since(**held_at) < REPLACED_DISK_NOTE_MS)
            .map(|(id, _)| *id);
        notes.extend(held.take(ID_NOTES_MAX).map(without_text(NoteKind::NewDisk)));

        let brokers_without_metadata = view.held_nodes.iter().copied();
        notes.extend(
            brokers_without_metadata
                .filter(|id| view.image.broker(*id).is_some())
                .map(without_text(NoteKind::Held)),
        );

        let crashed = self.crash_detector.fenced_brokers();
        notes.extend(
            crashed
                .take(TEXT_NOTES_MAX)
                .map(without_text(NoteKind::Crashed)),
        );

        let absent = absent_brokers(view, sessions);
        notes.extend(
            absent
                .take(ID_NOTES_MAX)
                .map(without_text(NoteKind::Absent)),
        );

        // Sort the sick brokers by severity, so that the limit on notes drops the least serious
        // ones.
        let mut diagnoses = Vec::from_iter(self.sick_brokers.diagnoses());
        diagnoses.sort_by_key(|sick_broker| sick_broker.sick_reason);
        notes.extend(
            diagnoses
                .iter()
                .take(TEXT_NOTES_MAX)
                .map(|sick_broker| sick_broker.note()),
        );

        let comparator = LogComparator::new(view, &self.directory_assignments);
        for mut noted in self.comparisons.notes(&comparator) {
            if let Note::Plain(_, text) | Note::Comparison { numbers: text, .. } = &mut noted.note {
                *text = truncate(text, NOTE_CHARS_MAX / 2);
            }
            notes.push(noted);
        }

        let principals = self.non_super_principals.clone().into_iter();
        notes.extend(notes_with_text(NoteKind::NoSuperUser, principals));
        notes
    }
}

/// A note of this `kind` for each of the first [`TEXT_NOTES_MAX`] brokers in `texts`.
fn notes_with_text(
    kind: NoteKind,
    texts: impl Iterator<Item = (NodeId, String)>,
) -> impl Iterator<Item = BrokerNote> {
    let texts = texts.take(TEXT_NOTES_MAX);
    texts.map(move |(broker, text)| BrokerNote::plain(broker, kind, text))
}

/// One note for each `kraftd.*` config of the protections that is set in the static config.
fn static_config_notes(view: &View<'_>) -> impl Iterator<Item = BrokerNote> {
    own::LEADER_ENFORCED_CONFIGS
        .into_iter()
        .chain([COMPARE_MS, DISK_WARN, PRODUCERS_WARN])
        .chain([PROTECTIONS, CRASH_DETECTION, TRUSTED_DISKS, SHUTDOWN_GUARD])
        .filter_map(|key| {
            let value = view.settings.static_configs.get(key)?.trim();
            Some(BrokerNote::setting(key, &truncate(value, NOTE_CHARS_MAX)))
        })
}

/// The brokers that are active in the committed metadata, which is what clients read, but that have
/// no recent heartbeat, or that an uncommitted record has already made inactive.
fn absent_brokers(view: &View<'_>, sessions: &Sessions) -> impl Iterator<Item = NodeId> {
    view.committed
        .brokers()
        .values()
        .filter(|broker| broker.is_active())
        .filter(|broker| {
            let is_still_active = view.image.broker(broker.id).is_some_and(Broker::is_active);
            !is_still_active || !sessions.has_recent_heartbeat(view, broker)
        })
        .map(|broker| broker.id)
}

fn truncate(text: &str, chars_max: usize) -> String {
    text.chars().take(chars_max).collect()
}
