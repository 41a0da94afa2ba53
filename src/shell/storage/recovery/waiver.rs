//! What a start says about the damage that `--accept-lost-log` waives.
//!
//! The option waives all repairable findings at once. So the refusal names all of them, and so does
//! the log of a start that repairs them.

use kraftd_core::types::format::count;

use super::finding::{Finding, Severity};
use super::{Plan, RepairOptions};

/// A bad disk can damage thousands of batches, and a refusal is a single log line.
const NAMED_MAX: usize = 20;

const LOSS: &str = "the damaged records and all later ones are lost, unless an intact snapshot \
    contains them";

impl Plan {
    /// The refusal for `first`, whose advice offers the option.
    pub(super) fn refusal_with_option(&self, first: &Finding, options: RepairOptions) -> String {
        let mut sentences = self.describe_damage();
        sentences.push(first.advice.clone());
        sentences.push(format!("With that option, {LOSS}."));

        // The same option also applies to the recovery that follows the repair.
        if options.has_peers {
            sentences.push(
                "The node then also stops waiting for configured controllers that do not respond, \
                 which loses the metadata that only they have."
                    .to_owned(),
            );
        }
        sentences.join(" ")
    }

    /// The repair sets files aside, so no later look at the directory finds these again.
    pub(super) fn warnings_before_repair(&self, options: RepairOptions) -> Vec<String> {
        let mut warnings = self.describe_damage();

        // Other voters would replace the records, so only the option allows this repair.
        if !self.has_peers(options) {
            warnings.push(format!("As requested, this node continues: {LOSS}"));
        }
        warnings
    }

    /// A sentence for each serious finding up to the limit, and one that counts the rest. A damaged
    /// snapshot alone is no reason to refuse, but it increases the loss, so it counts too.
    fn describe_damage(&self) -> Vec<String> {
        let is_serious =
            |found: &&Finding| found.refusal.is_some() || found.severity > Severity::Torn;
        let mut serious = Vec::from_iter(self.findings.iter().filter(is_serious));
        serious.sort_by_key(|found| found.refusal.is_none());

        let named = serious.iter().take(NAMED_MAX);
        let mut sentences = Vec::from_iter(named.map(|found| found.what.clone()));
        if serious.len() > NAMED_MAX {
            let rest = count(serious.len() - NAMED_MAX, "more problem");
            sentences.push(format!("The directory has {rest}."));
        }
        sentences
    }
}
