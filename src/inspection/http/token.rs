//! The random token that opens the page and the API on loopback without a Kafka password.
//!
//! Every user of a machine can connect to loopback. The token proves that a client belongs to the
//! user who has started this process: only that user sees the terminal, or can read the file.

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use hmac::{Hmac, KeyInit as _, Mac as _};
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HeaderValue};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;

/// The file with the token, in the metadata log directory of a controller or in the directory of an
/// observer.
pub const TOKEN_FILE: &str = "kraftd-http-token";
/// The query parameter with which a link brings the token to the page.
pub(super) const TOKEN_PARAMETER: &str = "token";

const RANDOM_BYTES: usize = 24;
const GROUP_AND_OTHERS: u32 = 0o077;

/// A secret that grants access to all routes.
#[derive(Clone)]
pub struct Token(String);

impl Token {
    /// The token that an earlier run has stored in `dir`, so that open pages and scripts outlast a
    /// restart, or else a new one.
    ///
    /// # Errors
    /// The system provides no random bytes.
    pub fn stored_or_new(dir: &Path) -> Result<Self, getrandom::Error> {
        if let Some(stored) = Self::read(&dir.join(TOKEN_FILE)) {
            return Ok(stored);
        }

        let mut random = [0; RANDOM_BYTES];
        getrandom::fill(&mut random)?;
        Ok(Self(BASE64_URL_SAFE_NO_PAD.encode(random)))
    }

    /// The token in `file`, unless another user could have read or chosen it.
    fn read(file: &Path) -> Option<Self> {
        let metadata = fs::symlink_metadata(file).ok()?;
        let is_own = metadata.uid() == rustix::process::geteuid().as_raw();
        if !metadata.is_file() || !is_own || metadata.mode() & GROUP_AND_OTHERS != 0 {
            return None;
        }

        let text = fs::read_to_string(file).ok()?;
        let text = text.trim_end();
        let random = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        (random.len() == RANDOM_BYTES).then(|| Self(text.to_owned()))
    }

    /// Writes the token into `dir`, with mode 0600, and returns the path of its file.
    ///
    /// # Errors
    /// The directory is not writable.
    pub fn store(&self, dir: &Path) -> io::Result<PathBuf> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;

        // A temporary file has mode 0600. The rename also replaces a file that others can read.
        let mut file = tempfile::Builder::new()
            .prefix(TOKEN_FILE)
            .tempfile_in(dir)?;
        writeln!(file, "{}", self.0)?;
        let path = dir.join(TOKEN_FILE);
        file.persist(&path)?;
        Ok(path)
    }

    /// The link that opens the page at `url`.
    #[must_use]
    pub fn link(&self, url: &str) -> String {
        format!("{url}/?{TOKEN_PARAMETER}={}", self.0)
    }

    pub(super) fn matches(&self, text: &[u8]) -> bool {
        self.0.as_bytes().ct_eq(text).into()
    }

    /// Whether a request has the token: as a bearer token, or as the password that a browser has
    /// asked for. Unlike a cookie, a browser sends that password only to the port that has asked.
    pub(super) fn is_in(&self, headers: &HeaderMap) -> bool {
        let authorization = headers.get(AUTHORIZATION);
        let bearer = authorization.and_then(|header| {
            let (scheme, token) = header.to_str().ok()?.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
        });
        let basic = authorization.and_then(parse_basic);
        let password = basic.as_ref().map(|(_, password)| password.as_str());

        let mut offered = bearer.into_iter().chain(password);
        offered.any(|text| self.matches(text.as_bytes()))
    }

    /// A secret for `purpose` that reveals neither the token nor its secrets for other purposes.
    pub(super) fn derive(&self, purpose: &str) -> String {
        let mac = Hmac::<Sha256>::new_from_slice(self.0.as_bytes()).expect("HMAC takes any key");
        let digest = mac.chain_update(purpose).finalize().into_bytes();
        BASE64_URL_SAFE_NO_PAD.encode(&digest[..RANDOM_BYTES])
    }
}

/// The user and the password of basic authentication.
pub(super) fn parse_basic(header: &HeaderValue) -> Option<(String, String)> {
    let (scheme, token) = header.to_str().ok()?.split_once(' ')?;
    let text = String::from_utf8(BASE64_STANDARD.decode(token.trim()).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    scheme
        .eq_ignore_ascii_case("basic")
        .then(|| (user.to_owned(), password.to_owned()))
}
