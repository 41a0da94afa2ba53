//! The `meta.properties` file of a log directory: its cluster, node and directory id.
//!
//! A Java properties file whose keys come in any order. Version 0 is of the ZooKeeper era
//! (`broker.id`, everything optional); version 1 has `cluster.id` and `node.id`, and since 3.7
//! `directory.id`.

use std::path::Path;

use java_properties::{PropertiesIter, PropertiesWriter};
use kraftd_core::types::ids::{base64url, parse_base64url};
use kraftd_core::types::{NodeId, Uuid, quote};

use crate::fault::{FaultKind, Result, StorageFault};
use crate::fs::{self, atomic};

/// The name of the file in every log directory.
pub const META_PROPERTIES_FILE: &str = "meta.properties";

/// The maximum length of a cluster id, in bytes. `format` creates ids of 22 bytes. The Java
/// controller accepts any length, but the id must fit into a slot of `kraftd-commit`.
const CLUSTER_ID_BYTES_MAX: usize = 200;

/// The content of `meta.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// The format version, 0 or 1. A file without this property has version 0.
    pub version: u8,
    /// The cluster's id. Kafka compares the text without decoding it.
    pub cluster_id: Option<String>,
    /// The node's id (`broker.id` in version 0).
    pub node_id: Option<NodeId>,
    pub directory_id: Option<Uuid>,
}

impl MetaProperties {
    /// The content that `format` writes.
    pub const fn new(cluster_id: String, node_id: NodeId, directory_id: Uuid) -> Self {
        Self {
            version: 1,
            cluster_id: Some(cluster_id),
            node_id: Some(node_id),
            directory_id: Some(directory_id),
        }
    }

    /// Reads the file in the log directory `dir`. `None` if it does not exist. `config_name` is the
    /// config that points to `dir`, for the error message.
    ///
    /// # Errors
    /// `FaultKind::Identity` if `dir` is a file, and any error of [`Self::read`].
    pub(crate) fn read_from_log_dir(dir: &Path, config_name: &str) -> Result<Option<Self>> {
        if fs::exists(dir) && !fs::is_dir(dir) {
            let message = format!("{config_name} points to {}, which is a file", dir.display());
            let fault = StorageFault::new(FaultKind::Identity, dir, message);
            return Err(fault.with_help("set it to a directory that `kraftd format` formatted."));
        }
        Self::read(&dir.join(META_PROPERTIES_FILE))
    }

    /// Reads the file; `None` if it does not exist.
    ///
    /// # Errors
    /// `Damaged` for invalid text, `Unsupported` for an unknown version.
    pub fn read(path: &Path) -> Result<Option<Self>> {
        let Some(bytes) = atomic::read_small(path, 1 << 20)? else {
            return Ok(None);
        };

        let mut properties = Self {
            version: 0,
            cluster_id: None,
            node_id: None,
            directory_id: None,
        };
        let mut version = None;
        let mut broker_id_text = None;
        let mut node_id_text = None;
        let mut directory_id_text = None;
        PropertiesIter::new(bytes.as_slice())
            .read_into(|key, value| match key.as_str() {
                "version" => version = Some(value),
                "cluster.id" => properties.cluster_id = Some(value),
                "broker.id" => broker_id_text = Some(value),
                "node.id" => node_id_text = Some(value),
                "directory.id" => directory_id_text = Some(value),
                _ => {}
            })
            .map_err(|error| {
                damaged_fault(path, &format!("it is not a properties file ({error})"))
            })?;

        let raw_values = [
            ("version", version.as_ref()),
            ("cluster.id", properties.cluster_id.as_ref()),
            ("broker.id", broker_id_text.as_ref()),
            ("node.id", node_id_text.as_ref()),
            ("directory.id", directory_id_text.as_ref()),
        ];
        if let Some(problem) = find_joined_lines(&raw_values) {
            return Err(damaged_fault(path, &problem));
        }

        if let Some(id) = properties.cluster_id.as_ref()
            && id.len() > CLUSTER_ID_BYTES_MAX
        {
            return Err(cluster_id_too_long(path, id));
        }

        properties.version = match version.as_deref().map(str::trim) {
            None | Some("0") => 0,
            Some("1") => 1,
            Some(other) => return Err(unknown_version(path, other)),
        };
        let (key, id) = match properties.version {
            0 => ("broker.id", broker_id_text),
            _ => ("node.id", node_id_text),
        };
        if let Some(id) = id {
            let number = id.trim().parse().map_err(|_| {
                damaged_fault(path, &format!("{key} '{}' is not a number", quote(&id)))
            })?;
            properties.node_id = Some(NodeId(number));
        }

        if let Some(id) = directory_id_text {
            let uuid = parse_base64url(id.trim()).ok_or_else(|| {
                let problem = format!("directory.id '{}' is not a directory id", quote(&id));
                damaged_fault(path, &problem)
            })?;
            properties.directory_id = Some(uuid);
        }
        Ok(Some(properties))
    }

    /// Replaces the file durably.
    pub fn write(&self, path: &Path) -> Result<()> {
        atomic::replace(path, &self.encode(&java_date()))
    }

    fn encode(&self, date: &str) -> Vec<u8> {
        let mut bytes = format!("#\n#{date}\n").into_bytes();
        let mut writer = PropertiesWriter::new(&mut bytes);
        let mut write_property = |key: &str, value: &str| {
            writer
                .write(key, value)
                .expect("writing to a vector cannot fail");
        };

        write_property("version", &self.version.to_string());
        if let Some(id) = &self.cluster_id {
            write_property("cluster.id", id);
        }
        if let Some(id) = self.node_id {
            let key = if self.version == 0 {
                "broker.id"
            } else {
                "node.id"
            };
            write_property(key, &id.to_string());
        }
        if let Some(id) = self.directory_id {
            write_property("directory.id", &base64url(id));
        }
        writer.finish().expect("writing to a vector cannot fail");
        bytes
    }
}

/// Detects two lines that were joined by a damaged line break, and describes the problem. The sign
/// is a missing property whose `key=` appears in the value of another property.
fn find_joined_lines(raw_values: &[(&str, Option<&String>)]) -> Option<String> {
    let missing_properties = raw_values.iter().filter(|(_, text)| text.is_none());
    missing_properties.into_iter().find_map(|(key, _)| {
        let assignment = format!("{key}=");
        let (other_key, text) = raw_values.iter().find_map(|(other_key, text)| {
            let text = text.filter(|text| text.contains(&assignment))?;
            Some((other_key, text))
        })?;
        Some(format!(
            "{other_key} '{}' has {key} in it: the end of its line is damaged",
            quote(text)
        ))
    })
}

/// The current date in the local time zone, as Java's `Properties.store` writes it.
fn java_date() -> String {
    // On a simulated file system, the same seed must produce the same bytes.
    if fs::is_simulated() {
        return "Thu Jan 01 00:00:00 UTC 1970".to_owned();
    }
    let now = jiff::ZonedDateTime::now();
    now.strftime("%a %b %d %H:%M:%S %Z %Y").to_string()
}

fn unknown_version(path: &Path, version: &str) -> StorageFault {
    let message = format!(
        "Unknown meta.properties version '{}' in {}: this release supports 0 and 1",
        quote(version),
        path.display()
    );
    StorageFault::new(FaultKind::Unsupported, path, message)
        .with_help("start the release that wrote it, or restore the file from a backup.")
}

fn cluster_id_too_long(path: &Path, id: &str) -> StorageFault {
    let message = format!(
        "{} has the cluster.id '{}' of {} bytes, and kraftd supports up to {CLUSTER_ID_BYTES_MAX}",
        path.display(),
        quote(id),
        id.len()
    );
    StorageFault::new(FaultKind::Unsupported, path, message).with_help(
        "restore the file from a backup if it is damaged, otherwise keep the Java controllers for \
         this cluster.",
    )
}

fn damaged_fault(path: &Path, problem: &str) -> StorageFault {
    let message = format!(
        "{} cannot be used: {problem}. It identifies the cluster, the node and the directory",
        path.display()
    );
    StorageFault::new(FaultKind::Damaged, path, message).with_help("restore it from a backup.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(text: &str) -> Result<Option<MetaProperties>> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(META_PROPERTIES_FILE);
        std::fs::write(&path, text).unwrap();
        MetaProperties::read(&path)
    }

    #[test]
    fn key_order_and_unknown_keys_do_not_matter() {
        let text = "#\n#Sat Nov 29 10:00:00 UTC 2025\nnode.id=3\nversion=1\nnew.key=x\n\
                    directory.id=AAAAAAAAAAAAAAAAAAAB9A\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\n";
        let found = read_text(text).unwrap().unwrap();
        assert_eq!(
            found,
            MetaProperties::new(
                "MkU3OEVBNTcwNTJENDM2Qk".into(),
                NodeId(3),
                Uuid::from_u128(500)
            )
        );
    }

    #[test]
    fn version_0_has_broker_id() {
        for text in ["broker.id=3\n", "version=0\nbroker.id=3\nnode.id=4\n"] {
            let found = read_text(text).unwrap().unwrap();
            assert_eq!((found.version, found.node_id), (0, Some(NodeId(3))));
        }
    }

    #[test]
    fn written_file_is_read_back_and_looks_like_java() {
        let meta = MetaProperties::new("a:b=c d".into(), NodeId(3), Uuid::from_u128(500));
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(META_PROPERTIES_FILE);
        assert!(MetaProperties::read(&path).unwrap().is_none());
        meta.write(&path).unwrap();
        assert_eq!(MetaProperties::read(&path).unwrap(), Some(meta.clone()));
        let text = String::from_utf8(meta.encode("Sat Nov 29 10:00:00 UTC 2025")).unwrap();
        assert!(
            text.starts_with("#\n#Sat Nov 29 10:00:00 UTC 2025\nversion=1\n"),
            "{text}"
        );
        assert!(text.contains("\nnode.id=3\n"), "{text}");
    }

    #[test]
    fn invalid_values_are_rejected_with_their_key() {
        for (text, kind, part) in [
            ("version=2\n", FaultKind::Unsupported, "version '2'"),
            ("version=x\n", FaultKind::Unsupported, "version 'x'"),
            ("version=1\nnode.id=x\n", FaultKind::Damaged, "node.id 'x'"),
            (
                "version=1\ndirectory.id=!\n",
                FaultKind::Damaged,
                "directory.id '!'",
            ),
            (
                &format!("version=1\ncluster.id={}\n", "x".repeat(201)),
                FaultKind::Unsupported,
                "xx...' of 201 bytes, and kraftd supports up to 200",
            ),
            ("version=\\u00\n", FaultKind::Damaged, "properties"),
            (
                "version=1\ncluster.id=MkU3\u{1}node.id=1\n",
                FaultKind::Damaged,
                "cluster.id 'MkU3\\u{1}node.id=1' has node.id in it",
            ),
            (
                "version=1jcluster.id=MkU3\nnode.id=1\n",
                FaultKind::Damaged,
                "version '1jcluster.id=MkU3' has cluster.id in it",
            ),
        ] {
            let fault = read_text(text).unwrap_err();
            assert_eq!(fault.kind, kind, "{text}");
            assert!(fault.to_string().contains(part), "{fault}");
        }
        // An empty file is valid here; the checks of all directories refuse it.
        assert_eq!(read_text("").unwrap().unwrap().cluster_id, None);
    }
}
