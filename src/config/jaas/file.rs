//! JAAS files (`SECTION { ENTRY ... };`), read as the JDK reads them.

use std::collections::BTreeMap;
use std::path::Path;

use percent_encoding::percent_decode_str;

use super::entry::{Entry, check_flag};
use super::tokens::{Token, Tokens};
use crate::config::jvm::Options;
use crate::config::properties;
use crate::types::quote;

/// The system property that names the file.
pub const PROPERTY: &str = "java.security.auth.login.config";
const SERVER: &str = "KafkaServer";
const CLIENT: &str = "KafkaClient";

/// The entries of each section.
type Sections = BTreeMap<String, Vec<Entry>>;

/// A JAAS file. As in Java, its errors count only where a login needs the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    path: String,
    sections: Result<Sections, String>,
    /// Whether this process uses the section of clients instead of those of servers.
    pub is_for_client: bool,
}

/// What a file has for one listener.
#[derive(Clone, Debug)]
pub struct Section {
    /// The file and the section, in the place of a key in findings.
    pub name: String,
    /// The entries, or why there are none. The reason contains no password.
    pub entries: Result<Vec<Entry>, String>,
}

impl File {
    /// Reads the file that `options` name.
    pub(crate) fn read(options: &Options) -> Option<Self> {
        // A second `=` tells Java to read no other file.
        let name = options.property(PROPERTY)?.trim_start_matches('=');
        let path = match name.strip_prefix("file:") {
            Some(url) => percent_decode_str(url).decode_utf8_lossy().into_owned(),
            None => name.to_owned(),
        };
        let text =
            properties::read_text(Path::new(&path)).map_err(|why| format!("cannot be read: {why}"));
        Some(Self {
            sections: text.and_then(|text| parse(&text, options)),
            path,
            is_for_client: false,
        })
    }

    /// As in Java: the listener's own section, or else the one for all listeners.
    pub(crate) fn section(&self, listener: &str) -> Section {
        let names = match self.is_for_client {
            true => vec![CLIENT.to_owned()],
            false => vec![
                format!("{}.{SERVER}", listener.to_lowercase()),
                SERVER.to_owned(),
            ],
        };
        let found = self
            .sections
            .as_ref()
            .map_err(Clone::clone)
            .and_then(|all| {
                let mut found = names.iter().filter_map(|name| all.get_key_value(name));
                let found = found.find(|(_, entries)| !entries.is_empty());
                found.ok_or_else(|| format!("has no section {} with an entry", names.join(" or ")))
            });
        let name = match &found {
            Ok((section, _)) => format!("{} in {}", quote(section), quote(&self.path)),
            Err(_) => format!("the JAAS file {}", quote(&self.path)),
        };
        let entries = found.map(|(_, entries)| entries.clone());
        Section { name, entries }
    }
}

fn parse(text: &str, options: &Options) -> Result<Sections, String> {
    let mut tokens = Tokens::new(text, true);
    let mut sections = Sections::new();
    while let Some(name) = tokens.next() {
        let entries = parse_section(&mut tokens, options);
        let entries = entries.map_err(|rule| format!("line {} {rule}", tokens.line()))?;
        if sections
            .insert(name.text().unwrap_or_default(), entries)
            .is_some()
        {
            let line = tokens.line();
            return Err(format!(
                "line {line} ends a second section of the same name"
            ));
        }
    }
    Ok(sections)
}

/// Reads what follows the name of a section.
fn parse_section(tokens: &mut Tokens, properties: &Options) -> Result<Vec<Entry>, String> {
    const OPTION: &str = "needs an option KEY=\"VALUE\", or the ';' after the last option; values, \
                          and names with signs, need double quotes";
    let word = |token| match token {
        Some(Token::Text(text)) => Some(text),
        _ => None,
    };
    let sign = |token, wanted, rule: &str| match token {
        Some(Token::Sign(sign)) if sign == wanted => Ok(()),
        _ => Err(rule.to_owned()),
    };
    let rule = "needs '{' after the name of a section; comments start with // or /*";
    sign(tokens.next(), '{', rule)?;
    let mut entries = Vec::new();
    loop {
        let module = match tokens.next() {
            Some(Token::Sign('}')) => break,
            other => word(other).ok_or("needs a login module, or the '}' of the section")?,
        };
        check_flag(word(tokens.next()))?;
        let mut options = BTreeMap::new();
        loop {
            let key = match tokens.next() {
                Some(Token::Sign(';')) => break,
                other => word(other).ok_or(OPTION)?,
            };
            sign(tokens.next(), '=', OPTION)?;
            let value = word(tokens.next()).ok_or(OPTION)?;
            let rule = "has a ${NAME} in a value, but no option -DNAME=VALUE defines it";
            let text = expand(&value, properties).filter(|it| !it.is_empty() || value.is_empty());
            options.insert(key, text.ok_or(rule)?);
        }
        entries.push(Entry { module, options });
    }
    sign(tokens.next(), ';', "needs ';' after the '}' of a section")?;
    Ok(entries)
}

/// Replaces each `${NAME}` by a system property, but not `${{NAME}}`. `None` if one is not set.
fn expand(mut rest: &str, properties: &Options) -> Option<String> {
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
