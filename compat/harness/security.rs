//! The configuration of a cluster whose nodes and clients authenticate each other.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::CertificateDer;

use super::stores::{Ca, Store};
use super::tokens::{AUDIENCE, ISSUER, Issuer, Renewal};

/// The users with a certificate, a password and a token.
pub(crate) const USERS: [&str; 6] = [
    "controller-1",
    "controller-2",
    "controller-3",
    "broker",
    "admin",
    GUEST,
];
/// The user without rights.
pub(crate) const GUEST: &str = "guest";
/// The user that requests the state of a quorum: see [`crate::harness`].
pub(crate) const HARNESS: &str = "harness";
/// The listener that only the harness uses.
const HARNESS_LISTENER: &str = "HARNESS";
/// With PLAIN: brokers, controllers and clients reauthenticate repeatedly while they work.
const SESSION_MS: u32 = 3000;
/// Longer than any test.
const TOKEN_SECONDS: i64 = 3600;

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const MODULES: &str = "org.apache.kafka.common.security";
const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer";

/// How a listener authenticates its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// SSL with certificates of both sides.
    Ssl(Store),
    /// SASL_PLAINTEXT with PLAIN.
    Plain,
    /// SASL_SSL with SCRAM-SHA-512.
    Scram,
    /// The same, but controllers use PLAIN among themselves, as Java's have to.
    ScramAndPlain,
    /// SASL_SSL with OAUTHBEARER and signed tokens.
    OAuth,
}

impl Protocol {
    const fn name(self) -> &'static str {
        match self {
            Self::Ssl(_) => "SSL",
            Self::Plain => "SASL_PLAINTEXT",
            Self::Scram | Self::ScramAndPlain | Self::OAuth => "SASL_SSL",
        }
    }

    /// Mechanisms of the listener; clients use the first, and controllers the last.
    const fn mechanisms(self) -> &'static [&'static str] {
        match self {
            Self::Ssl(_) => &[],
            Self::Plain => &["PLAIN"],
            Self::Scram => &["SCRAM-SHA-512"],
            Self::ScramAndPlain => &["SCRAM-SHA-512", "PLAIN"],
            Self::OAuth => &["OAUTHBEARER"],
        }
    }

    pub(crate) fn has_scram(self) -> bool {
        self.mechanisms().contains(&"SCRAM-SHA-512")
    }

    const fn store(self) -> Option<Store> {
        match self {
            Self::Ssl(store) => Some(store),
            Self::Plain => None,
            Self::Scram | Self::ScramAndPlain | Self::OAuth => Some(Store::Pem),
        }
    }
}

/// The password of a user.
pub(crate) fn password(user: &str) -> String {
    format!("{user}-secret")
}

/// Protocol, files and users of one cluster.
pub(crate) struct Security {
    pub(crate) protocol: Protocol,
    /// The users that are not super users.
    pub(crate) ordinary: Vec<&'static str>,
    /// The host on which the nodes listen for each other.
    pub(crate) listener_host: &'static str,
    /// None on listeners without TLS.
    ca: Option<Ca>,
    /// Only with OAUTHBEARER.
    issuer: Option<Arc<Issuer>>,
    dir: PathBuf,
}

impl Security {
    /// Writes all users' stores and tokens into a directory.
    #[track_caller]
    pub(crate) fn new(protocol: Protocol, dir: &Path) -> Self {
        let ca = protocol.store().map(|store| {
            let ca = Ca::new(dir, "ca");
            let keys = USERS.map(|user| ca.issue(user));
            store.convert(&keys, &ca.certificate());
            ca
        });
        let security = Self {
            protocol,
            listener_host: "localhost",
            ordinary: vec![GUEST],
            ca,
            issuer: (protocol == Protocol::OAuth).then(|| Arc::new(Issuer::new(dir, &USERS))),
            dir: dir.to_owned(),
        };
        if let Some(issuer) = &security.issuer {
            issuer.issue_all(TOKEN_SECONDS);
        }
        security
    }

    /// Issues short-lived tokens to all users, and renews them before they expire.
    #[track_caller]
    pub(crate) fn renew_tokens(&self, seconds: i64) -> Renewal {
        let issuer = self.issuer.as_ref().expect("OAUTHBEARER");
        Renewal::start(Arc::clone(issuer), seconds)
    }

    /// See [`Ca::renew`].
    #[track_caller]
    pub(crate) fn renew(&self, user: &str, store: Store) -> (PathBuf, CertificateDer<'static>) {
        let ca = self.ca.as_ref().expect("a protocol with TLS");
        ca.renew(user, store)
    }

    fn url(&self, file: &str) -> String {
        format!("file://{}", self.dir.join(file).display())
    }

    /// The options that a JVM needs to read keys and tokens from these files.
    pub(crate) fn java_options(&self) -> String {
        if self.protocol != Protocol::OAuth {
            return String::new();
        }
        let tokens = USERS.map(|user| self.url(&format!("{user}.jwt"))).join(",");
        let keys = self.url("jwks.json");
        format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={keys},{tokens}")
    }

    /// Replaces the PEM store of a user by one for another host than `localhost`.
    #[track_caller]
    pub(crate) fn issue_for(&self, user: &str, host: &str) {
        self.ca.as_ref().expect("TLS").issue_for(user, host);
    }

    /// Arguments of `format` that create the users of SCRAM.
    pub(crate) fn format_arguments(&self) -> Vec<String> {
        if !self.protocol.has_scram() {
            return Vec::new();
        }
        let user = |user| {
            let password = password(user);
            let value = format!("SCRAM-SHA-512=[name={user},password={password}]");
            ["--add-scram".to_owned(), value]
        };
        USERS.into_iter().flat_map(user).collect()
    }

    /// The listeners of a controller, and the lines that secure them.
    pub(crate) fn controller_lines(&self, id: i32, port: u16, harness_port: u16) -> Vec<String> {
        let listeners = format!("CONTROLLER://{}:{port}", self.listener_host);
        let harness = "listener.name.harness.";
        let module = format!("{MODULES}.plain.PlainLoginModule required");
        let secret = password(HARNESS);
        let mut lines = vec![
            format!("controller.listener.names=CONTROLLER,{HARNESS_LISTENER}"),
            format!("listeners={listeners},{HARNESS_LISTENER}://localhost:{harness_port}"),
            format!("{harness}sasl.enabled.mechanisms=PLAIN"),
            format!("{harness}plain.sasl.jaas.config={module} user_{HARNESS}=\"{secret}\";"),
        ];
        lines.extend(self.common_lines());
        // Further controllers share the users of the first three.
        let user = format!("controller-{}", (id - 1) % 3 + 1);
        lines.extend(self.server_lines("controller", &user));
        if let Some(mechanism) = self.protocol.mechanisms().last() {
            lines.push(format!("sasl.mechanism.controller.protocol={mechanism}"));
        }
        if self.protocol == Protocol::Plain {
            let session = format!("connections.max.reauth.ms={SESSION_MS}");
            lines.push(format!("listener.name.controller.{session}"));
        }
        lines
    }

    /// The same for the broker.
    pub(crate) fn broker_lines(&self, port: u16) -> Vec<String> {
        let mut lines = vec![
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners=CLIENTS://{}:{port}", self.listener_host),
            "inter.broker.listener.name=CLIENTS".to_owned(),
        ];
        lines.extend(self.common_lines());
        lines.extend(self.server_lines("controller", "broker"));
        lines.extend(self.server_lines("clients", "broker"));
        if let Some(mechanism) = self.protocol.mechanisms().first() {
            lines.push(format!("sasl.mechanism.controller.protocol={mechanism}"));
            lines.push(format!("sasl.mechanism.inter.broker.protocol={mechanism}"));
        }
        lines
    }

    fn common_lines(&self) -> Vec<String> {
        let name = self.protocol.name();
        let map = format!("CONTROLLER:{name},CLIENTS:{name},{HARNESS_LISTENER}:SASL_PLAINTEXT");
        let users = USERS.into_iter();
        let users = users.filter(|user| !self.ordinary.contains(user));
        let users: Vec<String> = users
            .chain([HARNESS])
            .map(|user| format!("User:{user}"))
            .collect();
        vec![
            format!("listener.security.protocol.map={map}"),
            format!("authorizer.class.name={AUTHORIZER}"),
            format!("super.users={}", users.join(";")),
            "delegation.token.secret.key=token-secret".to_owned(),
        ]
    }

    /// The settings of a listener, and of outgoing logins to listeners of the same name.
    fn server_lines(&self, listener: &str, user: &str) -> Vec<String> {
        let mut lines = self.store_lines(user);
        if matches!(self.protocol, Protocol::Ssl(_)) {
            lines.push("ssl.client.auth=required".to_owned());
            let rule = "RULE:^CN=([^,]*),O=kraftd$/$1/";
            lines.push(format!("ssl.principal.mapping.rules={rule}"));
        }
        let mechanisms = self.protocol.mechanisms();
        if !mechanisms.is_empty() {
            lines.push(format!("sasl.enabled.mechanisms={}", mechanisms.join(",")));
        }
        for mechanism in mechanisms {
            let mut users = String::new();
            if *mechanism == "PLAIN" {
                for user in USERS {
                    let password = password(user);
                    write!(users, " user_{user}=\"{password}\"").expect("a string");
                }
            }
            let entry = entry(mechanism, user, &users);
            let prefix = mechanism.to_lowercase();
            lines.push(format!("{prefix}.sasl.jaas.config={entry}"));
        }
        if self.protocol == Protocol::OAuth {
            let validator = format!("{OAUTH}.OAuthBearerValidatorCallbackHandler");
            let login = format!("{OAUTH}.OAuthBearerLoginCallbackHandler");
            lines.extend([
                format!("oauthbearer.sasl.server.callback.handler.class={validator}"),
                format!("oauthbearer.sasl.login.callback.handler.class={login}"),
                format!(
                    "sasl.oauthbearer.jwks.endpoint.url={}",
                    self.url("jwks.json")
                ),
                format!("sasl.oauthbearer.expected.issuer={ISSUER}"),
                format!("sasl.oauthbearer.expected.audience={AUDIENCE}"),
                self.token_line(user),
            ]);
        }
        let lines = lines.into_iter();
        lines
            .map(|line| format!("listener.name.{listener}.{line}"))
            .collect()
    }

    fn store_lines(&self, user: &str) -> Vec<String> {
        let store = self.protocol.store();
        let file = |name: &str| self.dir.join(format!("{name}.pem"));
        store.map_or_else(Vec::new, |store| store.lines(&file(user), &file("ca")))
    }

    fn token_line(&self, user: &str) -> String {
        let token = self.url(&format!("{user}.jwt"));
        format!("sasl.oauthbearer.token.endpoint.url={token}")
    }

    /// The guest's file, but with a login by delegation token.
    #[track_caller]
    pub(crate) fn token_file(&self, id: &str, hmac: &str) -> PathBuf {
        let text = fs::read_to_string(self.client_file(GUEST)).expect("written before");
        let (user, password) = (format!("\"{GUEST}\""), format!("\"{}\"", password(GUEST)));
        let text = text.replace(&user, &format!("\"{id}\" tokenauth=\"true\""));
        let text = text.replace(&password, &format!("\"{hmac}\""));
        let path = self.dir.join("token.properties");
        fs::write(&path, text).expect("a writable directory");
        path
    }

    /// Writes the file for `--command-config` and other clients; returns its path.
    #[track_caller]
    pub(crate) fn client_file(&self, user: &str) -> PathBuf {
        let mut lines = vec![format!("security.protocol={}", self.protocol.name())];
        lines.extend(self.store_lines(user));
        if let Some(mechanism) = self.protocol.mechanisms().first() {
            lines.push(format!("sasl.mechanism={mechanism}"));
            lines.push(format!("sasl.jaas.config={}", entry(mechanism, user, "")));
        }
        if self.protocol == Protocol::OAuth {
            let login = format!("{OAUTH}.OAuthBearerLoginCallbackHandler");
            lines.push(format!("sasl.login.callback.handler.class={login}"));
            lines.push(self.token_line(user));
        }
        let path = self.dir.join(format!("{user}.properties"));
        fs::write(&path, lines.join("\n") + "\n").expect("a writable directory");
        path
    }
}

/// The JAAS entry with which a user logs in, and the users that it accepts.
fn entry(mechanism: &str, user: &str, users: &str) -> String {
    let module = match mechanism {
        "PLAIN" => "plain.PlainLoginModule",
        "OAUTHBEARER" => return format!("{OAUTH}.OAuthBearerLoginModule required;"),
        _ => "scram.ScramLoginModule",
    };
    let password = password(user);
    format!("{MODULES}.{module} required username=\"{user}\" password=\"{password}\"{users};")
}
