//! The tree as one JSON document.

use kraftd_diagnosis::Json;

use super::nodes::{Node, View};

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
