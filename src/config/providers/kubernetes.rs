//! Strimzi's providers: `${NAME:[NAMESPACE/]OBJECT:KEY}` is a value of a Secret or a ConfigMap of
//! Kubernetes. KEY may be a pattern such as `*.crt`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::OnceLock;

use anyhow::Context as _;
use regex::Regex;

use super::error::ResolveError;

/// The kinds of objects that have a provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Secret,
    ConfigMap,
}

impl Kind {
    /// The kind that a provider's class reads.
    pub(crate) fn of(class: &str) -> Option<Self> {
        match class.strip_prefix("io.strimzi.kafka.Kubernetes")? {
            "SecretConfigProvider" => Some(Self::Secret),
            "ConfigMapConfigProvider" => Some(Self::ConfigMap),
            _ => None,
        }
    }
}

/// An object of Kubernetes. Its names are safe in the path of a URL.
#[derive(Debug)]
pub struct Object {
    pub kind: Kind,
    /// The object's namespace; `None` stands for the namespace of this pod.
    pub namespace: Option<String>,
    pub name: String,
}

/// The keys and decoded values of an object.
pub type Data = BTreeMap<String, String>;

/// Reads an object from the API server. The error must not contain a secret.
pub type Client = fn(&Object) -> anyhow::Result<Data>;

/// A [`Client`], or its replacement in a test.
pub(crate) type Api<'a> = &'a dyn Fn(&Object) -> anyhow::Result<Data>;

static CLIENT: OnceLock<Client> = OnceLock::new();

/// Sets the client of this process. This module cannot import that client, because HTTP
/// and TLS depend on the config.
pub fn use_client(client: Client) {
    CLIENT.get_or_init(|| client);
}

pub(super) fn get(object: &Object) -> anyhow::Result<Data> {
    let client = CLIENT
        .get()
        .context("this program has no Kubernetes client")?;
    client(object)
}

/// One configured provider.
pub(super) struct Kubernetes<'a> {
    kind: Kind,
    /// The text between the values of several keys.
    separator: String,
    api: Api<'a>,
    /// The objects read so far. Each is read once, so that a key and its certificate belong
    /// together.
    objects: RefCell<BTreeMap<String, Result<Data, Rc<anyhow::Error>>>>,
}

impl<'a> Kubernetes<'a> {
    pub(super) fn new(kind: Kind, separator: &str, api: Api<'a>) -> Self {
        Self {
            kind,
            separator: separator.to_owned(),
            api,
            objects: RefCell::default(),
        }
    }

    /// The values of all keys that match, in the order of the keys; `None` if no key does.
    pub(super) fn get(&self, path: &str, key: &str) -> Result<Option<String>, ResolveError> {
        let object = self.object(path)?;
        let pattern = glob_to_regex(key)?;

        let mut objects = self.objects.borrow_mut();
        let data = objects
            .entry(path.to_owned())
            .or_insert_with(|| (self.api)(&object).map_err(Rc::new))
            .as_ref()
            .map_err(|cause| ResolveError::Kubernetes {
                cause: Rc::clone(cause),
            })?;

        let matches = data.iter().filter(|(key, _)| pattern.is_match(key));
        let values: Vec<&str> = matches.map(|(_, value)| value.as_str()).collect();
        Ok((!values.is_empty()).then(|| values.join(&self.separator)))
    }

    fn object(&self, path: &str) -> Result<Object, ResolveError> {
        let (namespace, name) = match path.split_once('/') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (None, path),
        };
        if !namespace.into_iter().chain([name]).all(is_name) {
            let path = path.to_owned();
            return Err(ResolveError::InvalidObjectName { path });
        }
        Ok(Object {
            kind: self.kind,
            namespace: namespace.map(str::to_owned),
            name: name.to_owned(),
        })
    }
}

/// Whether Kubernetes allows this name of a namespace or an object.
#[must_use]
pub fn is_name(text: &str) -> bool {
    let is_alphanumeric = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let is_valid = |letter: char| is_alphanumeric(letter) || "-.".contains(letter);
    text.starts_with(is_alphanumeric) && text.chars().all(is_valid)
}

/// Translates `*`, `?` and `[...]` as in Java's globs.
fn glob_to_regex(key: &str) -> Result<Regex, ResolveError> {
    let signs = [
        (r"\*", ".*"),
        (r"\?", "."),
        (r"\[!", "[^"),
        (r"\[", "["),
        (r"\]", "]"),
        (r"\-", "-"),
    ];

    let pattern = signs.iter().fold(regex::escape(key), |text, (from, to)| {
        text.replace(from, to)
    });
    Regex::new(&format!("^{pattern}$")).map_err(|_| ResolveError::InvalidKeyPattern {
        pattern: key.to_owned(),
    })
}
