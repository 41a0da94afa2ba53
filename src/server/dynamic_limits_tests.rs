//! Which dynamic limits apply, and which have a warning.

use super::super::listener::tests::sockets;
use super::*;
use crate::image::configs;
use crate::records::{ConfigRecord, Record};
use crate::types::Offset;

const NODE: NodeId = NodeId(3);
const LISTENER: &str = "listener.name.controller.";

/// Sets a key of a node, or of all nodes with the name "".
fn set(image: &mut Image, node: &str, key: &str, value: Option<&str>) {
    let record = ConfigRecord {
        resource_type: configs::BROKER,
        resource_name: node.into(),
        name: key.into(),
        value: value.map(str::to_owned),
        ..ConfigRecord::default()
    };
    image.replay(&Record::Config(record), Offset(0)).unwrap();
}

fn read(image: &Image) -> (Values, BTreeSet<String>) {
    let settings = Settings {
        node_id: NODE,
        ..Settings::default()
    };
    let values = values(image, NODE, &sockets(), &[(LISTENER, (5, 6))]);
    let warnings = warnings(image, &settings, &values);
    (values, warnings)
}

#[test]
fn limits_of_the_node_override_those_of_all_nodes_and_the_file() {
    let mut image = Image::empty();
    let file = read(&image).0;
    for (node, value, expected) in [
        ("", "100", 100),
        ("3", "50", 50),
        ("4", "1", 50),
        ("3", "-1", 100),
        ("3", "many", 100),
        ("", "", file.connections),
    ] {
        set(&mut image, node, MAX, Some(value));
        assert_eq!(read(&image).0.connections, expected, "{node}: {value}");
    }
    set(&mut image, "", RATE, Some("9"));
    set(&mut image, "", &format!("{LISTENER}{MAX}"), Some("2"));
    set(&mut image, "", PER_IP, Some("0"));
    set(&mut image, "", OVERRIDES, Some("127.0.0.1:4"));
    let values = read(&image).0;
    assert_eq!((values.rate, values.listeners), (9, vec![(2, 6)]));
    let overrides = vec![("127.0.0.1".to_owned(), 4)];
    assert_eq!((values.per_ip, values.overrides), (0, overrides));
}

#[test]
fn limits_that_block_all_connections_are_ignored_with_a_warning() {
    let file = read(&Image::empty()).0;
    for (key, value) in [
        (MAX.to_owned(), "0"),
        (RATE.to_owned(), "0"),
        (format!("{LISTENER}{MAX}"), "0"),
        (PER_IP.to_owned(), "0"),
    ] {
        let mut image = Image::empty();
        set(&mut image, "", &key, Some(value));
        let (mut values, warnings) = read(&image);
        values.blocks_all = false;
        assert_eq!(values, file, "{key}");
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        let warning = warnings.first().unwrap();
        assert!(warning.starts_with(&key), "{warning}");
        assert!(warning.contains(BLOCKS_ALL), "{warning}");
    }
}

#[test]
fn invalid_values_have_a_warning_on_one_short_line() {
    let mut image = Image::empty();
    set(&mut image, "", MAX, Some("a\nbc"));
    set(&mut image, "", OVERRIDES, Some("no-count"));
    set(&mut image, "3", RATE, Some(&"9".repeat(1_000)));
    let warnings: Vec<_> = read(&image).1.into_iter().collect();
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    let start = "max.connections=a\\nbc of all nodes has no effect: ";
    assert!(warnings[2].starts_with(start), "{warnings:?}");
    assert!(warnings.iter().all(|it| it.len() < 600), "{warnings:?}");
}
