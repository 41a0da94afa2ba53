//! Interim steps, which raise a retention that was shortened by mistake. If the command that undoes
//! such a change is commented out, the brokers keep deleting messages. So an active command first
//! sets a longer value, if one is known to have applied before.

use std::collections::BTreeMap;

use kraftd_core::image::{Image, configs};
use kraftd_diagnosis::remedies::inheritance::ReportedDefaults;
use kraftd_diagnosis::remedies::retention::UNLIMITED;
use kraftd_diagnosis::remedies::{Action, MayLose};

use super::step::Step;

const INTERIM_STEP_NOTE: &str = "This command raises the short limit at once, and deletes nothing. \
    The command that undoes the change is a comment below.";
const NO_LIMIT_NOTE: &str =
    "The value -1 sets no limit: watch the disks until you have replaced it.";

/// The longest retention defaults that the undo script restores on brokers, by topic config name.
type RestoredDefaults = BTreeMap<String, i64>;

/// Puts each interim step where its change would be undone, because Kafka validates a config
/// against others: the next step may restore a `local.retention.ms` above the short retention.
pub(super) fn insert_steps<'e>(
    now: &Image,
    defaults: &ReportedDefaults,
    steps: Vec<Step<'e>>,
) -> Vec<Step<'e>> {
    let restored_defaults = restored_defaults(now, defaults, &steps);

    let mut all = Vec::with_capacity(steps.len());
    for step in steps {
        all.extend(interim_step(now, defaults, &restored_defaults, &step));
        all.push(step);
    }
    all
}

fn restored_defaults(
    now: &Image,
    defaults: &ReportedDefaults,
    steps: &[Step<'_>],
) -> RestoredDefaults {
    let mut coming = RestoredDefaults::new();
    for edit in steps.iter().filter_map(Step::config_edit) {
        if edit.resource.kind == configs::BROKER
            && let Some(limit) = defaults.effect_of(now, edit).longest_limit()
        {
            let longest = coming.entry(edit.topic_key().to_owned()).or_default();
            *longest = limit.max(*longest);
        }
    }
    coming
}

fn interim_step<'e>(
    now: &Image,
    defaults: &ReportedDefaults,
    restored_defaults: &RestoredDefaults,
    step: &Step<'e>,
) -> Option<Step<'e>> {
    let edit = step.config_edit()?;
    if step.remedies[0].may_lose == MayLose::Nothing {
        return None;
    }

    // The same mistake may have shortened the brokers' default too, which the script restores.
    let will_inherit = edit.resource.kind == configs::TOPIC && edit.value.is_none();
    let restored_default = if will_inherit {
        restored_defaults.get(edit.topic_key()).copied()
    } else {
        None
    };
    let effect = defaults.effect_of(now, edit);
    let value = effect.safe_longer_limit(restored_default)?;

    let mut notes = vec![INTERIM_STEP_NOTE.to_owned()];
    if value == UNLIMITED {
        notes.push(NO_LIMIT_NOTE.to_owned());
    }
    let resource = edit.resource.clone();
    let action = Action::SetConfig(resource, edit.key.to_owned(), value.to_string());
    Some(Step {
        event: step.event,
        remedies: vec![action.into()],
        notes,
        is_interim: true,
        needs_consent: false,
        at: step.at,
    })
}
