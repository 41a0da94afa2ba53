//! Log lines in the format of Kafka's: `[2026-01-31 12:00:00,123] INFO message (module)`.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt::{self, Write as _};

use anyhow::{Context as _, anyhow, bail};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use kraftd_config::log4j::{Logging, Outputs};
use kraftd_core::controller::security::authorize::AUTHORIZER_LOGGER;
use kraftd_core::keys::loggers::{Level, Loggers};
use kraftd_core::types::OneLine;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::filter::{FilterFn, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use super::usage::LogArgs;
use crate::runtime::LogLevels;
use crate::runtime::stderr::{self, LogLine};

/// The start of a module's path, and what stands for it in the name of its logger. Operators have
/// these names in `RUST_LOG` and in their log pipelines, so a name stays when its module moves. The
/// first row that matches applies.
const LOGGER_PREFIXES: [(&str, &str); 9] = [
    (
        "kraftd_core::controller::protections",
        "kraftd::controller::safeguards",
    ),
    ("kraftd_core", "kraftd"),
    ("kraftd_storage", "kraftd::storage"),
    ("kraftd_security::transport", "kraftd::net"),
    ("kraftd_network::client", "kraftd::server"),
    ("kraftd_network", "kraftd"),
    ("kraftd::inspection", "kraftd"),
    ("kraftd::runtime::poller", "kraftd::runtime::meter"),
    ("kraftd::runtime::process", "kraftd::runtime::shell"),
];

/// Starts logging for the rest of the process: to stderr, and to the files of `log4j`. The
/// result changes the levels later.
///
/// # Errors
/// The level, the filter or the format is invalid, or the log thread cannot be started.
pub(super) fn start(args: &LogArgs, log4j: Option<&Logging>) -> anyhow::Result<LogLevels> {
    let environment = std::env::var("RUST_LOG").ok();
    let outputs = log4j.map(|log4j| &log4j.outputs);
    let (loggers, routes) = match log4j {
        Some(log4j) if args.log_level.is_none() && environment.is_none() => (
            log4j.loggers.clone(),
            LogRouter::with_thresholds(&log4j.outputs),
        ),
        _ => {
            let loggers = parse_log_levels(args.log_level.as_deref(), environment.as_deref())?;
            (loggers, LogRouter::unfiltered(outputs))
        }
    };

    let format = args
        .log_format
        .clone()
        .or_else(|| std::env::var("KRAFTD_LOG_FORMAT").ok());
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(routes)
        .with_ansi(false)
        .log_internal_errors(false);
    let lines = match format.as_deref() {
        None | Some("text") => lines.event_format(KafkaLogFormat).boxed(),
        Some("json") => lines.json().event_format(JsonLogFormat).boxed(),
        Some(other) => bail!("invalid log format {other}: use text or json"),
    };

    let no_thread = "cannot start the log thread";
    stderr::start().context(no_thread)?;
    if let Some(file) = outputs.and_then(|outputs| outputs.file.as_ref()) {
        stderr::copy_to_file(file).context(no_thread)?;
    }
    if let Some(file) = outputs.and_then(|outputs| outputs.authorizer.as_ref()) {
        stderr::copy_to_authorizer_file(&file.path).context(no_thread)?;
    }

    let (filter, handle) = reload::Layer::new(filter(&loggers));
    tracing_subscriber::registry()
        .with(lines)
        .with(filter)
        .init();
    let show = move |loggers: &Loggers| {
        if let Err(error) = handle.reload(self::filter(loggers)) {
            tracing::error!("Log levels not changed: {error}");
        }
    };
    Ok(LogLevels::new(loggers, Box::new(show)))
}

/// Decides which outputs take a line that the levels of the loggers have let pass.
struct LogRouter {
    /// The most verbose level that stderr takes.
    stderr: LevelFilter,
    /// The most verbose level that the file of the root logger takes.
    file: LevelFilter,
    /// The most verbose level that the authorizer's file takes. It gets only the authorizer's
    /// lines.
    authorizer_file: LevelFilter,
    /// Whether the file of the root logger takes the authorizer's lines.
    is_authorizer_additive: bool,
}

impl LogRouter {
    /// The routes to `outputs`, without their thresholds.
    fn unfiltered(outputs: Option<&Outputs>) -> Self {
        let authorizer = outputs.and_then(|outputs| outputs.authorizer.as_ref());
        Self {
            stderr: LevelFilter::TRACE,
            file: LevelFilter::TRACE,
            authorizer_file: authorizer.map_or(LevelFilter::OFF, |_| LevelFilter::TRACE),
            is_authorizer_additive: authorizer.is_none_or(|file| file.is_additive),
        }
    }

    fn with_thresholds(outputs: &Outputs) -> Self {
        let authorizer = outputs.authorizer.as_ref();
        Self {
            stderr: to_filter(outputs.stderr_threshold),
            file: to_filter(outputs.file_threshold),
            authorizer_file: to_filter(authorizer.map_or(Level::Off, |file| file.threshold)),
            ..Self::unfiltered(Some(outputs))
        }
    }
}

impl MakeWriter<'_> for LogRouter {
    type Writer = LogLine;

    fn make_writer(&self) -> LogLine {
        LogLine::FOR_ROOT
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> LogLine {
        let level = *event.level();
        let is_of_authorizer = event.target() == AUTHORIZER_LOGGER;
        LogLine {
            is_for_stderr: level <= self.stderr,
            is_for_file: level <= self.file && (!is_of_authorizer || self.is_authorizer_additive),
            is_for_authorizer_file: level <= self.authorizer_file && is_of_authorizer,
        }
    }
}

/// The levels from the command line or, without them, from the environment.
fn parse_log_levels(level: Option<&str>, environment: Option<&str>) -> anyhow::Result<Loggers> {
    if let Some(level) = level {
        let Ok(filter) = level.parse::<LevelFilter>() else {
            bail!("invalid --log-level {level}: use off, error, warn, info, debug or trace")
        };
        return Ok(Loggers::new(from_filter(filter), []));
    }
    let Some(text) = environment else {
        return Ok(Loggers::default());
    };

    let directives: Vec<&str> = text
        .split(',')
        .map(str::trim)
        .filter(|directive| !directive.is_empty())
        .collect();
    if directives.is_empty() {
        return Ok(Loggers::new(Level::Error, []));
    }
    if directives.iter().any(|directive| directive.contains('[')) {
        bail!(
            "invalid RUST_LOG={text}: kraftd does not support span or field filters; use a level \
             and TARGET=LEVEL, separated by commas"
        );
    }

    // The message of the parser already includes its cause, which a context would repeat.
    let targets: Targets = directives
        .join(",")
        .parse()
        .map_err(|error| anyhow!("invalid RUST_LOG={text}: {error}"))?;
    let root = targets.default_level().unwrap_or(LevelFilter::OFF);
    let named = targets.iter();
    let named = named.map(|(target, level)| (target.to_owned(), from_filter(level)));
    Ok(Loggers::new(from_filter(root), named))
}

fn from_filter(level: LevelFilter) -> Level {
    match level.into_level() {
        None => Level::Off,
        Some(tracing::Level::ERROR) => Level::Error,
        Some(tracing::Level::WARN) => Level::Warn,
        Some(tracing::Level::INFO) => Level::Info,
        Some(tracing::Level::DEBUG) => Level::Debug,
        Some(tracing::Level::TRACE) => Level::Trace,
    }
}

const fn to_filter(level: Level) -> LevelFilter {
    match level {
        Level::Off | Level::Fatal => LevelFilter::OFF,
        Level::Error => LevelFilter::ERROR,
        Level::Warn => LevelFilter::WARN,
        Level::Info => LevelFilter::INFO,
        Level::Debug => LevelFilter::DEBUG,
        Level::Trace => LevelFilter::TRACE,
    }
}

/// The name of a module in `RUST_LOG`, in loggers and in log lines.
fn logger_name(module_path: &str) -> Cow<'_, str> {
    for (module, logger) in LOGGER_PREFIXES {
        if let Some(below) = module_path.strip_prefix(module) {
            return format!("{logger}{below}").into();
        }
    }
    module_path.into()
}

/// The filter for the levels of `loggers`. `tracing` asks it once for each place that logs, and
/// again after a change of levels.
fn filter(loggers: &Loggers) -> FilterFn<impl Fn(&Metadata<'_>) -> bool + use<>> {
    let levels = loggers.targets().map(|(_, level)| level);
    let most_verbose = levels.fold(loggers.root(), Level::max);
    let targets = targets(loggers);
    FilterFn::new(move |event| targets.would_enable(&logger_name(event.target()), event.level()))
        .with_max_level_hint(to_filter(most_verbose))
}

fn targets(loggers: &Loggers) -> Targets {
    let targets = loggers.targets();
    Targets::new()
        .with_default(to_filter(loggers.root()))
        .with_targets(targets.map(|(target, level)| (target, to_filter(level))))
}

/// The format of Kafka's log lines.
struct KafkaLogFormat;

impl<S, N> FormatEvent<S, N> for KafkaLogFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut text = String::with_capacity(256);
        let mut written = Ok(());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            text.push_str(if text.is_empty() { "" } else { " " });
            if field.name() != "message" {
                text.extend([field.name(), "="]);
            }
            written = written.and_then(|()| write!(text, "{value:?}"));
        });
        written?;

        write_time(&mut writer)?;
        let target = logger_name(event.metadata().target());
        let level = event.metadata().level();
        let module = short_logger_name(&target);
        // Escaped, so that names from requests cannot forge a second line.
        writeln!(writer, " {} {} ({module})", level.as_str(), OneLine(&text))
    }
}

/// The JSON format of `tracing-subscriber`, with the logger name as the target.
struct JsonLogFormat;

impl<S, N> FormatEvent<S, N> for JsonLogFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut object = String::with_capacity(256);
        let format = tracing_subscriber::fmt::format().json().with_target(false);
        format.format_event(context, Writer::new(&mut object), event)?;
        let members = object.trim_end().strip_suffix('}').ok_or(fmt::Error)?;
        let target = serde_json::Value::from(logger_name(event.metadata().target()));
        writeln!(writer, r#"{members},"target":{target}}}"#)
    }
}

/// Writes the local time. The text of each second is cached, because audit lines can come in
/// floods.
fn write_time(writer: &mut Writer<'_>) -> fmt::Result {
    thread_local! {
        static LAST: RefCell<(i64, String)> = const { RefCell::new((-1, String::new())) };
    }
    let now = Timestamp::now();
    LAST.with_borrow_mut(|(second, text)| {
        if *second != now.as_second() {
            let local = now.to_zoned_datetime(TimeZone::system());
            *second = now.as_second();
            *text = local.strftime("%Y-%m-%d %H:%M:%S").to_string();
        }
        write!(writer, "[{text},{:03}]", now.subsec_millisecond())
    })
}

/// The module of a target: `kraftd::server::listener` is in `server`.
fn short_logger_name(target: &str) -> &str {
    let mut parts = target.split("::");
    match (parts.next(), parts.next()) {
        (Some("kraftd"), Some(module)) => module,
        (first, _) => first.unwrap_or(target),
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::{Arc, Mutex};

    use tracing::Level as At;
    use tracing_subscriber::Registry;
    use tracing_subscriber::fmt::format::DefaultFields;

    use super::*;

    #[test]
    fn command_line_and_environment_set_levels() {
        let names = |level, environment| {
            let levels = parse_log_levels(level, environment).unwrap().levels();
            [
                "root",
                "kraftd.raft",
                "org.apache.kafka.raft",
                "kafka.authorizer.logger",
            ]
            .map(|name| levels[name].name())
            .join(" ")
        };
        assert_eq!(names(None, None), "INFO INFO INFO INFO");
        assert_eq!(names(Some("warn"), Some("debug")), "WARN WARN WARN WARN");
        assert_eq!(names(None, Some("")), "ERROR ERROR ERROR ERROR");
        assert_eq!(names(None, Some("kraftd=debug")), "OFF DEBUG DEBUG OFF");
        let several = "warn, kraftd::raft=trace,kafka.authorizer.logger=off";
        assert_eq!(names(None, Some(several)), "WARN TRACE TRACE OFF");
        for (level, environment) in [
            (Some("loud"), None),
            (None, Some("kraftd=loud")),
            (None, Some("a=b=c")),
            (None, Some("kraftd[span]=info")),
        ] {
            assert!(
                parse_log_levels(level, environment).is_err(),
                "{environment:?}"
            );
        }
    }

    #[test]
    fn filter_matches_logger_levels() {
        let mut levels = parse_log_levels(None, Some("info,kraftd::raft::dial=trace")).unwrap();
        let is_on = |levels: &Loggers, target: &str, level: At| {
            targets(levels).would_enable(target, &level)
        };
        assert!(is_on(&levels, "kraftd::raft::dial", At::TRACE));
        assert!(!is_on(&levels, "kraftd::raft::fetch", At::DEBUG));
        for (logger, level) in [
            ("org.apache.kafka.raft", Level::Debug),
            ("root", Level::Fatal),
        ] {
            let logger = logger.to_owned();
            levels.change(&kraftd_core::keys::loggers::Change {
                logger,
                level: Some(level),
            });
        }
        assert!(is_on(&levels, "kraftd::raft::fetch", At::DEBUG));
        assert!(is_on(&levels, "kraftd::raft::dial", At::TRACE));
        assert!(!is_on(&levels, "kraftd::server", At::ERROR));
        assert!(!is_on(&levels, "tokio::net", At::ERROR));
    }

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn line_breaks_in_events_escaped() {
        let written = Written::default();
        let writer = written.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(move || writer.clone())
            .event_format(KafkaLogFormat)
            .finish();
        let name = "x\r\n[2026-01-31 12:00:00,123] INFO forged\u{2028}\u{1b}[2K";
        tracing::subscriber::with_default(subscriber, || {
            tracing::info!("Rejected topic {name}");
            tracing::warn!(name, other = ?name, "Voter not added");
        });
        let text = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
        let lines: Vec<&str> = text.split_terminator('\n').collect();
        assert_eq!(lines.len(), 2, "{text:?}");
        assert!(lines[0].contains("Rejected topic x\\r\\n[2026-01-31 12:00:00,123] INFO forged"));
        for line in lines {
            assert!(line.contains("INFO forged\\u{2028}\\"), "{line:?}");
            let breaks = |letter: char| letter.is_control() || letter == '\u{2028}';
            assert!(!line.contains(breaks), "{line:?}");
        }
    }

    /// The lines for events of each part, of which the levels hide two.
    fn lines_of_the_parts(
        format: impl FormatEvent<Registry, DefaultFields> + Send + Sync + 'static,
    ) -> Vec<String> {
        let levels = "warn,kraftd::raft::log=debug,kraftd::server=info,kraftd::http=info";
        let written = Written::default();
        let writer = written.clone();
        let lines = tracing_subscriber::fmt::layer().with_writer(move || writer.clone());
        let subscriber = tracing_subscriber::registry()
            .with(lines.event_format(format))
            .with(filter(&parse_log_levels(None, Some(levels)).unwrap()));
        tracing::subscriber::with_default(subscriber, || {
            tracing::debug!(target: "kraftd_core::raft::log", "shown");
            tracing::debug!(target: "kraftd_core::raft::leader", "hidden");
            tracing::info!(target: "kraftd_network::client::peer", "shown");
            tracing::info!(target: "kraftd_storage", "hidden");
            tracing::info!(target: "kraftd::inspection::http", "shown");
            tracing::warn!(target: "kraftd::runtime::observer", "shown");
        });
        let text = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn levels_and_lines_name_modules_without_their_part() {
        let (text, json) = (
            lines_of_the_parts(KafkaLogFormat),
            lines_of_the_parts(JsonLogFormat),
        );
        let expected = [
            ("shown (raft)", "kraftd::raft::log"),
            ("shown (server)", "kraftd::server::peer"),
            ("shown (http)", "kraftd::http"),
            ("shown (runtime)", "kraftd::runtime::observer"),
        ];
        assert_eq!([text.len(), json.len()], [expected.len(); 2]);
        for ((text, json), (end, target)) in text.iter().zip(json).zip(expected) {
            assert!(text.ends_with(end), "{text}");
            let json: serde_json::Map<_, _> = serde_json::from_str(&json).unwrap();
            assert!(json.keys().eq(["timestamp", "level", "fields", "target"]));
            assert_eq!(json["target"], target);
        }
    }

    #[test]
    fn log_line_names_top_level_module() {
        assert_eq!(short_logger_name("kraftd::server::listener"), "server");
        assert_eq!(short_logger_name("kraftd"), "kraftd");
        assert_eq!(short_logger_name("tokio::net"), "tokio");
    }

    #[test]
    fn renamed_modules_keep_the_names_of_their_loggers() {
        for (module, logger) in [
            (
                "kraftd_core::controller::protections::demotion",
                "kraftd::controller::safeguards::demotion",
            ),
            ("kraftd_storage::recovery", "kraftd::storage::recovery"),
            ("kraftd_security::transport::bind", "kraftd::net::bind"),
            ("kraftd_network::server::login", "kraftd::server::login"),
            ("kraftd::runtime::poller", "kraftd::runtime::meter"),
            ("kraftd::runtime::process", "kraftd::runtime::shell"),
        ] {
            assert_eq!(logger_name(module), logger);
        }
    }
}
