//! The tree as one JSON document, and the writing of such documents.

use std::io::{self, Write};

use super::tree::{Node, View};
use crate::types::Json;

/// A node and everything below it: a directory as an object of its nodes by name, a leaf as its
/// value.
pub fn of<'a>(view: View<'a>, node: Node<'a>) -> Json<'a> {
    match node {
        Node::Leaf(leaf) => leaf.json(view.show_secrets).into(),
        Node::Directory(directory) => {
            let children = view.children(directory);
            Json::object(children.map(move |(name, child)| (name, of(view, child))))
        }
    }
}

impl Json<'_> {
    fn write(self, out: &mut dyn Write) -> io::Result<()> {
        let (parts, brackets): (Box<dyn Iterator<Item = _>>, _) = match self {
            Self::Whole(value) => return Ok(serde_json::to_writer(out, &value)?),
            Self::Text(text) => return Ok(serde_json::to_writer(out, text)?),
            Self::Array(items) => (Box::new(items.map(|it| (None, it))), b"[]"),
            Self::Object(pairs) => (Box::new(pairs.map(|(key, it)| (Some(key), it))), b"{}"),
        };
        out.write_all(&brackets[..1])?;
        for (at, (key, part)) in parts.enumerate() {
            out.write_all(if at > 0 { b"," } else { b"" })?;
            if let Some(key) = key {
                serde_json::to_writer(&mut *out, &key)?;
                out.write_all(b":")?;
            }
            part.write(out)?;
        }
        out.write_all(&brackets[1..])
    }

    /// # Errors
    /// If writing to `out` fails.
    pub fn write_line(self, out: &mut dyn Write) -> io::Result<()> {
        self.write(out)?;
        out.write_all(b"\n")
    }

    pub fn line(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write_line(&mut bytes).expect("memory takes all");
        bytes
    }
}
