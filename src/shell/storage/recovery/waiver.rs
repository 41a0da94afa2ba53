//! What a start says about the damage that `--accept-lost-log` waives.
//!
//! The option waives all repairable findings at once. So the refusal names all of them, and so does
//! the log of a start that repairs them.

use kraftd_core::types::format::count;

use super::finding::{Finding, Severity};
use super::{RecoveryPlan, RepairOptions};

/// The most findings that a message names. A bad disk can damage thousands of batches, and a
/// refusal is a single log line.
const NAMED_FINDINGS_MAX: usize = 20;

const LOSS_WARNING: &str = "the damaged records and all later ones are lost, unless an intact \
    snapshot contains them";

impl RecoveryPlan {
    /// The message with which a start refuses the directory, if the advice of the finding `first`
    /// offers `--accept-lost-log`.
    pub(super) fn refusal_with_option(&self, first: &Finding, options: RepairOptions) -> String {
        let mut sentences = self.describe_damage();
        sentences.push(first.advice.clone());
        sentences.push(format!("With that option, {LOSS_WARNING}."));

        // `--accept-lost-log` also applies to the recovery that follows the repair.
        if options.has_peers {
            sentences.push(
                "The node then also stops waiting for configured controllers that do not respond, \
                 which loses the metadata that only they have."
                    .to_owned(),
            );
        }
        sentences.join(" ")
    }

    /// The warnings that a start logs before a repair. The repair moves the damaged files away, so
    /// no later check finds this damage again.
    pub(super) fn warnings_before_repair(&self, options: RepairOptions) -> Vec<String> {
        let mut warnings = self.describe_damage();

        // Without other voters to replace the records, only `--accept-lost-log` can have allowed
        // this repair.
        if !self.has_peers(options) {
            warnings.push(format!("As requested, this node continues: {LOSS_WARNING}"));
        }
        warnings
    }

    /// A sentence for each serious finding up to the limit, and one that counts the rest. A damaged
    /// snapshot alone is no reason to refuse, but it increases the loss, so it counts too.
    fn describe_damage(&self) -> Vec<String> {
        let is_serious =
            |finding: &&Finding| finding.refusal.is_some() || finding.severity > Severity::Torn;
        let mut serious = Vec::from_iter(self.findings.iter().filter(is_serious));
        serious.sort_by_key(|finding| finding.refusal.is_none());

        let named = serious.iter().take(NAMED_FINDINGS_MAX);
        let mut sentences = Vec::from_iter(named.map(|finding| finding.what.clone()));
        if serious.len() > NAMED_FINDINGS_MAX {
            let rest = count(serious.len() - NAMED_FINDINGS_MAX, "more problem");
            sentences.push(format!("The directory has {rest}."));
        }
        sentences
    }
}
