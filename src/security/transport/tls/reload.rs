//! Detects changed configs, keystores and truststores, and reloads them.

use std::os::unix::fs::MetadataExt as _;
use std::sync::{Mutex, PoisonError};

use rustls::pki_types::UnixTime;

use super::error::TlsConfigError;
use super::load::{Loaded, load};
use super::self_test::SelfTest;
use super::settings::Usage;
use super::{changes, words};
use kraftd_config::report::{Problem, Report};
use kraftd_config::{Scope, Secret};

/// The configs that the Java controller can change at runtime. It stores changes of other configs
/// without applying them.
const KEYS: [&str; 10] = [
    "ssl.keystore.type",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.password",
    "ssl.truststore.type",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.certificates",
];

/// Identifies one state of a file: device, inode, length, time of the last change, and permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp([u64; 3], [i64; 2], [u32; 3]);

impl Stamp {
    /// Reads the stamp of a file; `None` if the file is missing or inaccessible.
    fn of(path: &str) -> Option<Self> {
        let file = std::fs::metadata(path).ok()?;
        Some(Self(
            [file.dev(), file.ino(), file.len()],
            [file.mtime(), file.mtime_nsec()],
            [file.mode(), file.uid(), file.gid()],
        ))
    }
}

/// One state of the configs and files.
#[derive(Clone, Debug, PartialEq, Eq)]
struct State {
    /// The values of [`KEYS`].
    texts: Vec<Option<Secret>>,
    key_store: Option<Stamp>,
    trust_store: Option<Stamp>,
}

impl State {
    fn new(scope: &Scope, texts: Vec<Option<Secret>>) -> Self {
        let stamp = |key| Stamp::of(&scope.set(key)?.0);
        Self {
            texts,
            key_store: stamp("ssl.keystore.location"),
            trust_store: stamp("ssl.truststore.location"),
        }
    }
}

/// The state that was loaded or rejected last.
#[derive(Debug)]
struct Seen {
    state: State,
    /// When to load the state again, if it was rejected because its certificate is not valid yet.
    retry_at: Option<UnixTime>,
}

/// Watches the configs and files of one listener.
#[derive(Debug)]
pub(super) struct Watch {
    /// The configs at the start.
    scope: Scope,
    usage: Usage,
    self_test: Option<SelfTest>,
    seen: Mutex<Seen>,
}

impl Watch {
    /// Starts to watch the configs and files. It must be called before the first load to detect
    /// later changes.
    pub(super) fn new(scope: &Scope, usage: Usage, self_test: Option<SelfTest>) -> Self {
        let state = State::new(scope, texts(scope));
        Self {
            scope: scope.clone(),
            usage,
            self_test,
            seen: Mutex::new(Seen {
                state,
                retry_at: None,
            }),
        }
    }

    /// Reloads everything if a config or a file has changed since the last call; `None` if not.
    ///
    /// # Errors
    /// Why the changed state is unusable, once per state.
    pub(super) fn load(
        &self,
        scope: &Scope,
        old: &Loaded,
        now: UnixTime,
    ) -> Result<Option<Loaded>, TlsConfigError> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let texts = texts(scope);
        let scope = self.scope.with(changed(scope, &texts));
        let state = State::new(&scope, texts);
        let is_due = seen.retry_at.is_some_and(|time| time <= now);
        if state == seen.state && !is_due {
            return Ok(None);
        }

        let loaded = load(&scope, self.usage);
        // A file that changed meanwhile may have been read partially: the next call reads it again.
        if State::new(&scope, state.texts.clone()) != state {
            return Ok(None);
        }
        *seen = Seen {
            state,
            retry_at: None,
        };

        let mut report = Report::new(&scope);
        let (new, _) = loaded.map_err(|findings| TlsConfigError { findings })?;
        let checked = changes::check(&scope, old, &new);
        let checked = checked.and_then(|()| check_dates(old, &new, now, &mut seen.retry_at));
        let mut tests = self.self_test.iter();
        let checked =
            checked.and_then(|()| tests.try_for_each(|test| test.compare(old, &new, now)));
        match report.take(checked) {
            Some(()) => Ok(Some(new)),
            None => Err(TlsConfigError {
                findings: report.found,
            }),
        }
    }
}

fn texts(scope: &Scope) -> Vec<Option<Secret>> {
    KEYS.iter().map(|key| scope.set(key).cloned()).collect()
}

/// Pairs each of `texts` that is set with the full name of its config.
fn changed(scope: &Scope, texts: &[Option<Secret>]) -> Vec<(String, String)> {
    let pairs = KEYS.iter().zip(texts);
    let set = pairs.filter_map(|(key, text)| Some((key, text.as_ref()?)));
    let named = set.map(|(key, text)| (scope.name_of(key), text.0.clone()));
    named.collect()
}

/// Rejects new certificates outside their validity. Those in use already are kept: a changed trust
/// store must not wait for them.
fn check_dates(
    old: &Loaded,
    new: &Loaded,
    now: UnixTime,
    retry_at: &mut Option<UnixTime>,
) -> Result<(), Problem> {
    for key in &new.keys.0 {
        let mut in_use = old.keys.0.iter();
        if in_use.any(|used| used.certified.cert == key.certified.cert) {
            continue;
        }

        let when = if now > key.ends {
            format!("expired on {}", words::date(key.ends))
        } else if now < key.starts {
            *retry_at = Some(key.starts);
            format!("is not valid before {}", words::date(key.starts))
        } else {
            continue;
        };
        let rule = key.rule(&when);
        let fix = "use a certificate that is currently valid";
        return Err(Problem::error("ssl.keystore.location", rule, fix));
    }
    Ok(())
}
