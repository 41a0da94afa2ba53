//! Runs other programs, and copies the tree for them.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

pub(crate) type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// A variable of `make`, which is empty if it is not set.
pub(crate) fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}

/// The words of a variable. Commas separate them too, because they need no quotes.
pub(crate) fn words_of(text: &str) -> Vec<&str> {
    let words = text.split([' ', ',']);
    words.filter(|word| !word.is_empty()).collect()
}

/// A program and its first arguments, separated by spaces.
pub(crate) fn command(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);
    command
}

/// Returns the standard output of a command that must end with one of these exit codes.
pub(crate) fn output(command: &mut Command, codes: &[i32]) -> Outcome<String> {
    let ended = command.stderr(Stdio::inherit()).output()?;
    match ended.status.code() {
        Some(code) if codes.contains(&code) => Ok(String::from_utf8(ended.stdout)?),
        _ => Err(format!("{command:?} has failed: {}", ended.status).into()),
    }
}

/// The programs that Cargo has built, from the output of its `--message-format=json`.
pub(crate) fn executables(messages: &str) -> impl Iterator<Item = &str> {
    let rests = messages.split(r#""executable":""#).skip(1);
    rests.filter_map(|rest| rest.split('"').next())
}

pub(crate) fn empty_dir(dir: &Path) -> Outcome {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    Ok(fs::create_dir_all(dir)?)
}

/// Makes `to` a copy of the sources and fixtures, without what builds and runs have left.
pub(crate) fn copy_tree(from: &Path, to: &Path) -> Outcome {
    empty_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if ["target", "jars", ".git", "./data"]
            .iter()
            .any(|end| path.ends_with(end))
        {
            continue;
        }
        if path.is_dir() {
            copy_tree(&path, &copy)?;
        } else {
            fs::copy(&path, &copy)?;
        }
    }
    Ok(())
}
