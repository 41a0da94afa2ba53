//! The messages of a start about the damage that `--accept-lost-log` accepts.
//!
//! The option accepts all repairable damage at once. So the error of a refused start lists all of
//! that damage, and so do the warnings of a start that repairs it.

use kraftd_core::types::format::count;

use super::finding::{Finding, Severity};
use super::{RecoveryPlan, RepairOptions};

/// The most findings that a message names. A bad disk can damage thousands of batches, and a
/// refusal is a single log line.
const NAMED_FINDINGS_MAX: usize = 20;

const LOSS_WARNING: &str = "the damaged records and all later ones are lost, unless an intact \
    snapshot contains them";

impl RecoveryPlan {
    /// The error message of a refused start, for the case that the advice of `refusing_finding`
    /// offers `--accept-lost-log`. It lists all damage, and says what that option would lose.
    pub(super) fn refusal_offering_accept_lost_log(
        &self,
        refusing_finding: &Finding,
        options: RepairOptions,
    ) -> String {
        let mut sentences = self.describe_damage();
        sentences.push(refusing_finding.advice.clone());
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

    /// Returns one sentence for each serious finding, up to [`NAMED_FINDINGS_MAX`], and a last
    /// sentence that counts the rest. A damaged snapshot alone does not prevent a start, but it is
    /// listed too, because it increases what a repair loses.
    fn describe_damage(&self) -> Vec<String> {
        let is_serious =
            |finding: &&Finding| finding.refusal.is_some() || finding.severity > Severity::Torn;
        let mut serious_findings = Vec::from_iter(self.findings.iter().filter(is_serious));
        serious_findings.sort_by_key(|finding| finding.refusal.is_none());

        let listed_findings = serious_findings.iter().take(NAMED_FINDINGS_MAX);
        let mut sentences = Vec::from_iter(listed_findings.map(|finding| finding.what.clone()));
        if serious_findings.len() > NAMED_FINDINGS_MAX {
            let remaining_count_text =
                count(serious_findings.len() - NAMED_FINDINGS_MAX, "more problem");
            sentences.push(format!("The directory has {remaining_count_text}."));
        }
        sentences
    }
}
