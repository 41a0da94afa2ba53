//! Strimzi's providers: `${NAME:[NAMESPACE/]OBJECT:KEY}` is a value of a Secret or a ConfigMap of
//! Kubernetes. KEY may be a pattern such as `*.crt`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::OnceLock;

use kraftd_core::types::quote;
use regex::Regex;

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
    /// `None` is the namespace of this pod.
    pub namespace: Option<String>,
    pub name: String,
}

/// The keys and decoded values of an object.
pub type Data = BTreeMap<String, String>;

/// Reads an object from the API server. The error is a sentence without secrets.
pub type Client = fn(&Object) -> Result<Data, String>;

static CLIENT: OnceLock<Client> = OnceLock::new();

/// Sets the client of this process: HTTP and TLS are built on this module.
pub fn use_client(client: Client) {
    CLIENT.get_or_init(|| client);
}

pub(super) fn get(object: &Object) -> Result<Data, String> {
    CLIENT
        .get()
        .ok_or("this program has no client for Kubernetes")?(object)
}

/// One configured provider.
pub(super) struct Kubernetes<'a> {
    kind: Kind,
    /// Between the values of several keys.
    separator: String,
    api: &'a dyn Fn(&Object) -> Result<Data, String>,
    /// Each object is read once, so that a key and its certificate belong together.
    objects: RefCell<BTreeMap<String, Result<Data, String>>>,
}

impl<'a> Kubernetes<'a> {
    pub(super) fn new(
        kind: Kind,
        separator: &str,
        api: &'a dyn Fn(&Object) -> Result<Data, String>,
    ) -> Self {
        Self {
            kind,
            separator: separator.to_owned(),
            api,
            objects: RefCell::default(),
        }
    }

    /// The values of all keys that match, in the order of the keys; `None` if no key does.
    pub(super) fn get(&self, path: &str, key: &str) -> Result<Option<String>, String> {
        let (object, pattern) = (self.object(path)?, glob(key)?);
        let mut objects = self.objects.borrow_mut();
        let data = objects.entry(path.to_owned());
        let data = data.or_insert_with(|| (self.api)(&object));
        let matches = data
            .as_ref()?
            .iter()
            .filter(|(key, _)| pattern.is_match(key));
        let values: Vec<&str> = matches.map(|(_, value)| value.as_str()).collect();
        Ok((!values.is_empty()).then(|| values.join(&self.separator)))
    }

    fn object(&self, path: &str) -> Result<Object, String> {
        let (namespace, name) = match path.split_once('/') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (None, path),
        };
        if !namespace.into_iter().chain([name]).all(is_name) {
            let path = quote(path);
            return Err(format!(
                "\"{path}\" is not NAMESPACE/NAME or NAME in lower case"
            ));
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
    let is_letter = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit();
    text.starts_with(is_letter) && text.chars().all(|it| is_letter(it) || "-.".contains(it))
}

/// Translates `*`, `?` and `[...]` as in Java's globs.
fn glob(key: &str) -> Result<Regex, String> {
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
    Regex::new(&format!("^{pattern}$"))
        .map_err(|_| format!("\"{}\" is not a valid pattern of keys", quote(key)))
}
