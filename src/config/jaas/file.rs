//! JAAS files (`SECTION { ENTRY ... };`), read as the JDK reads them.

use std::collections::BTreeMap;
use std::path::Path;

use kraftd_core::types::quote;
use percent_encoding::percent_decode_str;

use super::entry::{Entry, EntryError, check_flag};
use super::tokens::{Token, Tokens};
use crate::jvm::Options;
use crate::properties::{self, ReadError};

/// The system property that names the file.
pub const PROPERTY: &str = "java.security.auth.login.config";
const SERVER_SECTION: &str = "KafkaServer";
const CLIENT_SECTION: &str = "KafkaClient";

/// The entries of each section.
type Sections = BTreeMap<String, Vec<Entry>>;

/// Why a JAAS file has no entries for a listener. The message follows the name of the file, and
/// has no part of its text, which may be a password.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot be read: {0}")]
    Path(PathError),
    #[error("cannot be read: {0}")]
    Read(ReadError),
    #[error("line {line} {cause}")]
    Syntax { line: usize, cause: SectionError },
    #[error("has no section {} with an entry", .names.join(" or "))]
    MissingSection { names: Vec<String> },
}

/// Why the value of [`PROPERTY`] names no local file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    #[error("its path has a ${{NAME}}, but no option -DNAME=VALUE defines it")]
    UndefinedProperty,
    #[error("it is on another host, and kraftd reads only local files")]
    RemoteHost,
}

/// The rule that a line of a section breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SectionError {
    #[error("needs '{{' after the name of a section; comments start with // or /*")]
    MissingBrace,
    #[error("needs a login module, or the '}}' of the section")]
    MissingModule,
    #[error(transparent)]
    Entry(#[from] EntryError),
    #[error(
        "needs an option KEY=\"VALUE\", or the ';' after the last option; values, and names with \
         special characters, need double quotes"
    )]
    InvalidOption,
    #[error("has a ${{NAME}} in a value, but no option -DNAME=VALUE defines it")]
    UndefinedProperty,
    #[error("needs ';' after the '}}' of a section")]
    Unterminated,
    #[error("ends a section whose name is already used")]
    Duplicate,
}

/// A JAAS file. As in Java, its errors count only where authentication needs the file.
#[derive(Clone, Debug)]
pub struct File {
    path: String,
    sections: Result<Sections, FileError>,
    is_readable: bool,
    /// Whether this process uses the section of clients instead of those of servers.
    pub is_for_client: bool,
}

/// Files without entries are equal whatever their errors, because `io::Error` has no equality.
impl PartialEq for File {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
            && self.is_for_client == other.is_for_client
            && self.sections.as_ref().ok() == other.sections.as_ref().ok()
    }
}

/// The section of a JAAS file that applies to one listener.
#[derive(Clone, Debug)]
pub struct Section {
    /// The names of the section and the file, which findings show in place of a config's name.
    pub name: String,
    /// The entries, or why there are none.
    pub entries: Result<Vec<Entry>, FileError>,
    /// Whether the text of the file could be read, even if it is invalid.
    pub is_readable: bool,
}

impl File {
    /// Reads the file that `options` name.
    pub fn read(options: &Options) -> Option<Self> {
        // In `-DPROPERTY==FILE`, the second `=` tells Java to read no other JAAS file.
        let name = options.property(PROPERTY)?.trim_start_matches('=');
        let path = resolve_path(name, options);
        let text = match &path {
            Ok(path) => properties::read_text(Path::new(path)).map_err(FileError::Read),
            Err(error) => Err(FileError::Path(*error)),
        };
        Some(Self {
            is_readable: text.is_ok(),
            sections: text.and_then(|text| parse_file(&text, options)),
            path: path.unwrap_or_else(|_| name.to_owned()),
            is_for_client: false,
        })
    }

    /// The section that applies to `listener`. As in Java, it is `LISTENER.KafkaServer`, or else
    /// `KafkaServer`. A client uses `KafkaClient`.
    pub fn section(&self, listener: &str) -> Section {
        let names = if self.is_for_client {
            vec![CLIENT_SECTION.to_owned()]
        } else {
            let of_listener = format!("{}.{SERVER_SECTION}", listener.to_lowercase());
            vec![of_listener, SERVER_SECTION.to_owned()]
        };
        let found = match &self.sections {
            Ok(sections) => names
                .iter()
                .filter_map(|name| sections.get_key_value(name))
                .find(|(_, entries)| !entries.is_empty())
                .ok_or(FileError::MissingSection { names }),
            Err(error) => Err(error.clone()),
        };

        let name = match &found {
            Ok((section, _)) => format!("{} in {}", quote(section), quote(&self.path)),
            Err(_) => format!("the JAAS file {}", quote(&self.path)),
        };
        let entries = found.map(|(_, entries)| entries.clone());
        Section {
            name,
            entries,
            is_readable: self.is_readable,
        }
    }
}

/// The path of a file whose name may be a URL and may contain system properties.
fn resolve_path(name: &str, options: &Options) -> Result<String, PathError> {
    let name = expand_properties(name, options).ok_or(PathError::UndefinedProperty)?;
    let url = name
        .split_once(':')
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("file"));
    let Some((_, url)) = url else {
        return Ok(name);
    };

    let mut path = url.split_once('#').map_or(url, |(path, _fragment)| path);
    if let Some(rest) = path.strip_prefix("//") {
        let (host, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if !["", "~", "localhost"].contains(&host.to_ascii_lowercase().as_str()) {
            return Err(PathError::RemoteHost);
        }
        path = rest;
    }
    Ok(percent_decode_str(path).decode_utf8_lossy().into_owned())
}

/// Parses the text of a JAAS file into its sections.
///
/// # Errors
/// The line and the rule that it breaks.
pub fn parse_file(text: &str, options: &Options) -> Result<Sections, FileError> {
    let mut tokens = Tokens::new(text, true);
    let mut sections = Sections::new();
    while let Some(name) = tokens.next() {
        let parsed = parse_section(&mut tokens, options);
        let at_line = |cause| FileError::Syntax {
            line: tokens.line(),
            cause,
        };

        let name = name.text().unwrap_or_default();
        if sections.insert(name, parsed.map_err(at_line)?).is_some() {
            return Err(at_line(SectionError::Duplicate));
        }
    }
    Ok(sections)
}

/// Reads what follows the name of a section.
fn parse_section(tokens: &mut Tokens, properties: &Options) -> Result<Vec<Entry>, SectionError> {
    let word = |token| match token {
        Some(Token::Text(text)) => Some(text),
        _ => None,
    };
    let expect_sign = |token, wanted, error: SectionError| match token {
        Some(Token::Sign(sign)) if sign == wanted => Ok(()),
        _ => Err(error),
    };

    expect_sign(tokens.next(), '{', SectionError::MissingBrace)?;
    let mut entries = Vec::new();
    loop {
        let module = match tokens.next() {
            Some(Token::Sign('}')) => break,
            other => word(other).ok_or(SectionError::MissingModule)?,
        };
        check_flag(word(tokens.next()))?;

        let mut options = BTreeMap::new();
        loop {
            let key = match tokens.next() {
                Some(Token::Sign(';')) => break,
                other => word(other).ok_or(SectionError::InvalidOption)?,
            };
            expect_sign(tokens.next(), '=', SectionError::InvalidOption)?;
            let written = word(tokens.next()).ok_or(SectionError::InvalidOption)?;
            // A value that expands to nothing counts as undefined.
            let value = expand_properties(&written, properties)
                .filter(|value| !value.is_empty() || written.is_empty())
                .ok_or(SectionError::UndefinedProperty)?;
            options.insert(key, value);
        }
        entries.push(Entry { module, options });
    }

    expect_sign(tokens.next(), ';', SectionError::Unterminated)?;
    Ok(entries)
}

/// Replaces each `${NAME}` by a system property, but not `${{NAME}}`. `None` if one is not set.
fn expand_properties(mut rest: &str, properties: &Options) -> Option<String> {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once("${") {
        let close = if after.starts_with('{') { "}}" } else { "}" };
        let Some((name, after)) = after.split_once(close) else {
            break;
        };
        text.push_str(before);
        match (close, name) {
            ("}}", _) => text.extend(["${", name, close]),
            (_, "/") => text.push('/'),
            _ => text.push_str(&properties.system_property(name)?),
        }
        rest = after;
    }
    Some(text + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_may_have_properties_and_be_a_url() {
        let options = Options::of("-Dbase=/etc/kafka -Durl=file:/etc/kafka");
        for name in [
            "/etc/kafka/a b",
            "${base}/a b",
            "${base}${/}a b",
            "${url}/a%20b",
            "file:${base}/a b",
            "file:///etc/kafka/a%20b",
            "FILE://LocalHost/etc/kafka/a%20b#part",
        ] {
            assert_eq!(
                resolve_path(name, &options).unwrap(),
                "/etc/kafka/a b",
                "{name}"
            );
        }
        assert_eq!(resolve_path("file:a", &options).unwrap(), "a");
        assert_eq!(resolve_path("/a%20#b", &options).unwrap(), "/a%20#b");
        for (name, error) in [
            ("${other}/a", PathError::UndefinedProperty),
            ("file://etc/a", PathError::RemoteHost),
        ] {
            assert_eq!(resolve_path(name, &options), Err(error), "{name}");
        }
    }
}
