//! Which records a decision may write.
//!
//! * A request that fails as a whole, or only validates, writes none. A deletion removes exactly
//!   the topics that it names and reports as deleted, then each of their settings, and no more.
//! * A record has the version of the finalized `metadata.version`, and its type exists there.
//! * With ELR, a new `min.insync.replicas` clears the ELRs that it concerns, in the same decision.
//!   The cluster then has such a value, and no single broker has one (KIP-966).

use std::collections::BTreeSet;

use kraftd_core::controller::{Reply, Request};
use kraftd_core::image::configs::{BROKER, TOPIC};
use kraftd_core::records::Record;
use kraftd_core::types::{ErrorCode, NodeId};

use super::model::{self, MIN_ISR};
use super::{Decision, Outcome, code_of};

pub(super) fn of_request(it: &mut Decision<'_>, request: &Request, outcome: Outcome<'_>) {
    let writes_nothing = match request {
        Request::CreateTopics(it) => it.validate_only,
        Request::CreatePartitions(it) => it.validate_only,
        Request::AlterConfigs(it) => it.validate_only,
        Request::IncrementalAlterConfigs(it) => it.validate_only,
        Request::AlterClientQuotas(it) => it.body.validate_only,
        Request::UpdateFeatures(it) => it.validate_only,
        Request::ListPartitionReassignments(_) => true,
        // An error may be that of a later step.
        Request::BrokerRegistration(_) if !it.is_whole() => return,
        _ => false,
    };
    invariant!(
        it.records.is_empty() || !(writes_nothing || code_of(outcome) != 0),
        "{request:?} with {outcome:?} writes {:?}",
        it.records
    );
    if let (Request::DeleteTopics(request), Some(Ok(Reply::DeleteTopics(reply)))) =
        (request, outcome)
    {
        let deleted = Vec::from_iter(reply.responses.iter().filter(|it| it.error_code == 0));
        let is_named = |id, name| {
            let mut named = request.topics.iter();
            named.any(|it| match &it.name {
                None => it.topic_id == id,
                own => it.topic_id.is_nil() && own == name,
            })
        };
        invariant!(
            it.before.topic_count() == it.after.topic_count() + deleted.len()
                && deleted.iter().all(|it| is_named(it.topic_id, &it.name)),
            "{request:?} gets {reply:?}, and writes {:?}",
            it.records
        );
        removes_settings_last(it, deleted.len());
    }
    if let Request::UnregisterController(request) = request {
        let is_known = it
            .before
            .controllers()
            .contains_key(&NodeId(request.controller_id));
        let code = ErrorCode::of(code_of(outcome));
        invariant!(is_known || code != ErrorCode::None, "{request:?} succeeds");
    }
}

fn removes_settings_last(decision: &mut Decision<'_>, topics: usize) {
    let mut due = BTreeSet::new();
    for (name, settings) in decision.before.configs_of(TOPIC) {
        if decision.after.topic_by_name(name).is_none() {
            due.extend(settings.iter().map(|(key, _)| (name, key)));
        }
    }
    let records = decision
        .records()
        .filter(|record| !matches!(record, Record::NoOp(_)));
    for record in records.skip(topics) {
        let is_due = matches!(record, Record::Config(set)
            if set.value.is_none() && due.remove(&(&*set.resource_name, &*set.name)));
        invariant!(is_due, "{record:?} follows the removals of {topics} topics");
        decision.count("setting of a deleted topic removed");
    }
    invariant!(due.is_empty(), "a deletion leaves {due:?} to the brokers");
}

/// The levels of `metadata.version` at which the versions of a record begin.
fn levels(record: &Record) -> &'static [i16] {
    match record {
        Record::RegisterBroker(_) => &[0, 0, 8, 17, 30],
        Record::Partition(_) | Record::PartitionChange(_) => &[0, 17, 23],
        Record::UserScramCredential(_) | Record::RemoveUserScramCredential(_) => &[11],
        Record::DelegationToken(_) | Record::RemoveDelegationToken(_) => &[14],
        Record::RegisterController(_) => &[15],
        Record::ClearElr(_) => &[23],
        Record::UnregisterController(_) => &[33],
        Record::BrokerRegistrationChange(it) if it.cordoned_log_dirs.is_some() => &[0, 0, 0, 30],
        _ => &[],
    }
}

pub(super) fn holds(it: &mut Decision<'_>) {
    let (level, mut is_about_min_isr) = (model::level(it.before), false);
    for written in it.records {
        let levels = levels(&written.record);
        let version = levels.iter().rposition(|first| *first <= level);
        invariant!(
            levels.is_empty() || version == Some(written.version as usize),
            "{written:?} at level {level}"
        );
        match &written.record {
            // A deleted topic has no ELR, and Java fails on a ClearElrRecord for it.
            Record::Config(config)
                if (config.resource_type, &*config.name, &config.value)
                    == (TOPIC, MIN_ISR, &None)
                    && it.after.topic_by_name(&config.resource_name).is_none() =>
            {
                it.count("excused ClearElrRecord of a deleted topic")
            }
            Record::Config(config) if config.name == MIN_ISR && model::has_elr(it.before) => {
                let is_topic = config.resource_type == TOPIC;
                let name = if is_topic { &config.resource_name } else { "" };
                let clears =
                    |it: &Record| matches!(it, Record::ClearElr(it) if it.topic_name == name);
                invariant!(it.records().any(clears), "{config:?} clears no ELR");
                is_about_min_isr = true;
            }
            Record::FeatureLevel(_) => is_about_min_isr = true,
            Record::ClearElr(record) => invariant!(is_about_min_isr, "{record:?} has no cause"),
            _ => {}
        }
    }
    if is_about_min_isr && model::has_elr(it.after) {
        let brokers = it.after.configs_of(BROKER);
        let names = Vec::from_iter(
            brokers
                .filter(|it| it.1.get(MIN_ISR).is_some())
                .map(|it| it.0),
        );
        invariant!(
            names == [""],
            "with ELR, the brokers {names:?} have {MIN_ISR}"
        );
    }
}
