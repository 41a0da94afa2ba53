//! The proxy for a URL, selected by the system properties of a JVM.

use std::fmt;

use kraftd_core::types::quote;

use kraftd_config::jvm::Options;

/// The patterns of loopback hosts. Java adds them to every `http.nonProxyHosts` that is not empty.
const LOOPBACK_PATTERNS: &str = "localhost|127.*|[::1]|0.0.0.0|[::0]";

/// The proxies of a JVM. By default, there are none.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    has_socks: bool,
    /// Patterns of the hosts that need no proxy, in lower case and separated by `|`.
    direct: String,
}

/// The address of an HTTP proxy.
#[derive(Clone)]
pub struct Proxy {
    /// A name or address, IPv6 without brackets.
    pub host: String,
    /// The proxy's port; 80 for `http:` and 443 for `https:` if no property sets it.
    pub port: u16,
    property: String,
}

/// Java would reach a URL through a SOCKS proxy. The message follows the URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("needs the SOCKS proxy of -DsocksProxyHost, which kraftd does not support")]
pub struct SocksUnsupported;

impl Proxies {
    /// Reads the hosts and ports of the proxies, and `http.nonProxyHosts`, from the JVM options.
    #[must_use]
    pub fn new(jvm: &Options) -> Self {
        let direct = match jvm.property("http.nonProxyHosts") {
            Some("") => String::new(),
            hosts => format!(
                "{}|{LOOPBACK_PATTERNS}",
                hosts.unwrap_or_default().to_lowercase()
            ),
        };
        let socks_host = jvm.property("socksProxyHost");
        Self {
            http: Proxy::new(jvm, "http.proxy", 80),
            https: Proxy::new(jvm, "https.proxy", 443),
            has_socks: socks_host.is_some_and(|host| !host.is_empty()),
            direct,
        }
    }

    /// The proxy for requests to `host`; `None` for a direct connection.
    ///
    /// # Errors
    /// If Java would use a SOCKS proxy.
    pub fn select(&self, is_tls: bool, host: &str) -> Result<Option<&Proxy>, SocksUnsupported> {
        let host = bracketed(host).to_lowercase();
        let mut direct_hosts = self.direct.split('|');
        if direct_hosts.any(|pattern| matches(pattern, &host)) {
            return Ok(None);
        }

        let proxy = if is_tls { &self.https } else { &self.http };
        match proxy {
            None if self.has_socks => Err(SocksUnsupported),
            proxy => Ok(proxy.as_ref()),
        }
    }
}

/// A host as it is written in a URL: an IPv6 address has brackets. It keeps its spelling, because
/// Java compares URLs with patterns as texts.
pub(super) fn bracketed(host: &str) -> String {
    if host.contains(':') {
        format!("[{host}]")
    } else {
        host.to_owned()
    }
}

/// Whether `host` matches a pattern of `http.nonProxyHosts`. `*` is a wildcard only at the ends of
/// a pattern.
fn matches(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(rest), Some(_)) => host.contains(rest.strip_suffix('*').unwrap_or_default()),
        (Some(end), None) => host.ends_with(end),
        (None, Some(start)) => host.starts_with(start),
        (None, None) => host == pattern,
    }
}

impl Proxy {
    /// Reads the proxy of one scheme from the JVM options. The older `proxyHost` and `proxyPort`
    /// apply to both schemes.
    fn new(jvm: &Options, prefix: &str, default_port: u16) -> Option<Self> {
        let (used, other, host) = [(prefix, "proxy"), ("proxy", prefix)]
            .into_iter()
            .filter_map(|(used, other)| Some((used, other, jvm.property(&format!("{used}Host"))?)))
            .find(|(_, _, host)| !host.is_empty())?;
        let port = |prefix: &str| {
            let port = jvm.property(&format!("{prefix}Port"))?.parse().ok();
            port.filter(|port: &u16| *port != 0)
        };
        Some(Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port(used).or_else(|| port(other)).unwrap_or(default_port),
            property: format!("{used}Host"),
        })
    }
}

/// Formats the proxy for the log, without a user and password that were put before the host by
/// mistake.
impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = match self.host.rsplit_once('@') {
            Some((_, host)) => format!("[hidden]@{}", quote(host)),
            None => quote(&bracketed(&self.host)),
        };
        write!(f, "{host}:{} (-D{})", self.port, self.property)
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
