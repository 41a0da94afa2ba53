//! Detects changed configs, keystores and truststores, and reloads them.

use std::os::unix::fs::MetadataExt as _;
use std::sync::{Mutex, PoisonError};

use rustls::pki_types::UnixTime;

use super::error::TlsConfigError;
use super::load::{TlsContext, load};
use super::self_test::SelfTest;
use super::settings::TlsUsage;
use super::{changes, words};
use kraftd_config::report::{Problem, Report};
use kraftd_config::{Scope, Secret};

/// The configs that the Java controller can change at runtime. It stores changes of other configs
/// without applying them.
const RELOADABLE_CONFIGS: [&str; 10] = [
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
struct FileStamp([u64; 3], [i64; 2], [u32; 3]);

impl FileStamp {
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

/// The values of the reloadable configs and the stamps of their files. A change in them triggers a
/// reload.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ReloadInputs {
    /// The values of [`RELOADABLE_CONFIGS`].
    texts: Vec<Option<Secret>>,
    key_store: Option<FileStamp>,
    trust_store: Option<FileStamp>,
}

impl ReloadInputs {
    fn new(scope: &Scope, texts: Vec<Option<Secret>>) -> Self {
        let stamp = |key| FileStamp::of(&scope.set(key)?.0);
        Self {
            texts,
            key_store: stamp("ssl.keystore.location"),
            trust_store: stamp("ssl.truststore.location"),
        }
    }
}

/// The configs and file stamps of the last load, whether it succeeded or not.
#[derive(Debug)]
struct LastAttempt {
    state: ReloadInputs,
    /// When to load the state again, if it was rejected because its certificate is not valid yet.
    retry_at: Option<UnixTime>,
}

/// Watches the configs and files of one listener.
#[derive(Debug)]
pub(super) struct ReloadWatcher {
    /// The listener's static configs, as the process has read them when it started.
    scope: Scope,
    usage: TlsUsage,
    self_test: Option<SelfTest>,
    seen: Mutex<LastAttempt>,
}

impl ReloadWatcher {
    /// Starts to watch the configs and files. It must be called before the first load to detect
    /// later changes.
    pub(super) fn new(scope: &Scope, usage: TlsUsage, self_test: Option<SelfTest>) -> Self {
        let state = ReloadInputs::new(scope, reloadable_values(scope));
        Self {
            scope: scope.clone(),
            usage,
            self_test,
            seen: Mutex::new(LastAttempt {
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
        old: &TlsContext,
        now: UnixTime,
    ) -> Result<Option<TlsContext>, TlsConfigError> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let texts = reloadable_values(scope);
        let scope = self.scope.with(with_full_names(scope, &texts));
        let state = ReloadInputs::new(&scope, texts);
        let is_due = seen.retry_at.is_some_and(|time| time <= now);
        if state == seen.state && !is_due {
            return Ok(None);
        }

        let loaded = load(&scope, self.usage);
        // A file that changed meanwhile may have been read partially: the next call reads it again.
        if ReloadInputs::new(&scope, state.texts.clone()) != state {
            return Ok(None);
        }
        *seen = LastAttempt {
            state,
            retry_at: None,
        };

        let mut report = Report::new(&scope);
        let (new, _) = loaded.map_err(|findings| TlsConfigError { findings })?;
        let checked = changes::check(&scope, old, &new);
        let checked = checked.and_then(|()| check_dates(old, &new, now, &mut seen.retry_at));
        let mut tests = self.self_test.iter();
        let checked = checked
            .and_then(|()| tests.try_for_each(|test| test.check_no_regression(old, &new, now)));
        match report.take(checked) {
            Some(()) => Ok(Some(new)),
            None => Err(TlsConfigError {
                findings: report.found,
            }),
        }
    }
}

fn reloadable_values(scope: &Scope) -> Vec<Option<Secret>> {
    RELOADABLE_CONFIGS
        .iter()
        .map(|key| scope.set(key).cloned())
        .collect()
}

/// Pairs each of `texts` that is set with the full name of its config.
fn with_full_names(scope: &Scope, texts: &[Option<Secret>]) -> Vec<(String, String)> {
    let pairs = RELOADABLE_CONFIGS.iter().zip(texts);
    let set = pairs.filter_map(|(key, text)| Some((key, text.as_ref()?)));
    let named = set.map(|(key, text)| (scope.name_of(key), text.0.clone()));
    named.collect()
}

/// Rejects a new certificate that has expired or is not valid yet. Certificates that are already in
/// use are not checked, so that an expired one does not block a reload of the truststore.
fn check_dates(
    old: &TlsContext,
    new: &TlsContext,
    now: UnixTime,
    retry_at: &mut Option<UnixTime>,
) -> Result<(), Problem> {
    for key in &new.keys.0 {
        let mut in_use = old.keys.0.iter();
        if in_use.any(|used| used.certified.cert == key.certified.cert) {
            continue;
        }

        let when = if now > key.ends {
            format!("expired on {}", words::format_date(key.ends))
        } else if now < key.starts {
            *retry_at = Some(key.starts);
            format!("is not valid before {}", words::format_date(key.starts))
        } else {
            continue;
        };
        let rule = key.rule(&when);
        let fix = "use a certificate that is currently valid";
        return Err(Problem::error("ssl.keystore.location", rule, fix));
    }
    Ok(())
}
