//! Reads the YAML and JSON files of Java libraries: the JMX exporter and log4j.
//!
//! Every scalar stays text, since those libraries convert a value when they know its meaning. As
//! there, the last of two equal keys counts. The parser's own loader is not used, because it
//! recurses, and expands aliases without a limit.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::{ScanError, TScalarStyle};

/// The deepest nesting that is accepted. Real files have less than ten levels.
const DEPTH_MAX: usize = 64;
/// The limit on the estimated memory of a document with its aliases expanded.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
/// The estimated memory of one node, without its text and its children.
const NODE_OVERHEAD_BYTES: usize = 64;
/// The most text that is parsed again, in total, after lines were indented.
const REPARSED_BYTES_MAX: usize = 16 << 20;
/// The spaces that are put before a continuation line that lacks indentation. They are more than
/// any real file indents.
const CONTINUATION_SPACES: usize = 128;

/// A value in a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Node {
    #[default]
    Null,
    Text(String),
    List(Vec<Self>),
    Map(IndexMap<String, Self>),
}

/// Why a text is no usable document.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("line {}: {}", .0.marker().line(), .0.info())]
    Syntax(ScanError),
    /// The line of this number is invalid, and has a tab.
    #[error("line {0} has a tab, where YAML needs spaces")]
    Tab(usize),
    #[error("it has a NUL character, which YAML does not allow: save it as UTF-8")]
    Nul,
    #[error("it has more than {DEPTH_MAX} levels")]
    TooDeep,
    #[error("it expands to more than {} MiB", DOCUMENT_BYTES_MAX >> 20)]
    TooLarge,
}

impl Node {
    /// The value of a key of a map; [`Self::Null`] if there is none.
    #[must_use]
    pub fn get(&self, key: &str) -> &Self {
        match self {
            Self::Map(map) => map.get(key).unwrap_or(&Self::Null),
            _ => &Self::Null,
        }
    }

    /// The entries of a map.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &Self)> {
        let map = match self {
            Self::Map(map) => Some(map),
            _ => None,
        };
        let entries = map.into_iter().flatten();
        entries.map(|(key, value)| (key.as_str(), value))
    }

    /// The items of a list. A single value counts as a list of one.
    #[must_use]
    pub fn items(&self) -> &[Self] {
        match self {
            Self::Null => &[],
            Self::List(items) => items,
            single => std::slice::from_ref(single),
        }
    }

    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Whether this is true in YAML 1.1, which Java's parser reads.
    #[must_use]
    pub fn is_true(&self) -> bool {
        let text = self.text().unwrap_or_default().to_lowercase();
        matches!(text.as_str(), "true" | "yes" | "on")
    }

    /// The estimated memory, and the number of levels.
    fn bytes_and_depth(&self) -> (usize, usize) {
        let children = match self {
            Self::Null => return (NODE_OVERHEAD_BYTES, 0),
            Self::Text(text) => return (NODE_OVERHEAD_BYTES + text.len(), 0),
            Self::List(items) => Vec::from_iter(items.iter().map(|item| ("", item))),
            Self::Map(_) => Vec::from_iter(self.entries()),
        };

        let mut bytes = NODE_OVERHEAD_BYTES;
        let mut levels = 0;
        for (key, child) in children {
            let (child_bytes, child_levels) = child.bytes_and_depth();
            bytes += key.len() + child_bytes;
            levels = levels.max(child_levels);
        }
        (bytes, levels + 1)
    }
}

/// A list or map whose end is still to come.
struct OpenCollection {
    /// The nodes read so far. In a map, keys and values alternate.
    children: Vec<Node>,
    anchor: usize,
}

/// The parser's id for a node without an anchor.
const NO_ANCHOR: usize = 0;

/// Reads the first document of a text.
///
/// # Errors
/// The text is not YAML, or exceeds a limit.
pub fn parse(text: &str) -> Result<Node, Error> {
    // The parser takes a NUL for the end of the text, and would silently drop the rest.
    if text.contains('\0') {
        return Err(Error::Nul);
    }

    let mut text = text.to_owned();
    let mut reparsed_bytes = 0;
    loop {
        let result = parse_strictly(&text);

        // Java's parser lets a quoted text, a `[...]` or a `{...}` continue without indentation.
        // Spaces before such a line change no value.
        if let Err(Error::Syntax(error)) = &result
            && reparsed_bytes < REPARSED_BYTES_MAX
            && let Some(start) = unindented_continuation(&text, error)
        {
            text.insert_str(start, &" ".repeat(CONTINUATION_SPACES));
            reparsed_bytes += text.len();
        } else {
            return result;
        }
    }
}

/// The position in `text` of the line whose missing indentation has caused the error. The parser's
/// errors have no kinds, only messages.
fn unindented_continuation(text: &str, error: &ScanError) -> Option<usize> {
    let lines_before = match error.info() {
        "invalid indentation" | "invalid indentation in flow construct" => {
            error.marker().line().saturating_sub(1)
        }
        // This error names the line with the opening quote.
        "invalid indentation in quoted scalar" => error.marker().line(),
        _ => return None,
    };

    let mut start = 0;
    for (index, line) in text.split_inclusive('\n').enumerate() {
        let spaces = line.bytes().take_while(|byte| *byte == b' ').count();
        if index >= lines_before && spaces < CONTINUATION_SPACES && !line.trim().is_empty() {
            return Some(start);
        }
        start += line.len();
    }
    None
}

fn parse_strictly(text: &str) -> Result<Node, Error> {
    // JSON may be indented with tabs, which YAML does not allow.
    let is_json = text.trim_start().starts_with('{');
    let letters = text.chars().map(|letter| match letter {
        '\t' if is_json => ' ',
        _ => letter,
    });

    let mut parser = Parser::new(letters);
    let mut open: Vec<OpenCollection> = Vec::new();
    let mut anchored: BTreeMap<usize, Node> = BTreeMap::new();
    let mut total_bytes = 0;

    loop {
        let (event, _) = parser
            .next_token()
            .map_err(|error| syntax_error(text, error))?;

        let (node, anchor) = match event {
            Event::StreamEnd => return Ok(Node::Null),
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                if open.len() == DEPTH_MAX {
                    return Err(Error::TooDeep);
                }
                let children = Vec::new();
                open.push(OpenCollection { children, anchor });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let OpenCollection { children, anchor } =
                    open.pop().expect("the parser pairs the events");
                match event {
                    Event::SequenceEnd => (Node::List(children), anchor),
                    _ => (map_of(children), anchor),
                }
            }
            Event::Scalar(text, style, anchor, _) => (scalar(text, style), anchor),
            Event::Alias(id) => {
                let node = anchored.get(&id).cloned().unwrap_or_default();
                let (bytes, levels) = node.bytes_and_depth();
                total_bytes += bytes;
                if open.len() + levels > DEPTH_MAX {
                    return Err(Error::TooDeep);
                }
                (node, NO_ANCHOR)
            }
            _ => continue,
        };

        total_bytes += NODE_OVERHEAD_BYTES;
        if anchor != NO_ANCHOR {
            total_bytes += node.bytes_and_depth().0;
            anchored.insert(anchor, node.clone());
        }
        if total_bytes > DOCUMENT_BYTES_MAX {
            return Err(Error::TooLarge);
        }

        match open.last_mut() {
            Some(parent) => parent.children.push(node),
            None => return Ok(node),
        }
    }
}

/// Converts an error of the parser, and blames a tab if its line has one. A tab looks like the
/// spaces that it replaces, and the parser does not always name it.
fn syntax_error(text: &str, error: ScanError) -> Error {
    let number = error.marker().line();
    match text.lines().nth(number.saturating_sub(1)) {
        Some(line) if line.contains('\t') && !text.trim_start().starts_with('{') => {
            Error::Tab(number)
        }
        _ => Error::Syntax(error),
    }
}

fn scalar(text: String, style: TScalarStyle) -> Node {
    if style == TScalarStyle::Plain && matches!(text.as_str(), "" | "~" | "null") {
        return Node::Null;
    }
    Node::Text(text)
}

fn map_of(keys_and_values: Vec<Node>) -> Node {
    let mut map = IndexMap::new();
    let mut children = keys_and_values.into_iter();
    while let (Some(key), Some(value)) = (children.next(), children.next()) {
        match key {
            // A merge key adds the entries that the map does not set itself.
            Node::Text(key) if key == "<<" => {
                for (key, value) in value.items().iter().flat_map(Node::entries) {
                    map.entry(key.to_owned()).or_insert_with(|| value.clone());
                }
            }
            Node::Text(key) => drop(map.insert(key, value)),
            _ => {}
        }
    }
    Node::Map(map)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_and_yaml_with_merges_and_repeated_keys_give_the_same_tree() {
        let json =
            "{\n\t\"base\": {\"a\": 1, \"b\": null},\n\t\"own\": {\"a\": 0.50, \"b\": null}\n}";
        let yaml =
            "base: &base\r\n  a: 1\r\n  b:\r\nown:\r\n  <<: *base\r\n  a: 2\r\n  a: 0.50\r\n";
        let tree = parse(yaml).unwrap();
        assert_eq!(tree, parse(json).unwrap());
        assert_eq!(tree.get("own").get("a").text(), Some("0.50"));
        assert_eq!(*tree.get("Own"), Node::Null);
        assert_eq!(parse("# nothing\n").unwrap(), Node::Null);
        assert!(matches!(parse("a: 1\nb:\tc\t\n"), Err(Error::Tab(2))));
        assert!(matches!(parse("a\0:\0 \0b\0"), Err(Error::Nul)));
    }

    #[test]
    fn lists_and_quoted_texts_continue_without_indentation() {
        let loose = "a:\n  b: [\n\"x\",\ny\n]\n  c:\n  - d: 'one\ntwo\n three'\n    e: f\n";
        let strict = "a: {b: [x, y], c: [{d: one two three, e: f}]}";
        assert_eq!(parse(loose).unwrap(), parse(strict).unwrap());
        assert!(parse("a:\n  b: 'one\ntwo\n").is_err());
    }

    #[test]
    fn documents_that_explode_are_refused() {
        let mut aliases = "a0: &a0 [x, x]\n".to_owned();
        for level in 1..40 {
            let below = level - 1;
            aliases += &format!("a{level}: &a{level} [*a{below}, *a{below}]\n");
        }
        assert!(matches!(parse(&aliases), Err(Error::TooLarge)));
        assert!(matches!(parse(&"- ".repeat(100_000)), Err(Error::TooDeep)));
        assert!(
            parse("a: 1\n b: [")
                .unwrap_err()
                .to_string()
                .starts_with("line 2")
        );
    }
}
