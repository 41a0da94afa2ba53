//! Endpoints of keys and tokens: URLs and the TLS options for them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use hyper::Uri;
use hyper::http::uri::Scheme;
use kraftd_core::types::Host;

use super::proxy::{Proxies, bracketed};
use kraftd_config::Severity;
use kraftd_config::jvm::Options;
use kraftd_config::report::Report;

const ALLOWED_URLS_PROPERTY: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

/// A URL in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// A `file:` URL.
    File(PathBuf),
    /// An `http:` or `https:` URL.
    Http(HttpUrl),
}

/// An `http:` or `https:` URL.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpUrl {
    /// Whether the scheme is `https:`.
    pub is_tls: bool,
    /// A name or address, IPv6 without brackets.
    pub host: String,
    /// The port; 80 or 443 if the URL has none.
    pub port: u16,
    /// The path and the query of the URL.
    pub target: String,
}

/// Why a URL is invalid. It holds no part of the URL, which may contain a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    #[error("is required")]
    Empty,
    #[error("is not a URL")]
    Malformed,
    #[error("has no absolute path")]
    RelativePath,
    #[error("has a scheme other than https, http and file")]
    UnsupportedScheme,
    #[error("has no host")]
    NoHost,
    #[error("has a user name, which is not used")]
    UserInfo,
    #[error("has an invalid port")]
    InvalidPort,
}

/// The options `ssl...` of a JAAS entry: Kafka uses them for the identity provider instead of the
/// TLS settings of the listener.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Trust(pub BTreeMap<String, String>);

impl std::fmt::Debug for Trust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Trust {
    pub(super) fn new(options: &BTreeMap<String, String>) -> Self {
        let mut ssl = options.clone();
        // Java always compares the provider's name with its certificate.
        ssl.retain(|key, _| key.starts_with("ssl.") && !key.starts_with("ssl.endpoint."));
        Self(ssl)
    }
}

/// Adds a finding on `key` if the JVM has the list `property`, and `entry` is not in it. Unlike in
/// Java, everything is allowed without the property.
pub(super) fn check_allowed(
    report: &mut Report<'_>,
    key: &str,
    entry: &str,
    jvm: &Options,
    property: &str,
) {
    if let Some(list) = jvm.property(property)
        && !list.split(',').any(|allowed| allowed.trim() == entry)
    {
        let rule = format!("is not in -D{property}");
        let fix = "add the exact URL to that JVM option";
        report.add_hidden(Severity::Error, key, &rule, fix);
    }
}

impl Endpoint {
    /// Reads the URL in `key`. If it is invalid, adds a finding and returns `None`.
    pub(super) fn read(report: &mut Report<'_>, key: &str, jvm: &Options) -> Option<Self> {
        let text = report.scope.text(key).unwrap_or_default();
        let fix = "set it to a URL that starts with https:// or file:/";
        let endpoint = Self::parse(text.trim())
            .map_err(|error| report.add_hidden(Severity::Error, key, &error.to_string(), fix))
            .ok()?;
        check_allowed(report, key, text.trim(), jvm, ALLOWED_URLS_PROPERTY);

        let Self::Http(url) = &endpoint else {
            return Some(endpoint);
        };
        if !url.is_tls && !url.is_loopback() {
            let rule = "is not encrypted, so others on the network can read and change its \
                responses";
            report.add_hidden(Severity::Warning, key, rule, "use https");
        }
        if let Err(error) = Proxies::new(jvm).select(url.is_tls, &url.host) {
            let fix = "set an HTTP proxy in -Dhttps.proxyHost or -Dhttp.proxyHost, or add the host \
                       to -Dhttp.nonProxyHosts";
            report.add_hidden(Severity::Unsupported, key, &error.to_string(), fix);
        }
        Some(endpoint)
    }

    fn parse(text: &str) -> Result<Self, UrlError> {
        if text.is_empty() {
            return Err(UrlError::Empty);
        }
        let (scheme, rest) = text.split_once(':').ok_or(UrlError::Malformed)?;
        if !scheme.eq_ignore_ascii_case("file") {
            return HttpUrl::parse(text).map(Self::Http);
        }

        // As in Java, escapes are not decoded, and a host, a query or a fragment is ignored.
        let path = match rest.strip_prefix("//") {
            Some(rest) => rest.find('/').map(|start| &rest[start..]),
            None => Some(rest),
        };
        let path = path.unwrap_or_default();
        let path = path.split(['?', '#']).next().unwrap_or_default();
        if !path.starts_with('/') {
            return Err(UrlError::RelativePath);
        }
        Ok(Self::File(path.into()))
    }
}

impl HttpUrl {
    /// Parses an `http:` or `https:` URL.
    ///
    /// # Errors
    /// The violated rule.
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        let text = text.split('#').next().unwrap_or_default();
        let url: Uri = text.parse().map_err(|_| UrlError::Malformed)?;
        let is_tls = match url.scheme() {
            Some(scheme) if *scheme == Scheme::HTTPS => true,
            Some(scheme) if *scheme == Scheme::HTTP => false,
            _ => return Err(UrlError::UnsupportedScheme),
        };

        let authority = url.authority().ok_or(UrlError::NoHost)?;
        if authority.as_str().contains('@') {
            return Err(UrlError::UserInfo);
        }
        let host = authority.host().trim_matches(['[', ']']);
        if host.is_empty() {
            return Err(UrlError::NoHost);
        }
        let port = match authority.port() {
            Some(port) => port.as_u16(),
            None if authority.as_str() != authority.host() => return Err(UrlError::InvalidPort),
            None if is_tls => 443,
            None => 80,
        };

        let target = url.path_and_query().map_or("", |target| target.as_str());
        let root = if target.starts_with('/') { "" } else { "/" };
        Ok(Self {
            is_tls,
            host: host.to_owned(),
            port,
            target: format!("{root}{target}"),
        })
    }

    fn is_loopback(&self) -> bool {
        Host::new(&self.host).is_loopback()
    }

    /// The host and port in the form of `Host` headers and URLs.
    #[must_use]
    pub fn authority(&self) -> String {
        let host = bracketed(&self.host);
        match (self.is_tls, self.port) {
            (true, 443) | (false, 80) => host,
            (_, port) => format!("{host}:{port}"),
        }
    }
}

/// Formats the URL for the log, without the query, which may contain a secret.
impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => write!(f, "file:{}", path.display()),
            Self::Http(url) => url.fmt(f),
        }
    }
}

/// Formats the URL for the log, without the query, which may contain a secret.
impl std::fmt::Display for HttpUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let scheme = if self.is_tls { "https" } else { "http" };
        let path = self.target.split('?').next().unwrap_or_default();
        write!(f, "{scheme}://{}{path}", self.authority())
    }
}

/// The debug output omits the query too, since errors contain URLs.
impl std::fmt::Debug for HttpUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_split_into_host_port_and_path() {
        for (text, expected) in [
            ("file:/etc/keys.json", "file:/etc/keys.json"),
            ("FILE:///etc/keys.json?x#y", "file:/etc/keys.json"),
            ("file://host/etc/a%20b", "file:/etc/a%20b"),
            ("https://idp", "https://idp/"),
            (
                "HTTPS://idp:8443/keys?token=secret#x",
                "https://idp:8443/keys",
            ),
            ("http://[::1]:80/keys", "http://[::1]/keys"),
            ("https://idp:443", "https://idp/"),
            ("https://idp?x=y", "https://idp/"),
        ] {
            let endpoint = Endpoint::parse(text);
            assert_eq!(
                endpoint.map(|it| it.to_string()).as_deref(),
                Ok(expected),
                "{text}"
            );
        }
        let url = HttpUrl::parse("https://idp/keys?x=y").unwrap();
        assert_eq!((url.port, url.target.as_str()), (443, "/keys?x=y"));
    }

    #[test]
    fn unusable_url_rejected() {
        for text in [
            "",
            "keys.json",
            "file:",
            "file:keys.json",
            "file://host",
            "ftp://host/keys",
            "https:",
            "https://",
            "https://:443/",
            "https://host:99999/",
            "https://host:/",
            "https://host:x/",
            "https://me:secret@host/",
            "https://a b/",
            "//host/keys",
            "/keys",
            "https:/keys",
        ] {
            assert!(Endpoint::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_loopback_hosts_need_no_encryption() {
        for (host, is_loopback) in [
            ("localhost", true),
            ("127.0.0.9", true),
            ("[::1]", true),
            ("127.0.0.1.example.com", false),
            ("10.0.0.1", false),
        ] {
            let url = HttpUrl::parse(&format!("http://{host}/")).unwrap();
            assert_eq!(url.is_loopback(), is_loopback, "{host}");
        }
    }
}
