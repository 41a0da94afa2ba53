//! The settings of a process that connects to a quorum without being a controller.
//!
//! They become the configuration of a controller without listeners, so that keys have the same
//! defaults and checks. Only the keys of [`KEPT`] come from the user's file: never an id or a
//! directory.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

use kraftd_core::types::{NodeId, quote};
use kraftd_diagnosis::acceptance;
use kraftd_diagnosis::remedies::Login;
use kraftd_shell::config::{self, Config, Finding, HostPort, Provided, SecurityProtocol, keys};
use kraftd_shell::net::oauth;
use kraftd_shell::server::PeerSettings;

use super::peers;
use super::security::{self, Secured};

/// The beginnings of the keys that apply.
const KEPT: [&str; 21] = [
    "allow.everyone.if.no.acl.found",
    AUTHORIZER,
    "controller.quorum.bootstrap.servers",
    "controller.quorum.fetch.",
    "controller.quorum.request.",
    "controller.quorum.retry.",
    "internal.metadata.",
    "kraftd.broker.client.",
    acceptance::KEY,
    "kraftd.http.",
    keys::SICK_ACTION,
    "kraftd.ssl.",
    "listener.name.http.",
    "metadata.log.max.",
    "metadata.log.segment.",
    "metadata.max.retention.",
    "min.insync.replicas",
    "sasl.",
    "socket.connection.",
    "ssl.",
    "super.users",
];
const SERVERS: &str = "controller.quorum.bootstrap.servers";
/// The checks need an address even if the process connects to no controller.
const UNUSED_SERVER: &str = "localhost:9093";
const MECHANISM: &str = "sasl.mechanism.controller.protocol";
const LISTENER_NAMES: &str = "controller.listener.names";
const ROLES: &str = "process.roles";
const AUTHORIZER: &str = "authorizer.class.name";
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Further keys that select the controllers and the protocol.
const READ: [&str; 5] = [
    "bootstrap.controllers",
    LISTENER_NAMES,
    "controller.quorum.voters",
    "listener.security.protocol.map",
    "security.protocol",
];
const JAAS: &str = "sasl.jaas.config";
/// Timeouts of Kafka's clients. In the file of a node, the first is that of its own clients.
const REQUEST_TIMEOUT: &str = "request.timeout.ms";
const API_TIMEOUT: &str = "default.api.timeout.ms";
/// The default of [`API_TIMEOUT`] in Kafka's tools.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(60);

/// The key that `--http` sets.
pub const HTTP_KEY: &str = "kraftd.http.listener";

/// The sources of a client's settings.
#[derive(Debug, Default)]
pub struct ClientOptions<'a> {
    /// The file of a client, a broker or a controller.
    pub file: Option<&'a Path>,
    /// The file is the argument FILE of `observe`, not that of `--command-config`.
    pub is_argument: bool,
    pub overrides: &'a [String],
    /// The value of `--bootstrap-controller`.
    pub servers: Option<&'a str>,
    /// It connects to no controller, so it needs no address and no login.
    pub is_offline: bool,
    /// It waits for a broker that names the controllers.
    pub may_wait: bool,
    /// The value of `--http`.
    pub http: Option<&'a str>,
    /// The default of the HTTP listener; without one, HTTP is off.
    pub default_http: Option<&'a str>,
}

/// A valid configuration whose key stores are not read yet.
#[derive(Debug)]
pub struct ClientConfig {
    pub config: Config,
    protocol: SecurityProtocol,
    foreign_dirs: Vec<PathBuf>,
    extras: Extras,
    spelling: Spelling,
}

/// Everything that connections to a quorum need.
#[derive(Debug)]
pub struct Client {
    started: Once,
    pub servers: Vec<HostPort>,
    pub settings: PeerSettings,
    pub warnings: Vec<String>,
    /// Whether the file of a client has set the timeout of [`Self::settings`].
    pub has_timeout: bool,
    /// How long to wait for a token or a leader, if the file sets it.
    pub(super) api_timeout: Option<Duration>,
    pub(super) config: Config,
    pub(super) secured: Secured,
    /// The log directories of the node whose file was read.
    pub(super) foreign_dirs: Vec<PathBuf>,
    spelling: Spelling,
}

type Texts = BTreeMap<String, String>;

/// What only the file of a client has.
#[derive(Debug, Default)]
struct Extras {
    request_timeout: Option<Duration>,
    api_timeout: Option<Duration>,
    /// Its keys that have no effect.
    ignored: Vec<String>,
}

impl Extras {
    fn read(texts: &Texts, prefix: &str) -> Result<Self, String> {
        let timeout = |key: &str| {
            let parse = |text: &String| match text.trim().parse() {
                Ok(ms @ 1..=0x7fff_ffff) => Ok(Duration::from_millis(ms)),
                _ => Err(format!(
                    "{key}={}: is not a time; write milliseconds from 1 to {}",
                    quote(text),
                    i32::MAX
                )),
            };
            texts.get(key).map(parse).transpose()
        };
        let api_timeout = timeout(API_TIMEOUT)?;
        let request_timeout = timeout(REQUEST_TIMEOUT)?;
        let applies = |key: &str| {
            let is_known = keys::find_prefixed(key).is_some() || key == "sasl.mechanism";
            (is_kept(key, prefix) && is_known && !key.starts_with("socket."))
                || READ.contains(&key)
                || [REQUEST_TIMEOUT, API_TIMEOUT, "bootstrap.servers"].contains(&key)
                || key.starts_with("config.providers")
        };
        // Anything else may be a line of a broken password or private key.
        let is_key = |key: &str| {
            let is_valid = |c: char| c.is_ascii_lowercase() || c == '.';
            key == "retries" || (key.contains('.') && key.chars().all(is_valid))
        };
        let set = texts.iter().filter(|(_, text)| !text.is_empty());
        let ignored = set.filter(|(key, _)| is_key(key) && !applies(key));
        Ok(Self {
            request_timeout: request_timeout.map(|it| it.min(api_timeout.unwrap_or(it))),
            api_timeout,
            ignored: ignored.map(|(key, _)| quote(key)).collect(),
        })
    }
}

/// Words in messages about the configuration of a controller, each with what the user wrote.
#[derive(Debug, Default)]
struct Spelling(Vec<(String, String)>);

impl Spelling {
    fn add(&mut self, internal: &str, written: &str) {
        self.0.push((internal.to_owned(), written.to_owned()));
    }

    fn apply(&self, text: &str) -> String {
        let replace = |text: String, (from, to): &(String, String)| text.replace(from, to);
        self.0.iter().fold(text.to_owned(), replace)
    }

    /// `texts` are as the user wrote them.
    fn of(options: &ClientOptions<'_>, texts: &Texts, listener: &str, prefix: &str) -> Self {
        let mut spelling = Self::default();
        match options.servers {
            Some(_) => spelling.add(&format!("{SERVERS}="), "--bootstrap-controller "),
            None => spelling.add(SERVERS, servers_key(texts).unwrap_or(SERVERS)),
        }
        if options.http.is_some() {
            spelling.add(&format!("{HTTP_KEY}="), "--http ");
        }
        if let Some(file) = options.file.filter(|_| options.is_argument) {
            spelling.add("--command-config", &file.to_string_lossy());
        }
        if texts.contains_key(LISTENER_NAMES) {
            let entry = format!("set listener.security.protocol.map={listener}:");
            spelling.add("set security.protocol=", &entry);
        }
        if texts.contains_key(MECHANISM) {
            spelling.add("set sasl.mechanism=", &format!("set {MECHANISM}="));
        } else if !texts.keys().any(|key| key.starts_with(prefix)) {
            spelling.add(&format!("{prefix}{}.", mechanism(texts).to_lowercase()), "");
            spelling.add(prefix, "");
            spelling.add(MECHANISM, "sasl.mechanism");
            spelling.add(" on this listener", "");
        }
        spelling
    }
}

impl ClientConfig {
    /// How this file connects; `None` if it is invalid.
    pub fn login(file: &Path) -> Option<Login> {
        let (texts, _) = config::read_texts(Some(file), &[]).ok()?;
        Some(Login {
            // Another command cannot read the same pipe.
            file: match file.is_file() {
                true => file.to_string_lossy().into_owned(),
                false => Login::UNKNOWN_FILE.to_owned(),
            },
            protocol: listener(&texts).ok()?.1,
            is_of_node: texts.contains_key(ROLES),
        })
    }

    /// # Errors
    /// A line for each invalid key.
    pub fn read(options: &ClientOptions<'_>) -> Result<Self, String> {
        let (texts, provided) =
            config::read_texts(options.file, options.overrides).map_err(lines)?;
        Self::of_texts(options, texts, provided, None)
    }

    /// The file with which a controller logs in at brokers. Their registrations have the addresses.
    pub(super) fn for_brokers(file: &Path) -> Result<Self, String> {
        let (mut texts, provided) = config::read_texts(Some(file), &[]).map_err(lines)?;
        // Such a file would select the login that is meant for controllers.
        if [ROLES, LISTENER_NAMES, MECHANISM]
            .iter()
            .any(|it| texts.contains_key(*it))
        {
            return Err("is the file of a node; name a client's properties file".to_owned());
        }
        texts.remove("bootstrap.servers");
        texts.insert(SERVERS.into(), UNUSED_SERVER.into());
        let options = ClientOptions::default();
        let mut client = Self::of_texts(&options, texts, provided, Some("BROKER_CLIENT"))?;
        client.spelling.add("other controllers", "brokers");
        Ok(client)
    }

    /// `name` replaces the name of the listener, which log lines about certificates show.
    fn of_texts(
        options: &ClientOptions<'_>,
        mut texts: Texts,
        provided: Provided,
        name: Option<&str>,
    ) -> Result<Self, String> {
        if options.is_offline {
            texts.retain(|key, _| !READ.contains(&key.as_str()));
            texts.insert(SERVERS.into(), UNUSED_SERVER.into());
        }
        let (listener, protocol) = listener(&texts)?;
        let listener = name.map_or(listener, str::to_owned);
        let prefix = format!("listener.name.{}.", listener.to_lowercase());
        let keys = ["log.dirs", "log.dir", "metadata.log.dir"];
        let dirs = keys.iter().flat_map(|key| entries(&texts, key));
        let foreign_dirs = dirs.map(PathBuf::from).collect();
        let spelling = Spelling::of(options, &texts, &listener, &prefix);
        texts.extend(options.servers.map(|it| (SERVERS.into(), it.into())));
        let servers = servers(&texts)?;
        let is_node = texts.contains_key(ROLES);
        let extras = match is_node {
            true => Extras::default(),
            false => Extras::read(&texts, &prefix)?,
        };
        let overrides = options.overrides.iter();
        let mut overridden = overrides.filter_map(|it| Some(it.split_once('=')?.0.trim()));
        // The HTTP port in a controller's file is that controller's.
        if is_node && !overridden.clone().any(|key| key == HTTP_KEY) {
            texts.remove(HTTP_KEY);
        }
        let is_timeout = |key| !is_node && [REQUEST_TIMEOUT, API_TIMEOUT].contains(&key);
        let applies = |key| is_kept(key, &prefix) || READ.contains(&key) || is_timeout(key);
        if let Some(key) = overridden.find(|key| !applies(key)) {
            return Err(format!(
                "--override {} has no effect on an observer: remove it",
                quote(key)
            ));
        }
        texts.retain(|key, _| is_kept(key, &prefix));
        // With any authorizer, HTTP allows only what ACLs and super.users allow.
        if entries(&texts, AUTHORIZER).next().is_some() {
            texts.insert(AUTHORIZER.to_owned(), STANDARD_AUTHORIZER.to_owned());
        }
        let of_file = texts.remove(HTTP_KEY);
        if let Some(default) = options.default_http {
            let http = options.http.or(of_file.as_deref()).unwrap_or(default);
            texts.insert(HTTP_KEY.to_owned(), http.to_owned());
        }
        if protocol.has_sasl() {
            add_login(&mut texts, &prefix);
        }
        let config = without_listeners(texts, listener, servers);
        let mut config =
            config.map_err(|findings| spelling.apply(&provided.hide_in(&lines(findings))))?;
        config.provided = provided;
        if let Some(file) = &mut config.jaas_file {
            file.is_for_client = !is_node;
        }
        if let Some(timeout) = extras.request_timeout {
            config.quorum.request_timeout_ms = timeout.as_millis().try_into().unwrap_or(u32::MAX);
        }
        Ok(Self {
            config,
            protocol,
            foreign_dirs,
            extras,
            spelling,
        })
    }

    /// Reads the key stores and the JAAS entry.
    ///
    /// # Errors
    /// A line for each invalid key.
    pub fn load(self) -> Result<Client, String> {
        let (secured, warnings) = self
            .secure()
            .map_err(|it| self.spelling.apply(&self.config.provided.hide_in(&it)))?;
        let warnings = warnings.iter().map(Finding::to_string);
        let mut warnings = Vec::from_iter(warnings.map(|it| self.spelling.apply(&it)));
        if !self.extras.ignored.is_empty() {
            let keys = self.extras.ignored.join(", ");
            warnings.push(format!("These client settings have no effect here: {keys}"));
        }
        let servers = self.config.quorum.bootstrap_servers.clone();
        Ok(Client {
            started: Once::new(),
            settings: PeerSettings {
                entrances: servers.clone(),
                ..peers::settings(&self.config, &HashMap::new(), secured.security.clone())
            },
            servers,
            warnings,
            has_timeout: self.extras.request_timeout.is_some(),
            api_timeout: self.extras.api_timeout,
            config: self.config,
            secured,
            foreign_dirs: self.foreign_dirs,
            spelling: self.spelling,
        })
    }

    fn secure(&self) -> Result<(Secured, Vec<Finding>), String> {
        let (mut secured, warnings) = security::secure(&self.config).map_err(lines)?;
        let scope = self.config.scope(&self.config.controller_listener_names[0]);
        let outgoing = &mut secured.security.outgoing;
        if self.protocol.has_tls() {
            outgoing.tls = Some(kraftd_shell::net::Tls::client(&scope)?);
        }
        if self.protocol.has_sasl() {
            outgoing.login = Some(security::client_login(&scope).map_err(lines)?);
        }
        Ok((secured, warnings))
    }
}

impl Client {
    /// Waits for the first OAUTHBEARER token, if the login needs one. From then on, it keeps
    /// certificates and tokens current.
    ///
    /// # Errors
    /// Why there is no token.
    pub async fn start(&self) -> Result<(), String> {
        let tokens = self.secured.security.tokens();
        if let Some(tokens) = tokens.filter(|it| it.refresh_at().is_none()) {
            let limit = self.api_timeout.unwrap_or(TOKEN_TIMEOUT);
            let late = |_| {
                let ms = limit.as_millis();
                format!(
                    "sasl.oauthbearer.token.endpoint.url gave none within {ms} ms ({API_TIMEOUT})"
                )
            };
            let renewed = tokio::time::timeout(limit, oauth::renew(&tokens)).await;
            let renewed = renewed.map_err(late).flatten();
            renewed.map_err(|reason| format!("Cannot get an OAUTHBEARER token: {reason}"))?;
        }
        self.started
            .call_once(|| self.secured.keep_current(&self.config));
        Ok(())
    }

    /// Replaces the controllers by `servers`, which has the notation of `--bootstrap-controller`.
    pub(super) fn connect_to(&mut self, servers: &str) -> Result<(), String> {
        let options = ClientOptions {
            servers: Some(servers),
            ..ClientOptions::default()
        };
        self.servers = ClientConfig::read(&options)?
            .config
            .quorum
            .bootstrap_servers;
        self.settings.entrances.clone_from(&self.servers);
        self.config
            .quorum
            .bootstrap_servers
            .clone_from(&self.servers);
        Ok(())
    }

    /// From now on, [`Self::reword`] writes `written` in place of `internal`.
    pub fn respell(&mut self, internal: &str, written: &str) {
        self.spelling.add(internal, written);
    }

    /// Gives the settings in an error of a connection the names that this user knows.
    #[must_use]
    pub fn reword(&self, error: &str) -> String {
        self.spelling.apply(error)
    }
}

fn is_kept(key: &str, prefix: &str) -> bool {
    key.starts_with(prefix) || KEPT.iter().any(|it| key.starts_with(it))
}

/// Checks `texts` as those of a controller, and removes its id and its listener.
fn without_listeners(
    mut texts: Texts,
    listener: String,
    servers: String,
) -> Result<Config, Vec<Finding>> {
    let own = [
        ("process.roles", "controller".to_owned()),
        ("node.id", "0".to_owned()),
        ("listeners", format!("{listener}://localhost:0")),
        (
            "listener.security.protocol.map",
            format!("{listener}:PLAINTEXT"),
        ),
        (LISTENER_NAMES, listener),
        (SERVERS, servers),
    ];
    texts.extend(own.map(|(key, text)| (key.to_owned(), text)));
    let mut config = config::of_texts(texts)?.config;
    config.node_id = NodeId::NONE;
    config.listeners.clear();
    config.advertised_listeners.clear();
    Ok(config)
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

fn servers_key(texts: &Texts) -> Option<&'static str> {
    let keys = [SERVERS, "controller.quorum.voters", "bootstrap.controllers"];
    keys.into_iter()
        .find(|key| entries(texts, key).next().is_some())
}

fn servers(texts: &Texts) -> Result<String, String> {
    let key = servers_key(texts).ok_or_else(|| {
        let (why, key) = match texts.contains_key("bootstrap.servers") {
            true => (
                " (bootstrap.servers names brokers)",
                "bootstrap.controllers",
            ),
            false => ("", SERVERS),
        };
        format!("no controller is known{why}: pass --bootstrap-controller, or set {key}")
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
    let name = entries(texts, LISTENER_NAMES).next();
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
            let key = name.map_or("security.protocol", |_| "listener.security.protocol.map");
            format!(
                "{key}: '{}' is not PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
                quote(text)
            )
        })?,
        None => name.and_then(parse).unwrap_or(Plaintext),
    };
    Ok((name.unwrap_or("CONTROLLER").to_uppercase(), protocol))
}

/// The mechanism in a client's file.
fn mechanism(texts: &Texts) -> &str {
    texts.get("sasl.mechanism").map_or("GSSAPI", |it| it.trim())
}

/// Gives a client's SASL keys the names that they have in a server's file.
fn add_login(texts: &mut Texts, prefix: &str) {
    if texts.contains_key(MECHANISM) {
        return;
    }
    let mechanism = mechanism(texts).to_owned();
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
    // Both keys have the same default.
    if texts.remove("sasl.mechanism").is_some() {
        texts.insert(MECHANISM.to_owned(), mechanism);
    }
}
