//! Quoting of untrusted text for commands that a user pastes into a POSIX shell.

use std::fmt::{self, Write as _};

use super::ids::{ReplicaKey, base64url};
use super::one_line::OneLine;

/// A command whose arguments the shell passes unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct CommandLine(String);

impl CommandLine {
    /// Begins a command. `start` is the program, and perhaps its subcommand.
    pub fn new(start: &'static str) -> Self {
        Self(start.to_owned())
    }

    /// Appends each text as one [`word`].
    pub fn args(mut self, texts: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        for text in texts {
            self.0 = format!("{} {}", self.0, word(text.as_ref()));
        }
        self
    }

    /// Appends an option with its value.
    pub fn option(self, name: &str, value: impl ToString) -> Self {
        self.args([name, &value.to_string()])
    }

    /// Appends the option if it has a value.
    pub fn option_if(self, name: &str, value: Option<&str>) -> Self {
        self.args(value.into_iter().flat_map(|value| [name, value]))
    }

    /// Appends an option whose value is a variable of the shell.
    pub fn variable(self, option: &'static str, name: &'static str) -> Self {
        Self(format!("{self} {option} \"${name}\""))
    }

    /// Like [`Self::variable`], but the shell leaves the option out if the variable is empty.
    pub fn variable_if_set(self, option: &'static str, name: &'static str) -> Self {
        Self(format!("{self} ${{{name}:+{option}=\"${name}\"}}"))
    }

    /// Gives the command these lines on its standard input.
    pub fn reading(self, lines: &[String]) -> Self {
        let words = Vec::from_iter(lines.iter().map(|line| word(line)));
        Self(format!("printf '%s\\n' {} | {self}", words.join(" ")))
    }

    /// Redirects the command's output into `file`.
    pub fn into_file(self, file: &'static str) -> Self {
        Self(format!("{self} > {file}"))
    }

    /// The command that writes `text` to a file.
    pub fn write_file(file: &str, text: &str) -> Self {
        Self(format!("printf %s {} > {}", word(text), word(file)))
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The commands that replace the voter `old` by the node with its id and another directory id.
/// `leader` is `HOST:PORT`, and `login` the file of a client.
pub fn replace_voter_commands(
    leader: &str,
    login: Option<&str>,
    old: ReplicaKey,
) -> [CommandLine; 2] {
    let tool = CommandLine::new("kafka-metadata-quorum.sh");
    let tool = tool.option("--bootstrap-controller", leader);
    let id = old.id;
    let directory = base64url(old.directory);

    let remove = tool.clone().option_if("--command-config", login);
    let remove = remove.args(["remove-controller"]);
    let add = tool.option(
        "--command-config",
        format!("SERVER_PROPERTIES_OF_NODE_{id}"),
    );
    [
        (remove.option("--controller-id", id))
            .args([format!("--controller-directory-id={directory}")]),
        add.args(["add-controller"]),
    ]
}

/// `text` as one word that the shell does not interpret. Control characters do not appear in it,
/// so it cannot forge a line; only line feeds at its very end do, which `$(...)` would drop. No
/// shell can pass a NUL.
#[must_use]
pub fn word(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.,:/=@+".contains(&byte);
    // zsh expands a word that starts with `=`.
    if !text.is_empty() && !text.starts_with('=') && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    if OneLine(text).to_string() == text {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }

    let start = text.trim_end_matches('\n');
    let mut format = String::new();
    for byte in start.bytes() {
        if byte.is_ascii_alphanumeric() {
            format.push(char::from(byte));
        } else {
            let _ = write!(format, "\\{byte:03o}");
        }
    }
    match &text[start.len()..] {
        "" => format!("\"$(printf '{format}')\""),
        end => format!("\"$(printf '{format}')\"'{end}'"),
    }
}

#[cfg(test)]
mod tests {
    use super::word;

    #[test]
    fn only_special_characters_are_quoted() {
        assert_eq!(word("retention.ms=1"), "retention.ms=1");
        assert_eq!(word(""), "''");
        assert_eq!(word("it's $HOME"), r"'it'\''s $HOME'");
        assert_eq!(word("a\n-1"), r#""$(printf 'a\012\0551')""#);
    }
}
