//! How a browser stays authenticated after it has opened the link with the token.
//!
//! A browser sends a cookie to every port of its host (RFC 6265, section 8.5), but only with
//! requests below the cookie's path. So the link leads to a secret path, and sets the cookie there:
//!
//! ```text
//! /?token=TOKEN  ->  /session/ID/?token=TOKEN  ->  /session/ID/
//! ```
//!
//! Only a request with the token learns the id, so a page on another port cannot make the browser
//! send it the cookie. The id is in the address bar, and opens nothing without the cookie.

use hyper::HeaderMap;
use hyper::header::{COOKIE, HeaderValue, SET_COOKIE};
use hyper::http::request::Parts;
use subtle::ConstantTimeEq as _;

use super::query::Query;
use super::response::{self, Response};
use super::token::{TOKEN_PARAMETER, Token};

const FOLDER: &str = "session";
const COOKIE_NAME: &str = "kraftd-session";

/// The two secrets of a browser. They follow from the token, so they are valid as long as it is.
pub(super) struct Session {
    id: String,
    cookie: String,
}

impl Session {
    pub(super) fn of(token: &Token) -> Self {
        Self {
            id: token.derive("session id"),
            cookie: token.derive("session cookie"),
        }
    }

    /// Whether a request has both the session's path and its cookie.
    pub(super) fn is_in(&self, request: &Parts) -> bool {
        // Other ports can set cookies of the same name, so only the value counts.
        let is_own_cookie = |(_, value): (_, &[u8])| value.ct_eq(self.cookie.as_bytes()).into();
        let has_path = split(request.uri.path()).is_some_and(|(id, _)| self.has_id(id));
        has_path && cookies(&request.headers).any(is_own_cookie)
    }

    fn has_id(&self, id: &str) -> bool {
        self.id.as_bytes().ct_eq(id.as_bytes()).into()
    }

    /// The next redirect for a request of the page whose `query` has the valid token.
    ///
    /// A proxy may add a prefix to all paths. So the targets are relative, and the cookie has no
    /// `Path`: the browser then scopes it to the folder of the URL that sets it.
    pub(super) fn enter(&self, path: &str, query: &Query) -> Response {
        let root = match split(path) {
            Some((id, _)) if self.has_id(id) => return self.set_cookie(query),
            Some(_) => "../../",
            None => "",
        };
        response::redirect(&format!("{root}{FOLDER}/{}/{}", self.id, query.link()))
    }

    fn set_cookie(&self, query: &Query) -> Response {
        let cookie = format!("{COOKIE_NAME}={}; HttpOnly; SameSite=Lax", self.cookie);
        let cookie = HeaderValue::from_str(&cookie).expect("Base64 is ASCII");

        let mut response = response::redirect(&query.with(TOKEN_PARAMETER, "").link());
        response.headers_mut().append(SET_COOKIE, cookie);
        response
    }
}

/// Splits `/session/ID/ROUTE` into the id and `/ROUTE`. Any id will do: the address of an earlier
/// session, or of another user's, still leads to its view after authentication.
pub(super) fn split(path: &str) -> Option<(&str, &str)> {
    let rest = path.strip_prefix('/')?.strip_prefix(FOLDER)?;
    let rest = rest.strip_prefix('/')?;
    Some(rest.split_at(rest.find('/')?))
}

/// The `Set-Cookie` that deletes a cookie with the token itself, if the request has one. kraftd
/// 0.9.0 has set such a cookie for the page's folder, and the browser sends it to every port.
pub(super) fn expire_token_cookie(token: &Token, headers: &HeaderMap) -> Option<HeaderValue> {
    let (name, _) = cookies(headers).find(|(_, value)| token.matches(value))?;
    HeaderValue::from_bytes(&[name, b"=; Max-Age=0"].concat()).ok()
}

/// The names and values of all cookies. They stay bytes, since other ports can set any cookie.
fn cookies(headers: &HeaderMap) -> impl Iterator<Item = (&[u8], &[u8])> {
    let lines = headers.get_all(COOKIE).into_iter();
    let cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    cookies.filter_map(|cookie| {
        let mut parts = cookie.trim_ascii().splitn(2, |byte| *byte == b'=');
        Some((parts.next()?, parts.next()?))
    })
}
