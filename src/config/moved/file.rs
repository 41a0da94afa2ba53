//! A node's file as it is written: with its comments, its escapes and its `${...}`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use kraftd_core::keys::{self, split_list, trim};
use kraftd_core::types::{Host, NodeId};

use super::error::MoveError;
use crate::finding::{HIDDEN, shown_value};
use crate::lines::{Line, bytes_and_lines, numbered_lines};
use crate::model::HostPort;
use crate::names::{
    ADVERTISED, AUTO_JOIN, CONTROLLER_NAMES, EARLY_START, LISTENERS, ROLES, SERVERS, VOTERS,
};
use crate::secret_names::{continues_secret_name, find_secret_property};
use crate::{read_texts, voters};

/// One property with its continuation lines, or one comment or blank line.
#[derive(Clone)]
struct FileEntry {
    property: Option<Line>,
    /// The bytes of the lines, including the last line end.
    bytes: Vec<u8>,
}

impl FileEntry {
    fn sets(&self, key: &str) -> bool {
        self.property.as_ref().is_some_and(|line| line.key == key)
    }

    /// Whether the next line of the file belongs to this property.
    fn continues(&self) -> bool {
        let text = self.bytes.strip_suffix(b"\n").unwrap_or(&self.bytes);
        let text = text.strip_suffix(b"\r").unwrap_or(text);
        let slashes = text.iter().rev().take_while(|byte| **byte == b'\\');
        self.property.is_some() && slashes.count() % 2 == 1
    }
}

/// A `server.properties` of any role. It has secrets, and so no `Debug`.
#[derive(Clone)]
pub struct NodeFile {
    /// The file that was read, or from which this one is derived.
    pub path: PathBuf,
    parts: Vec<FileEntry>,
}

impl NodeFile {
    /// Reads the static config of a node.
    ///
    /// # Errors
    /// The file is unreadable or malformed.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let (mut bytes, lines) = bytes_and_lines(path)?;
        if !bytes.ends_with(b"\n") {
            bytes.push(b'\n');
        }

        let mut file = Self::empty(path);
        let mut lines = lines.into_iter().peekable();
        for (number, text) in numbered_lines(&bytes) {
            match file.parts.last_mut().filter(|part| part.continues()) {
                Some(part) => part.bytes.extend(text),
                None => file.parts.push(FileEntry {
                    property: lines.next_if(|line| line.number <= number),
                    bytes: text.to_vec(),
                }),
            }
        }

        // An empty line ends a value, so that a further property can follow.
        if let Some(part) = file.parts.last_mut().filter(|part| part.continues()) {
            part.bytes.push(b'\n');
        }
        Ok(file)
    }

    pub(super) fn empty(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            parts: Vec::new(),
        }
    }

    /// This file with the values that the providers give on this machine, if all of them work here.
    #[must_use]
    pub fn resolved(mut self) -> Self {
        let (texts, _) = read_texts(Some(&self.path), &[]).unwrap_or_default();
        for line in self.parts.iter_mut().flat_map(|part| &mut part.property) {
            if let Some(text) = texts.get(&line.key) {
                line.value.clone_from(text);
            }
        }
        self
    }

    pub fn bytes(&self) -> Vec<u8> {
        Vec::from_iter(self.parts.iter().flat_map(|part| &part.bytes).copied())
    }

    pub(super) fn properties(&self) -> impl DoubleEndedIterator<Item = &Line> {
        self.parts.iter().flat_map(|part| &part.property)
    }

    /// The names of the properties, in the order of the file.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.properties().map(|line| line.key.as_str())
    }

    pub fn texts(&self) -> BTreeMap<String, String> {
        let pairs = self.properties();
        BTreeMap::from_iter(pairs.map(|line| (line.key.clone(), line.value.clone())))
    }

    /// The value of a property. As in Java, the last value counts.
    pub fn get(&self, key: &str) -> Option<&str> {
        let line = self.properties().rfind(|line| line.key == key)?;
        Some(trim(&line.value))
    }

    /// Formats a property as `key=value` for a message, with any secret hidden.
    pub(super) fn shown(&self, key: &str) -> String {
        let Some(line) = self.properties().rfind(|line| line.key == key) else {
            // The key is from the file of another node, whose line is not known here.
            let name = if continues_secret_name(key) {
                HIDDEN
            } else {
                key
            };
            return format!("no {name}");
        };

        // A derived value has no `joins`, but may be a copy of a value into which a stray backslash
        // has joined a secret property.
        let is_joined = !line.joins.is_empty() || find_secret_property(&line.value).is_some();
        let value = if is_joined {
            None
        } else {
            shown_value(key, trim(&line.value))
        };
        let value = value.as_deref().unwrap_or(HIDDEN);
        format!("{}={value}", line.shown_name())
    }

    /// Whether this file has a password that `old` lacks.
    pub fn adds_secret_to(&self, old: &Self) -> bool {
        self.properties().any(|line| {
            keys::find_prefixed(&line.key).is_some_and(|key| key.kind == keys::Kind::Password)
                && !old.properties().any(|other| other.value == line.value)
        })
    }

    /// The keys of `old` that this file lacks or changes, apart from those that every move changes.
    pub fn reverts(&self, old: &Self) -> Vec<String> {
        let usual = [
            ROLES,
            LISTENERS,
            ADVERTISED,
            EARLY_START,
            VOTERS,
            SERVERS,
            AUTO_JOIN,
        ];
        let is_unusual = |line: &&Line| !usual.contains(&line.key.as_str());
        let lines = old.properties().filter(is_unusual);
        let reverted = lines.filter(|line| self.get(&line.key) != old.get(&line.key));
        Vec::from_iter(reverted.map(Line::shown_name))
    }

    /// The value, or else the default of the key.
    pub(super) fn effective(&self, key: &str) -> Option<&str> {
        self.get(key).or_else(|| keys::find(key)?.default)
    }

    pub(super) fn list(&self, key: &str) -> Vec<String> {
        split_list(self.get(key).unwrap_or_default())
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.parts.retain(|part| !part.sets(key));
    }

    /// Sets the lines of a property. They take the place of its first line, or else come last.
    fn put(&mut self, key: &str, part: FileEntry) {
        let at = self.parts.iter().position(|part| part.sets(key));
        self.remove(key);
        self.parts.insert(at.unwrap_or(self.parts.len()), part);
    }

    pub(super) fn set(&mut self, key: &str, value: &str) {
        let bytes = format!("{}={}\n", escape(key, "=: #!"), escape(value, "")).into_bytes();
        let property = Some(Line::unnumbered(key.to_owned(), value.to_owned()));
        self.put(key, FileEntry { property, bytes });
    }

    /// Sets a property to a list. An empty list removes the property.
    pub(super) fn set_list(&mut self, key: &str, entries: &[String]) {
        match entries {
            [] => self.remove(key),
            _ if entries == self.list(key) => {}
            _ => self.set(key, &entries.join(",")),
        }
    }

    /// Copies the lines of a property as they are.
    pub(super) fn inherit(&mut self, key: &str, source: &Self) {
        if let Some(part) = source.parts.iter().rfind(|part| part.sets(key)) {
            self.put(key, part.clone());
        }
    }

    /// The id of the node that this file is for.
    ///
    /// # Errors
    /// The file does not show which node it is for.
    pub fn id(&self) -> Result<NodeId, MoveError> {
        let text = self.get("node.id").or_else(|| self.get("broker.id"));
        let has_role = self.is_broker() || self.is_controller();
        match text.and_then(|text| text.parse().ok()) {
            Some(id) if id >= 0 && has_role => Ok(NodeId(id)),
            _ => Err(MoveError::UnknownNode {
                path: self.path.clone(),
            }),
        }
    }

    pub fn is_broker(&self) -> bool {
        self.list(ROLES).iter().any(|role| role == "broker")
    }

    pub fn is_controller(&self) -> bool {
        self.list(ROLES).iter().any(|role| role == "controller")
    }

    /// The node's log directories. The one with the metadata log comes first.
    pub fn directories(&self) -> Vec<PathBuf> {
        let logs = self.get("log.dirs").or_else(|| self.effective("log.dir"));
        let own = self.get("metadata.log.dir").map(str::to_owned);
        let all = own.into_iter().chain(split_list(logs.unwrap_or_default()));
        Vec::from_iter(all.map(PathBuf::from))
    }

    /// The names of the controller listeners, in capitals. Peers use the first.
    pub fn controller_listeners(&self) -> Vec<String> {
        let names = self.list(CONTROLLER_NAMES);
        Vec::from_iter(names.iter().map(|name| name.to_uppercase()))
    }

    /// The entries of `controller.quorum.voters`; none if they cannot be read.
    pub fn static_voters(&self) -> BTreeMap<NodeId, HostPort> {
        voters::parse(&self.list(VOTERS)).unwrap_or_default()
    }

    /// Where its peers reach this controller, if the file shows that.
    pub fn controller_address(&self) -> Option<HostPort> {
        self.static_voters().remove(&self.id().ok()?).or_else(|| {
            let name = self.controller_listeners().into_iter().next()?;
            let mut all = [ADVERTISED, LISTENERS]
                .into_iter()
                .flat_map(|key| self.endpoints(key));
            all.find(|endpoint| endpoint.is(&name))?.address()
        })
    }

    /// The endpoints in the list `key`, without the entries that are a `${...}` as a whole.
    pub(super) fn endpoints(&self, key: &str) -> Vec<Endpoint> {
        let entries = self.list(key);
        Vec::from_iter(entries.iter().filter_map(|text| Endpoint::parse(text)))
    }

    /// The names under which other nodes know the machine.
    pub(super) fn hosts(&self) -> Vec<String> {
        let endpoints = [ADVERTISED, LISTENERS].map(|key| self.endpoints(key));
        let addresses = endpoints.iter().flatten().filter_map(Endpoint::address);
        let addresses = addresses.chain(self.controller_address());
        Vec::from_iter(addresses.map(|address| normalized_host(&address.host)))
    }
}

/// Normalizes a host, so that the usual ways to write it give one name.
pub(super) fn normalized_host(host: &str) -> String {
    match &*Host::new(host).bare() {
        "127.0.0.1" | "::1" => "localhost".to_owned(),
        bare => bare.to_lowercase(),
    }
}

/// `NAME://host:port`. Host and port can be a `${...}`.
pub(super) struct Endpoint {
    pub(super) name: String,
    pub(super) host: String,
    pub(super) port: String,
}

impl Endpoint {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (name, address) = text.split_once("://")?;
        let colon = if address.ends_with('}') {
            address.rfind(":${")?
        } else {
            address.rfind(':')?
        };
        Some(Self {
            name: name.to_owned(),
            host: address[..colon].trim_matches(['[', ']']).to_owned(),
            port: address[colon + 1..].to_owned(),
        })
    }

    pub(super) fn is(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    /// Whether the host means the same on every machine.
    pub(super) fn has_portable_host(&self) -> bool {
        Host::new(&self.host).is_wildcard() || self.host.contains("${")
    }

    fn address(&self) -> Option<HostPort> {
        if self.has_portable_host() {
            return None;
        }
        let port = self.port.parse().ok()?;
        let host = self.host.clone();
        Some(HostPort { host, port })
    }

    pub(super) fn text(&self) -> String {
        let Self { name, host, port } = self;
        if host.contains(':') && !host.contains("${") {
            format!("{name}://[{host}]:{port}")
        } else {
            format!("{name}://{host}:{port}")
        }
    }
}

/// Escapes a text for a properties file. The result is ASCII, so that it is the same in each
/// encoding of the file.
fn escape(text: &str, special: &str) -> String {
    let mut escaped = String::new();
    for (at, unit) in text.encode_utf16().enumerate() {
        let needs_backslash =
            |letter| letter == '\\' || special.contains(letter) || (at == 0 && letter == ' ');
        match u8::try_from(unit).map(char::from) {
            Ok(letter) if needs_backslash(letter) => {
                escaped.extend(['\\', letter]);
            }
            Ok(letter @ ' '..='~') => escaped.push(letter),
            _ => drop(write!(escaped, "\\u{unit:04x}")),
        }
    }
    escaped
}
