//! JAAS files (`SECTION { ENTRY ... };`), read as the JDK reads them.

use std::collections::BTreeMap;
use std::path::Path;

use kraftd_core::types::quote;
use percent_encoding::percent_decode_str;

use super::entry::{Entry, check_flag};
use super::tokens::{Token, Tokens};
use crate::config::jvm::Options;
use crate::config::properties;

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
    is_readable: bool,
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
    /// Whether the text of the file could be read, even if it is invalid.
    pub is_readable: bool,
}

impl File {
    /// Reads the file that `options` name.
    pub(crate) fn read(options: &Options) -> Option<Self> {
        // A second `=` tells Java to read no other file.
        let name = options.property(PROPERTY)?.trim_start_matches('=');
        let path = locate(name, options);
        let text = path.clone().map_err(str::to_owned);
        let text = text.and_then(|path| {
            properties::read_text(Path::new(&path)).map_err(|why| why.to_string())
        });
        let text = text.map_err(|why| format!("cannot be read: {why}"));
        Some(Self {
            is_readable: text.is_ok(),
            sections: text.and_then(|text| parse_file(&text, options)),
            path: path.unwrap_or_else(|_| name.to_owned()),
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
        Section {
            name,
            entries,
            is_readable: self.is_readable,
        }
    }
}

/// The path of a file whose name may be a URL and may contain system properties.
fn locate(name: &str, options: &Options) -> Result<String, &'static str> {
    let name = expand(name, options);
    let name = name.ok_or("its path has a ${NAME}, but no option -DNAME=VALUE defines it")?;
    let url = name
        .split_once(':')
        .filter(|it| it.0.eq_ignore_ascii_case("file"));
    let Some((_, url)) = url else {
        return Ok(name);
    };
    let mut path = url.split_once('#').map_or(url, |it| it.0);
    if let Some(rest) = path.strip_prefix("//") {
        let (host, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if !["", "~", "localhost"].contains(&host.to_ascii_lowercase().as_str()) {
            return Err("it is on another host, and kraftd reads only local files");
        }
        path = rest;
    }
    Ok(percent_decode_str(path).decode_utf8_lossy().into_owned())
}

/// Reads the text of a file.
///
/// # Errors
/// The line and the rule that it breaks.
pub fn parse_file(text: &str, options: &Options) -> Result<Sections, String> {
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
            assert_eq!(locate(name, &options).unwrap(), "/etc/kafka/a b", "{name}");
        }
        assert_eq!(locate("file:a", &options).unwrap(), "a");
        assert_eq!(locate("/a%20#b", &options).unwrap(), "/a%20#b");
        for (name, rule) in [
            ("${other}/a", "no option"),
            ("file://etc/a", "another host"),
        ] {
            assert!(locate(name, &options).unwrap_err().contains(rule), "{name}");
        }
    }
}
