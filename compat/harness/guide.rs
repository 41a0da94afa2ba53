//! Finds the commands in the pages of the guide.

use std::fs;
use std::path::Path;

/// Runs the script in the shell's next argument, and ends it in time: the guide's commands can
/// wait for ever.
pub(crate) const LIMITED: &str = r#"exec timeout 240 sh -euc "$0""#;

/// A code block of the guide.
#[derive(Clone, Copy)]
pub(crate) struct Block {
    page: &'static str,
    heading: &'static str,
    /// Among the blocks of its language below the heading, from 0.
    position: usize,
}

pub(crate) const fn block(page: &'static str, heading: &'static str, position: usize) -> Block {
    Block {
        page,
        heading,
        position,
    }
}

impl Block {
    /// The commands of an `sh` block.
    pub(crate) fn text(self) -> String {
        self.code("sh")
    }

    /// The lines of a `properties` block.
    pub(crate) fn properties(self) -> String {
        self.code("properties")
    }

    fn code(self, language: &str) -> String {
        let guide = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/guide");
        let page = fs::read_to_string(guide.join(self.page)).expect("a page of the guide");
        let mut sections = page.split("\n## ");
        let section = sections.find(|section| section.lines().next() == Some(self.heading));
        let fence = format!("```{language}\n");
        let rest = section.and_then(|section| section.split(&fence).nth(self.position + 1));
        let text = rest.and_then(|rest| rest.split("```").next());
        let (heading, position) = (self.heading, self.position);
        let text = text.unwrap_or_else(|| panic!("\"{heading}\" has no block {position}"));
        text.to_owned()
    }
}
