//! The log levels of this process, which requests can change. They are kept in memory only: a
//! restart uses those of the command line and the environment again.

use std::fmt;
use std::sync::Mutex;

use indexmap::IndexMap;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kraftd_core::controller::audit::{ChangeSummary, EscapedText, RequestOrigin, is_enabled};
use kraftd_core::controller::configs::loggers::{self, AlteredLoggers};
use kraftd_core::keys::loggers::{Change, Loggers};
use kraftd_core::types::ApiError;

use crate::lock;
use crate::wire::call::RequestMeta;

/// Applies new levels to everything that is logged from then on.
type Apply = Box<dyn Fn(&Loggers) + Send + Sync>;

/// The log levels of this process.
pub struct LogLevels {
    current: Mutex<Loggers>,
    apply: Apply,
}

impl fmt::Debug for LogLevels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.current().fmt(f)
    }
}

impl LogLevels {
    /// Creates the levels from `current`, which is in effect already. `apply` gets each later
    /// change, from one thread at a time.
    #[must_use]
    pub fn new(current: Loggers, apply: Apply) -> Self {
        let current = Mutex::new(current);
        Self { current, apply }
    }

    /// The levels in effect.
    #[must_use]
    pub fn current(&self) -> Loggers {
        lock(&self.current).clone()
    }

    /// Removes the loggers from a request and changes their levels.
    ///
    /// # Errors
    /// See [`loggers::take_logger_changes`]; nothing is changed then.
    pub(super) fn take(
        &self,
        meta: &RequestMeta<'_>,
        request: &mut IncrementalAlterConfigsRequest,
        is_allowed: impl Fn() -> bool,
    ) -> Result<AlteredLoggers, ApiError> {
        let node = meta.settings.node_id;
        let altered = loggers::take_logger_changes(&self.current(), node, request, is_allowed)?;

        // The last change of each logger: a request may name one ten thousand times.
        let changes = altered.changes.iter();
        let changes: IndexMap<&str, &Change> = changes
            .map(|change| (change.logger.as_str(), change))
            .collect();
        if changes.is_empty() {
            return Ok(altered);
        }

        let mut levels = lock(&self.current);
        let before = levels.levels();
        for change in changes.values() {
            // Logged while the old levels are in effect.
            match change.level {
                Some(level) => {
                    tracing::warn!("Set log level of {} to {}", change.logger, level.name());
                }
                None => tracing::warn!("Removed log level override of {}", change.logger),
            }
            levels.change(change);
        }

        let mut summary = ChangeSummary::default();
        let after = levels.levels();
        for logger in changes.keys().map(|logger| logger.replace("::", ".")) {
            if let (Some(old), Some(new)) = (before.get(&logger), after.get(&logger)) {
                let logger = EscapedText(&logger);
                let old = old.name();
                let new = new.name();
                summary.add(format_args!("logger {logger}: level {old} -> {new}"));
            }
        }

        // The change may turn the audit log off or on.
        let was_logged = is_enabled();
        let origin = RequestOrigin::new(&meta.context, meta.context.api_name);
        origin.log(&summary, None);
        (self.apply)(&levels);
        if !was_logged {
            origin.log(&summary, None);
        }
        Ok(altered)
    }
}
