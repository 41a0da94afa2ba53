//! One step of the undo script: the commands and notes for one change.

use kraftd_diagnosis::remedies::inheritance::ConfigEdit;
use kraftd_diagnosis::remedies::{Action, Bootstrap, MayLose, Remedy};

use crate::inspection::history::change::Change;
use crate::inspection::history::feed::Event;

/// How to take one change back.
#[derive(Clone, Debug)]
pub struct Step<'e> {
    pub event: &'e Event,
    /// The actions that undo the change. It has none if it cannot or need not be undone.
    pub remedies: Vec<Remedy>,
    /// What the commands do not restore, in sentences of one line.
    pub notes: Vec<String>,
    /// The step does not undo the change. It only ends a short retention, until the operator has
    /// decided about a later step that does.
    pub is_interim: bool,
    /// The commands can change who has access, end the audit, or lower the durability of messages.
    pub(super) needs_consent: bool,
    pub(super) at: Bootstrap<'static>,
}

/// One command of a step.
#[derive(Clone, Debug)]
pub struct Command {
    /// The text for a POSIX shell with the variable `BOOTSTRAP`.
    pub line: String,
    /// The command can do harm, so a script has it as a comment.
    pub needs_consent: bool,
    pub(super) action: Action,
}

impl Step<'_> {
    /// Turns the commands into comments. `harm` is a sentence that says why.
    pub(super) fn require_consent(&mut self, harm: &str) {
        const HOW: &str = " To accept that, uncomment the command below.";

        // If a step has several risks, only the last note says how to accept them.
        if std::mem::replace(&mut self.needs_consent, true)
            && let Some(earlier) = self.notes.iter_mut().find(|note| note.ends_with(HOW))
        {
            earlier.truncate(earlier.len() - HOW.len());
        }
        self.notes.push(format!("{harm}{HOW}"));
    }

    /// The change of a config that the step takes back with a command.
    pub(super) fn config_edit(&self) -> Option<ConfigEdit<'_>> {
        let (Change::Config(change), [_]) = (&self.event.change, &self.remedies[..]) else {
            return None;
        };
        Some(ConfigEdit {
            resource: &change.resource,
            key: &change.key,
            value: change.values.before.as_deref(),
        })
    }

    pub(super) fn listed_commands(&self) -> impl Iterator<Item = Command> {
        self.remedies.iter().flat_map(|remedy| {
            let lines = remedy.commands(self.at).into_iter().flatten();
            lines.map(|line| Command {
                line: line.to_string(),
                needs_consent: self.needs_consent || remedy.may_lose != MayLose::Nothing,
                action: remedy.action.clone(),
            })
        })
    }

    /// The step's commands as lines of a script. One that can do harm is a comment.
    pub fn commands(&self) -> Vec<String> {
        let in_script = |command: Command| {
            if command.needs_consent {
                format!("# {}", command.line).replace('\n', "\n# ")
            } else {
                command.line
            }
        };
        self.listed_commands().map(in_script).collect()
    }
}
