//! What a finding tells the operator to do.
//!
//! Several rules work on one finding in turn, and a later rule may know a better next step. It can
//! replace only that step, so the evidence, the warnings and the notes of earlier rules stay.

use std::fmt;

/// The advice of a finding. Each part consists of whole sentences. [`fmt::Display`] joins the parts
/// in the order of the fields.
#[derive(Clone, Debug, Default)]
pub struct Advice {
    /// A warning that the operator must read before anything else.
    precaution: Option<String>,
    /// What kraftd has observed, beyond the finding's text.
    evidence: Vec<String>,
    /// What to do next. The finding's remedies carry it out.
    step: Vec<String>,
    /// Whether the step itself prevents a loss of messages, so that no other step may replace it.
    is_step_protective: bool,
    /// What must not be done, or can lose data or the quorum, whatever the next step is.
    warnings: Vec<String>,
    /// Where to learn more, and what the commands leave out.
    notes: Vec<String>,
}

impl Advice {
    pub(crate) fn new(step: String) -> Self {
        Self {
            step: vec![step],
            ..Self::default()
        }
    }

    pub(crate) fn add_evidence(&mut self, sentences: impl Into<String>) {
        self.evidence.push(sentences.into());
    }

    pub(crate) fn add_warning(&mut self, sentences: impl Into<String>) {
        self.warnings.push(sentences.into());
    }

    pub(crate) fn set_precaution(&mut self, sentences: impl Into<String>) {
        self.precaution = Some(sentences.into());
    }

    pub(crate) fn add_note(&mut self, sentences: impl Into<String>) {
        self.notes.push(sentences.into());
    }

    /// Adds something to do before the present step, unless that step prevents a loss.
    pub(crate) fn precede_step(&mut self, sentences: impl Into<String>) {
        let position = usize::from(self.is_step_protective);
        self.step.insert(position, sentences.into());
    }

    /// Adds something to do after the present step, or as an alternative to it.
    pub(crate) fn extend_step(&mut self, sentences: impl Into<String>) {
        self.step.push(sentences.into());
    }

    /// Replaces the next step. Returns false, and changes nothing, if that step prevents a loss.
    pub(crate) fn replace_step(&mut self, step: impl Into<String>) -> bool {
        if !self.is_step_protective {
            self.step = vec![step.into()];
        }
        !self.is_step_protective
    }

    /// Replaces the next step with one that prevents a loss of messages, and that stays.
    pub(crate) fn insist_on_step(&mut self, step: String) {
        self.step = vec![step];
        self.is_step_protective = true;
    }

    /// The sentences that protect data or the quorum. They are shown even where the rest of the
    /// advice is left out.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        let warnings = self.precaution.iter().chain(&self.warnings);
        warnings.map(String::as_str)
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let join = |first: &[String], second: &[String]| {
            let parts = first.iter().chain(second).map(String::as_str);
            Vec::from_iter(parts.filter(|part| !part.is_empty())).join(" ")
        };
        let opening = join(self.precaution.as_slice(), &self.evidence);
        let mut text = join(&[opening], &self.step);
        let closing = join(&self.warnings, &self.notes);

        // A step that ends with a colon announces the commands, which then no longer follow it.
        if !closing.is_empty() && text.ends_with(':') {
            text.pop();
            text.push('.');
        }
        f.write_str(&join(&[text], &[closing]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_step_is_replaced() {
        let mut advice = Advice::new("Start it.".to_owned());
        advice.add_note("Note.");
        advice.add_warning("Warning.");
        advice.extend_step("Or drain it.");
        advice.add_evidence("Evidence.");
        advice.set_precaution("Precaution.");

        assert!(advice.replace_step("Wait."));
        let text = "Precaution. Evidence. Wait. Warning. Note.";
        assert_eq!(advice.to_string(), text);
    }

    #[test]
    fn protective_step_stays_first() {
        let mut advice = Advice::new("Start it.".to_owned());
        advice.insist_on_step("Stop it now.".to_owned());
        advice.precede_step("Restore the quorum.");

        assert!(!advice.replace_step("Wait."));
        assert_eq!(advice.to_string(), "Stop it now. Restore the quorum.");
    }
}
