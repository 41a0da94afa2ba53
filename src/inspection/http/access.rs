//! Who may read what: the `Host` header, the token, basic authentication (RFC 7617) and ACLs.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::http::request::Parts;
use hyper::{HeaderMap, StatusCode};
use kraftd_core::controller::security::authorize::{
    self, ALLOW, Audit, AuthorizerRules, OPERATION_ALL, Operation, Requester, Resource,
};
use kraftd_core::image::Acls;
use kraftd_core::node::PublishedState;
use kraftd_core::types::{Principal, quote};
use kraftd_network::server::Warnings;
use kraftd_network::server::metrics::METRICS;
use kraftd_network::server::security::Security;
use kraftd_security::auth::is_scram_password;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::guesses::Guesses;
use super::response::Error;
use super::session::Session;
use super::settings::{LISTENER, Level, Settings};
use super::token::{Token, parse_basic};
use super::workers::Workers;

/// How long a connection may repeat a password without another check, which takes milliseconds.
const LOGIN_TIME: Duration = Duration::from_secs(30);
/// The delay of the response to a wrong password.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// The permissions that routes need: metrics need the first, and the metadata needs all.
const PERMISSIONS: [(Operation, Resource<'_>, &str); 3] = [
    (
        Operation::Describe,
        Resource::Cluster,
        "Describe on the cluster",
    ),
    (
        Operation::DescribeConfigs,
        Resource::Cluster,
        "DescribeConfigs on the cluster",
    ),
    (
        Operation::DescribeConfigs,
        Resource::Topic("*"),
        "DescribeConfigs on the topic *",
    ),
];

/// The client of one connection.
pub(super) struct Client {
    address: SocketAddr,
    /// Set once the client was allowed more than a health check.
    pub(super) is_admitted: AtomicBool,
    /// The last accepted `Authorization` header, and the time of its check.
    login: Mutex<Option<(HeaderValue, Instant)>>,
    /// The user that the client's certificate names.
    certified: OnceLock<String>,
}

impl Client {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self {
            address,
            is_admitted: AtomicBool::new(false),
            login: Mutex::default(),
            certified: OnceLock::new(),
        }
    }

    /// Stores the principal from the TLS handshake, which is anonymous unless a certificate
    /// authenticates the client.
    pub(super) fn certify(&self, principal: Principal) {
        if principal != Principal::default() {
            self.certified.get_or_init(|| principal.name);
        }
    }
}

/// Checks requests before they are executed.
pub(super) struct Access {
    pub(super) settings: Settings,
    pub(super) security: Security,
    pub(super) token: Option<Token>,
    logins: Workers,
    guesses: Arc<Guesses>,
    warnings: Arc<Warnings>,
}

impl Access {
    pub(super) fn new(mut settings: Settings, security: Security, token: Option<Token>) -> Self {
        if token.is_some() {
            settings.anonymous = settings.anonymous.min(Level::Metrics);
        }
        Self {
            settings,
            security,
            token,
            logins: Workers::new(1),
            guesses: Arc::default(),
            warnings: Arc::new(Warnings::new(Instant::now())),
        }
    }

    /// The routes that a request may read without a password.
    pub(super) fn level_without_password(&self, request: &Parts) -> Level {
        match &self.token {
            Some(token) if token.is_in(&request.headers) => Level::All,
            Some(token) if Session::of(token).is_in(request) => Level::All,
            _ => self.settings.anonymous,
        }
    }

    /// Checks the `Host` header. Browsers always send it; load balancers that check with HTTP/1.0
    /// do not.
    pub(super) fn check_host(&self, headers: &HeaderMap) -> Result<(), Error> {
        for host in headers.get_all(HOST) {
            let host = host.to_str().unwrap_or_default();
            if !self.settings.is_own_host(host) {
                let host = quote(host);
                let message = format!("Unknown host '{host}': add its name to kraftd.http.hosts.");
                return Err(Error::new(StatusCode::MISDIRECTED_REQUEST, message));
            }
        }
        Ok(())
    }

    /// Checks that the client may read routes of this level.
    pub(super) async fn check(
        &self,
        level: Level,
        request: &Parts,
        client: &Client,
        published: Arc<PublishedState>,
        rules: Option<&AuthorizerRules>,
    ) -> Result<(), Error> {
        if level <= self.level_without_password(request) {
            return Ok(());
        }
        if !self.settings.address.is_private() {
            let message = "This route requires authentication, and passwords require HTTPS: use \
                           https:// in kraftd.http.listener, or allow anonymous access with \
                           kraftd.http.anonymous.";
            return Err(Error::new(StatusCode::FORBIDDEN, message));
        }

        // An old snapshot may have users and permissions that were deleted since.
        if !published.is_current && published.local_log_image.is_none() {
            return Err(Error::unavailable(
                "This node cannot authenticate users until it has caught up with the metadata log.",
            ));
        }

        // If a certificate lacks the permissions, status 401 makes a browser ask for a password.
        let headers = &request.headers;
        let (name, denial) = match client.certified.get() {
            Some(name) if !headers.contains_key(AUTHORIZATION) => {
                (name.clone(), StatusCode::UNAUTHORIZED)
            }
            _ => (
                self.log_in(headers, client, Arc::clone(&published)).await?,
                StatusCode::FORBIDDEN,
            ),
        };

        let principal = Principal {
            name,
            ..Principal::default()
        };
        let acls = published.quorum_auth_image().acls();
        let requester = Requester {
            principal: &principal,
            address: Some(client.address.ip().to_canonical()),
            api_name: LISTENER,
        };

        let needed = if level == Level::All {
            &PERMISSIONS[..]
        } else {
            &PERMISSIONS[..1]
        };
        let audit = Audit::AllowedAndDenied;
        for &(operation, resource, name) in needed {
            if !authorize::allows(rules, acls, requester, (operation, resource), audit) {
                let message = format!("{principal} needs the permission {name}.");
                return Err(Error::new(denial, message));
            }
        }

        // The page and the API show all topics and groups, or none.
        if level == Level::All && rules.is_some_and(|rules| hides_any(rules, acls, requester)) {
            let message = format!(
                "The ACLs hide a topic or a group from {principal}, and this route shows all of \
                 them."
            );
            return Err(Error::new(denial, message));
        }
        Ok(())
    }

    /// The error for a request without valid credentials.
    pub(super) fn unauthorized(&self) -> Error {
        let message = if self.token.is_some() {
            "Log in with this node's token as the password, under any name. The node has printed \
             it to its terminal, or has logged the path of its file. The name and password of a \
             SCRAM user, or of a controller's PLAIN user, work too."
        } else {
            "Log in with the name and password of a SCRAM or PLAIN user."
        };
        Error::new(StatusCode::UNAUTHORIZED, message)
    }

    /// Checks the password of basic authentication, and returns the name of the user.
    async fn log_in(
        &self,
        headers: &HeaderMap,
        client: &Client,
        published: Arc<PublishedState>,
    ) -> Result<String, Error> {
        let rejected = || self.unauthorized();
        let header = headers.get(AUTHORIZATION).ok_or_else(rejected)?;
        let (user, password) = parse_basic(header).ok_or_else(rejected)?;

        let mut last = client.login.lock().await;
        // The known header is removed first, so that a connection gets only one fast comparison.
        let known = last.take().filter(|(known, _)| known == header);
        if matches!(&known, Some((_, checked_at)) if checked_at.elapsed() < LOGIN_TIME) {
            *last = known;
            return Ok(user);
        }

        let guesses = Arc::clone(&self.guesses);
        let is_guess = known.is_none();
        let pair = guesses.pair(client.address.ip(), &user);
        let name = user.clone();
        let is_plain = self.security.accepts_plain(&user, &password);
        let warnings = Arc::clone(&self.warnings);
        let address = client.address;

        // Every attempt takes the time of a hash, and is logged even if the client disconnects.
        let check = move || {
            // The limit is checked on the only worker, so that parallel requests get no further
            // attempts.
            if is_guess {
                guesses.admit(pair, Instant::now())?;
            }
            let is_valid =
                is_scram_password(published.quorum_auth_image(), &name, &password) || is_plain;
            if !is_valid {
                guesses.count(pair, Instant::now());
                METRICS.count_failed_login();
                let reason = format!("unknown user '{}' or wrong password", quote(&name));
                warnings.warn(address, LISTENER, &reason);
            }
            Ok::<_, Error>(is_valid)
        };

        if self.logins.run(check).await?? {
            *last = Some((header.clone(), Instant::now()));
            return Ok(user);
        }
        sleep(FAILURE_DELAY).await;
        Err(rejected())
    }
}

/// Whether the ACLs deny `requester` the description of a topic or a group, although it has the
/// permission for the topic `*`.
fn hides_any(rules: &AuthorizerRules, acls: &Acls, requester: Requester<'_>) -> bool {
    let is_allowed = |operation, resource| {
        let permission = (operation, resource);
        authorize::allows(Some(rules), acls, requester, permission, Audit::Nothing)
    };
    let (topic_type, _) = Resource::Topic("").type_and_name();
    let (group_type, _) = Resource::Group("").type_and_name();
    let principal = requester.principal.to_string();

    acls.in_order().any(|acl| {
        let resource = match acl.resource_type {
            found if found == topic_type => Resource::Topic(&acl.resource_name),
            found if found == group_type => Resource::Group(&acl.resource_name),
            _ => return false,
        };

        let is_for_requester = acl.principal == principal || acl.principal == "User:*";
        if acl.permission_type != ALLOW && is_for_requester {
            // A denial of another operation, such as Write, hides nothing.
            [Operation::Describe, Operation::DescribeConfigs]
                .into_iter()
                .filter(|operation| [operation.code(), OPERATION_ALL].contains(&acl.operation))
                .any(|operation| !is_allowed(operation, resource))
        } else {
            // The permission for `*` may come only from `allow.everyone.if.no.acl.found`, which
            // does not apply to a topic that has an ACL.
            rules.allow_everyone_if_no_acl_found
                && acl.resource_type == topic_type
                && !is_allowed(Operation::DescribeConfigs, resource)
        }
    })
}

/// Rejects cross-site requests: other web pages may link here, but not make a browser send requests
/// in the background.
pub(super) fn check_site(headers: &HeaderMap) -> Result<(), Error> {
    let has = |name, value: &str| headers.get(name).is_some_and(|header| header == value);
    if has("sec-fetch-site", "cross-site") && !has("sec-fetch-dest", "document") {
        let message = "Cross-site request rejected.";
        return Err(Error::new(StatusCode::FORBIDDEN, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    use kraftd_security::auth::{Credentials, NoCredentials};

    use super::*;

    const FILE: &str = "process.roles=controller\nnode.id=1\ncontroller.listener.names=C\n\
        listeners=C://localhost:1\ncontroller.quorum.voters=1@localhost:1\n\
        listener.security.protocol.map=C:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
        sasl.mechanism.controller.protocol=PLAIN\nlistener.name.c.plain.sasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required \
        username=ann password=pw user_ann=pw;";

    /// Opens no socket.
    fn access(listener: &str, anonymous: Option<&str>) -> Option<Access> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, FILE).unwrap();
        let mut more = vec![format!("kraftd.http.listener={listener}")];
        more.extend(anonymous.map(|it| format!("kraftd.http.anonymous={it}")));
        let config = kraftd_config::load(file.path(), &more).unwrap().config;
        let credentials: Arc<dyn Credentials> = Arc::new(NoCredentials);
        let (security, _) = kraftd_network::server::security::load(&config, &credentials).unwrap();
        Some(Access::new(
            Settings::load(&config).ok()?.0?,
            security,
            None,
        ))
    }

    #[tokio::test]
    async fn password_rejected_on_insecure_connection() {
        assert!(access(":1", None).is_none(), "HTTPS without a key store");
        let client = Client::new(([127, 0, 0, 1], 1).into());
        for (listener, anonymous, level, login, status) in [
            ("http://:1", None, Level::Metrics, "ann:pw", 403),
            ("http://:1", Some("metrics"), Level::Metrics, "", 200),
            ("http://:1", Some("metrics"), Level::All, "ann:pw", 403),
            ("localhost:1", Some("health"), Level::All, "ann:pw", 200),
            ("localhost:1", Some("health"), Level::All, "ann:no", 401),
            ("localhost:1", Some("health"), Level::All, "ann:pw", 503),
        ] {
            let header = format!("Basic {}", BASE64_STANDARD.encode(login));
            let request = hyper::Request::get("/").header(AUTHORIZATION, header);
            let (request, ()) = request.body(()).unwrap().into_parts();
            let access = access(listener, anonymous).unwrap();
            let published = PublishedState {
                is_current: status != 503,
                ..PublishedState::empty()
            };
            let checked = access
                .check(level, &request, &client, published.into(), None)
                .await;
            assert_eq!(
                checked.map_or_else(|it| it.status.as_u16(), |()| 200),
                status,
                "{listener} {login}"
            );
        }
    }
}
