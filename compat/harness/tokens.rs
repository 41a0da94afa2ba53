//! Signed tokens for OAUTHBEARER, and the key set that verifies them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode, get_current_timestamp};
use serde_json::json;

use super::stores::openssl;

pub(crate) const ISSUER: &str = "https://issuer.test";
pub(crate) const AUDIENCE: &str = "kraftd-test";
const KEY_ID: &str = "key-1";

/// Signs tokens with a key of its own.
pub(crate) struct Issuer {
    dir: PathBuf,
    key: EncodingKey,
    users: &'static [&'static str],
}

impl Issuer {
    /// Writes the key set.
    #[track_caller]
    pub(crate) fn new(dir: &Path, users: &'static [&'static str]) -> Self {
        let path = |name: &str| dir.join(name).display().to_string();
        let (pem, der) = (path("issuer.key"), path("issuer.der"));
        openssl(&["genrsa", "-out", &pem, "2048"]);
        let der_form = ["-traditional", "-outform", "DER", "-out", &der];
        openssl(&[&["rsa", "-in", &pem], &der_form[..]].concat());
        let modulus = openssl(&["rsa", "-in", &pem, "-noout", "-modulus"]);
        let hex = modulus.trim().trim_start_matches("Modulus=");
        let bytes: Vec<u8> = (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex"))
            .collect();
        let key = json!({
            "kty": "RSA", "use": "sig", "alg": "RS256", "kid": KEY_ID,
            "n": URL_SAFE_NO_PAD.encode(bytes), "e": "AQAB",
        });
        let issuer = Self {
            dir: dir.to_owned(),
            users,
            key: EncodingKey::from_rsa_der(&fs::read(der).expect("openssl wrote it")),
        };
        let keys = json!({ "keys": [key] }).to_string();
        fs::write(dir.join("jwks.json"), keys).expect("a writable directory");
        issuer
    }

    /// Writes a token for each user.
    #[track_caller]
    pub(crate) fn issue_all(&self, seconds: i64) {
        for user in self.users {
            self.issue(user, seconds);
        }
    }

    /// Writes a token with this subject and lifetime in seconds to its own file.
    #[track_caller]
    fn issue(&self, subject: &str, seconds: i64) {
        let path = self.dir.join(format!("{subject}.jwt"));
        // Others may read it at any time.
        let new = path.with_extension("new");
        fs::write(&new, self.token(subject, seconds)).expect("a writable directory");
        fs::rename(&new, &path).expect("a writable directory");
    }

    fn token(&self, subject: &str, seconds: i64) -> String {
        let now = i64::try_from(get_current_timestamp()).expect("an i64");
        let claims = json!({
            "iss": ISSUER, "aud": AUDIENCE, "sub": subject, "iat": now, "exp": now + seconds,
        });
        let mut header = Header::new(Algorithm::RS256);
        header.kid = Some(KEY_ID.to_owned());
        encode(&header, &claims, &self.key).expect("an RSA key signs")
    }
}

/// Writes new tokens periodically until it is dropped.
pub(crate) struct Renewal {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Renewal {
    #[track_caller]
    pub(crate) fn start(issuer: Arc<Issuer>, seconds: i64) -> Self {
        issuer.issue_all(seconds);
        let period = Duration::from_secs(seconds.unsigned_abs()) / 6;
        let (stop, stopped) = channel::<()>();
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
                issuer.issue_all(seconds);
            }
        });
        Self {
            stop: Some(stop),
            thread: Some(thread),
        }
    }
}

impl Drop for Renewal {
    fn drop(&mut self) {
        drop(self.stop.take());
        // The directory is removed after this.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
