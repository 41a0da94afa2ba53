//! The settings of a process that connects to a quorum without being a controller.
//!
//! They become the configuration of a controller without listeners, so that keys have the same
//! defaults and checks. Only the keys of [`KEPT`] come from the user's file: never an id or a
//! directory.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use super::peers;
use super::security::{self, Secured};
use crate::config::{self, Config, Finding, HostPort, SecurityProtocol};
use crate::server::PeerSettings;
use crate::types::{NodeId, quote};

/// The beginnings of the keys that apply.
const KEPT: [&str; 17] = [
    "allow.everyone.if.no.acl.found",
    AUTHORIZER,
    "controller.quorum.bootstrap.servers",
    "controller.quorum.fetch.",
    "controller.quorum.request.",
    "controller.quorum.retry.",
    "internal.metadata.",
    "kraftd.http.",
    "kraftd.ssl.",
    "listener.name.http.",
    "metadata.log.max.",
    "metadata.log.segment.",
    "metadata.max.retention.",
    "sasl.",
    "socket.connection.",
    "ssl.",
    "super.users",
];
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const MECHANISM: &str = "sasl.mechanism.controller.protocol";
const AUTHORIZER: &str = "authorizer.class.name";
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Further keys that select the controllers and the protocol.
const READ: [&str; 5] = [
    "bootstrap.controllers",
    "controller.listener.names",
    "controller.quorum.voters",
    "listener.security.protocol.map",
    "security.protocol",
];
const JAAS: &str = "sasl.jaas.config";

/// A valid configuration whose key stores are not read yet.
#[derive(Debug)]
pub struct ClientConfig {
    pub config: Config,
    protocol: SecurityProtocol,
    foreign_dirs: Vec<PathBuf>,
}

/// Everything that connections to a quorum need.
#[derive(Debug)]
pub struct Client {
    pub servers: Vec<HostPort>,
    pub settings: PeerSettings,
    pub warnings: Vec<Finding>,
    pub(super) config: Config,
    pub(super) secured: Secured,
    /// The log directories of the node whose file was read.
    pub(super) foreign_dirs: Vec<PathBuf>,
}

type Texts = BTreeMap<String, String>;

impl ClientConfig {
    /// Reads the file of a client, a broker or a controller. `http` is the default of the HTTP
    /// listener; without one, HTTP is off.
    ///
    /// # Errors
    /// A line for each invalid key.
    pub fn read(
        file: Option<&Path>,
        overrides: &[String],
        http: Option<&str>,
    ) -> Result<Self, String> {
        let mut texts = config::read_texts(file, overrides).map_err(lines)?;
        let (listener, protocol) = listener(&texts)?;
        let prefix = format!("listener.name.{}.", listener.to_lowercase());
        let keys = ["log.dirs", "log.dir", "metadata.log.dir"];
        let dirs = keys.iter().flat_map(|key| entries(&texts, key));
        let foreign_dirs = dirs.map(PathBuf::from).collect();
        let servers = servers(&texts)?;
        // The HTTP port in a controller's file is that controller's.
        let is_node = texts.contains_key("process.roles");
        if is_node && !overrides.iter().any(|it| it.starts_with(HTTP_KEY)) {
            texts.remove(HTTP_KEY);
        }
        texts
            .retain(|key, _| key.starts_with(&prefix) || KEPT.iter().any(|it| key.starts_with(it)));
        let mut keys = overrides
            .iter()
            .filter_map(|it| Some(it.split_once('=')?.0.trim()));
        if let Some(key) = keys.find(|key| !texts.contains_key(*key) && !READ.contains(key)) {
            return Err(format!(
                "--override {} has no effect on an observer: remove it",
                quote(key)
            ));
        }
        // With any authorizer, HTTP allows only what ACLs and super.users allow.
        if entries(&texts, AUTHORIZER).next().is_some() {
            texts.insert(AUTHORIZER.to_owned(), STANDARD_AUTHORIZER.to_owned());
        }
        match http {
            Some(default) => drop(
                texts
                    .entry(HTTP_KEY.to_owned())
                    .or_insert_with(|| default.to_owned()),
            ),
            None => drop(texts.remove(HTTP_KEY)),
        }
        if protocol.has_sasl() {
            add_login(&mut texts, &prefix)?;
        }
        let own = [
            ("process.roles", "controller".to_owned()),
            ("node.id", "0".to_owned()),
            ("listeners", format!("{listener}://localhost:0")),
            (
                "listener.security.protocol.map",
                format!("{listener}:PLAINTEXT"),
            ),
            ("controller.listener.names", listener),
            (SERVERS, servers),
        ];
        texts.extend(own.map(|(key, text)| (key.to_owned(), text)));
        let mut config = config::of_texts(texts).map_err(lines)?.config;
        config.node_id = NodeId::NONE;
        config.listeners.clear();
        config.advertised_listeners.clear();
        Ok(Self {
            config,
            protocol,
            foreign_dirs,
        })
    }

    /// Reads the key stores and the JAAS entry.
    ///
    /// # Errors
    /// A line for each invalid key.
    pub fn load(self) -> Result<Client, String> {
        let (mut secured, warnings) = security::secure(&self.config).map_err(lines)?;
        let scope = self.config.scope(&self.config.controller_listener_names[0]);
        let outgoing = &mut secured.security.outgoing;
        if self.protocol.has_tls() {
            outgoing.tls = Some(crate::net::Tls::client(&scope)?);
        }
        if self.protocol.has_sasl() {
            outgoing.login = Some(security::client_login(&scope).map_err(lines)?);
        }
        Ok(Client {
            servers: self.config.quorum.bootstrap_servers.clone(),
            settings: peers::settings(&self.config, &HashMap::new(), secured.security.clone()),
            warnings,
            config: self.config,
            secured,
            foreign_dirs: self.foreign_dirs,
        })
    }
}

/// The key that `--http` sets.
pub const HTTP_KEY: &str = "kraftd.http.listener";

impl Client {
    /// Keeps certificates and OAUTHBEARER tokens current. Must be called inside a tokio runtime.
    pub fn keep_current(&self) {
        self.secured.keep_current(&self.config);
    }
}

fn lines(findings: Vec<Finding>) -> String {
    let refusals = findings.into_iter().filter(Finding::refuses);
    let lines: Vec<String> = refusals.map(|it| it.to_string()).collect();
    lines.join("\n")
}

fn entries<'a>(texts: &'a Texts, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let text = texts.get(key).map_or("", String::as_str);
    text.split(',').map(str::trim).filter(|it| !it.is_empty())
}

fn servers(texts: &Texts) -> Result<String, String> {
    let keys = [SERVERS, "controller.quorum.voters", "bootstrap.controllers"];
    let key = keys
        .into_iter()
        .find(|key| entries(texts, key).next().is_some());
    let key = key.ok_or_else(|| {
        format!("no controller is known: pass --bootstrap-controller, or set {SERVERS}")
    })?;
    let addresses = entries(texts, key).filter_map(|entry| entry.rsplit('@').next());
    Ok(addresses.collect::<Vec<_>>().join(","))
}

/// The first controller listener of a server's file, or the protocol of a client's file.
fn listener(texts: &Texts) -> Result<(String, SecurityProtocol), String> {
    use SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
    let parse = |text: &str| {
        let mut all = [Plaintext, Ssl, SaslPlaintext, SaslSsl].into_iter();
        all.find(|it| it.name().eq_ignore_ascii_case(text.trim()))
    };
    let name = entries(texts, "controller.listener.names").next();
    let mut map =
        entries(texts, "listener.security.protocol.map").filter_map(|it| it.split_once(':'));
    let text = match name {
        Some(name) => map
            .find(|(it, _)| it.trim().eq_ignore_ascii_case(name))
            .map(|(_, text)| text),
        None => entries(texts, "security.protocol").next(),
    };
    let protocol = match text {
        Some(text) => parse(text).ok_or_else(|| {
            format!(
                "the security protocol '{}' is not PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
                quote(text)
            )
        })?,
        None => name.and_then(parse).unwrap_or(Plaintext),
    };
    Ok((name.unwrap_or("CONTROLLER").to_uppercase(), protocol))
}

/// Gives a client's SASL keys the names that they have in a server's file.
fn add_login(texts: &mut Texts, prefix: &str) -> Result<(), String> {
    if texts.contains_key(MECHANISM) {
        return Ok(());
    }
    let mechanism = texts.remove("sasl.mechanism");
    let mechanism = mechanism.as_deref().unwrap_or("GSSAPI").trim();
    let prefix = format!("{prefix}{}.", mechanism.to_lowercase());
    for key in [
        JAAS,
        "sasl.login.callback.handler.class",
        "sasl.login.class",
    ] {
        if let Some(text) = texts.remove(key) {
            texts.entry(format!("{prefix}{key}")).or_insert(text);
        }
    }
    if !texts.contains_key(&format!("{prefix}{JAAS}")) {
        return Err(format!("a login with {} needs {JAAS}", quote(mechanism)));
    }
    texts.insert(MECHANISM.to_owned(), mechanism.to_owned());
    Ok(())
}
