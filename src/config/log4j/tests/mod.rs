//! Configs in the styles of Kafka's distribution, of operators and of images.

use super::*;

const LOG4J_1: &str = "
log4j.rootLogger=WARN, console, main
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.main=org.apache.log4j.DailyRollingFileAppender
log4j.appender.main.File=${kafka.logs.dir}/server.log
log4j.logger.org.apache.kafka.raft=${raft.level}, main
log4j.logger.kafka.controller=TRACE
raft.level=DEBUG
";

const LOG4J_2: &str = "
property.raft=debug
appender.a.type=Console
appender.a.name=console
appender.b.type=RollingFile
appender.b.name=main
appender.b.fileName=${sys:kafka.logs.dir}/server.log
rootLogger.level=${env:NO_SUCH_VARIABLE:-WARN}
rootLogger.appenderRef.a.ref=console
rootLogger.appenderRef.b.ref=main
logger.r.name=org.apache.kafka.raft
logger.r.level=${raft}
";

const YAML: &str = r#"
Configuration:
  Properties:
    Property:
      - {name: kafka.logs.dir, value: "."}
  Appenders:
    Console: {name: console}
    Async: {name: main, AppenderRef: {ref: rolling}}
    RollingFile:
      - {name: rolling, fileName: "${sys:kafka.logs.dir}/server.log"}
  Loggers:
    Root:
      level: WARN
      AppenderRef: [{ref: console}, {ref: main}]
    Logger: {name: org.apache.kafka.raft, level: DEBUG}
"#;

fn read_file(name: &str, text: &str) -> Result<Logging, Error> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    std::fs::write(&path, text).unwrap();
    let options = format!(
        "-Dkafka.logs.dir=/logs -Dlog4j.configuration=file:{}",
        path.display()
    );
    read(&Options::of(&options)).map(Option::unwrap)
}

#[test]
fn each_format_gives_the_same_levels_and_file() {
    for (name, text) in [
        ("a.properties", LOG4J_1),
        ("b.properties", LOG4J_2),
        ("c.yaml", YAML),
    ] {
        // As saved on Windows, too.
        for text in [
            text.to_owned(),
            format!("\u{feff}{}", text.replace('\n', " \r\n")),
        ] {
            let logging = read_file(name, &text).unwrap();
            let levels = logging.loggers.levels();
            assert_eq!(levels["kraftd.raft"], Level::Debug, "{name}");
            assert_eq!(levels["kraftd.controller"], Level::Warn, "{name}");
            assert!(!logging.loggers.has("kafka.controller"), "{name}");
            assert_eq!(
                logging.outputs.file,
                Some("/logs/server.log".into()),
                "{name}"
            );
            assert_eq!(logging.outputs.unsupported, [], "{name}");
        }
    }
}

#[test]
fn file_is_that_of_the_root_logger() {
    for (old, new, expected) in [
        (
            "${kafka.logs.dir}/server",
            "/var/log/a",
            Some("/var/log/a.log"),
        ),
        (
            "${kafka.logs.dir}/server",
            "${unknown}/a",
            Some("/logs/server.log"),
        ),
        (
            "WARN, console, main",
            "${root}\nroot=WARN,main",
            Some("/logs/server.log"),
        ),
        ("console, main", "console", None),
        ("DailyRollingFileAppender", "ConsoleAppender", None),
        ("${kafka.logs.dir}/server.log", "/dev/stdout", None),
    ] {
        let logging = read_file("a.properties", &LOG4J_1.replace(old, new)).unwrap();
        assert_eq!(logging.outputs.file, expected.map(PathBuf::from), "{new}");
        assert_eq!(logging.loggers.root(), Level::Warn, "{new}");
    }
}

#[test]
fn thresholds_apply_in_each_format() {
    use Level::{Error, Info, Trace};
    let filter = "appender.b.filter.t.type=ThresholdFilter\nappender.b.filter.t.level=error";
    let of_yaml = |old, new| ("c.yaml", YAML.replace(old, new));
    let with = |text: &str, line: &str| ("a.properties", format!("{text}{line}"));

    for ((name, text), file, stderr) in [
        (
            with(LOG4J_1, "log4j.appender.main.Threshold=ERROR"),
            Error,
            Trace,
        ),
        (
            with(LOG4J_1, "log4j.appender.console.threshold=info"),
            Trace,
            Info,
        ),
        (with(LOG4J_1, "log4j.threshold=INFO"), Info, Info),
        (with(LOG4J_2, filter), Error, Trace),
        (
            with(LOG4J_2, "rootLogger.appenderRef.a.level=info"),
            Trace,
            Info,
        ),
        (
            of_yaml("{ref: main}", "{ref: main, level: INFO}"),
            Info,
            Trace,
        ),
        (
            of_yaml(
                "name: rolling,",
                "name: rolling, ThresholdFilter: {level: info},",
            ),
            Info,
            Trace,
        ),
    ] {
        let outputs = read_file(name, &text).unwrap().outputs;
        assert_eq!(
            (outputs.file_threshold, outputs.stderr_threshold),
            (file, stderr),
            "{text}"
        );
        assert_eq!(outputs.unsupported, [], "{text}");
    }
}

#[test]
fn other_outputs_and_filters_of_the_root_logger_are_named() {
    let more = "log4j.appender.errors=org.apache.log4j.FileAppender
        log4j.appender.errors.File=errors.log
        log4j.appender.errors.Threshold=ERROR
        log4j.appender.syslog=org.apache.log4j.net.SyslogAppender
        log4j.appender.main.filter.1=org.apache.log4j.varia.StringMatchFilter";
    let text = LOG4J_1.replace("console, main", "errors, main, syslog") + more;
    let outputs = read_file("a.properties", &text).unwrap().outputs;

    assert_eq!(outputs.file, Some("/logs/server.log".into()));
    let appender = |name: &str| Unsupported::Appender(name.to_owned());
    assert_eq!(
        outputs.unsupported,
        [Unsupported::Filter, appender("syslog"), appender("errors")]
    );
}

#[test]
fn authorizer_has_the_file_of_its_appender_in_each_format() {
    let of_log4j_1 = "log4j.appender.own=org.apache.log4j.DailyRollingFileAppender
        log4j.appender.own.File=${kafka.logs.dir}/denied.log
        log4j.logger.kafka.authorizer.logger=INFO, own
        log4j.additivity.kafka.authorizer.logger=false";
    let of_log4j_2 = "appender.c.type=RollingFile
        appender.c.name=own
        appender.c.fileName=${sys:kafka.logs.dir}/denied.log
        logger.a.name=kafka.authorizer.logger
        logger.a.appenderRef.c.ref=own
        logger.a.additivity=false";
    let appender = r#"- {name: own, fileName: "${sys:kafka.logs.dir}/denied.log"}"#;
    let logger = "{name: kafka.authorizer.logger, additivity: false, AppenderRef: {ref: own}}";
    let yaml = YAML
        .replace("RollingFile:", &format!("RollingFile:\n      {appender}"))
        .replace("{name: org.apache.kafka.raft, level: DEBUG}", logger);

    for (name, text) in [
        ("a.properties", format!("{LOG4J_1}{of_log4j_1}")),
        ("b.properties", format!("{LOG4J_2}{of_log4j_2}")),
        ("c.yaml", yaml),
    ] {
        let file_after = |old, new| {
            let outputs = read_file(name, &text.replace(old, new)).unwrap().outputs;
            assert_eq!(outputs.file, Some("/logs/server.log".into()), "{name}");
            let file = outputs.authorizer?;
            Some((file.path, file.is_additive))
        };
        let own = |is_additive| Some(("/logs/denied.log".into(), is_additive));

        assert_eq!(file_after("", ""), own(false), "{name}");
        assert_eq!(file_after("additivity", "other"), own(true), "{name}");
        assert_eq!(file_after("denied.log", "server.log"), None, "{name}");
    }
}

#[test]
fn class_path_decides_between_the_options_of_both_versions() {
    let both = "-Dlog4j2.configurationFile=new -Dlog4j.configuration=old";
    for (options, expected) in [
        (format!("{both} -cp libs/log4j-core-2.25.3.jar"), "new"),
        (format!("{both} -cp libs/reload4j-1.2.25.jar"), "old"),
        (both.to_owned(), "new"),
        (
            "-Dlog4j.configuration=old -cp log4j-core.jar".to_owned(),
            "old",
        ),
    ] {
        assert_eq!(
            config_location(&Options::of(&options)),
            Some(expected),
            "{options}"
        );
    }
}

#[test]
fn variable_that_refers_to_itself_has_no_value() {
    let text = LOG4J_1.replace("raft.level=DEBUG", "raft.level=${raft.level}${raft.level}");
    let levels = read_file("a.properties", &text).unwrap().loggers.levels();
    assert_eq!(levels["kraftd.raft"], Level::Warn);
}

#[test]
fn unusable_config_is_an_error_that_names_the_cause() {
    for (name, text, words) in [
        ("log4j2.xml", "<Configuration/>", "not XML"),
        ("log4j2.yaml", "a: 1\n b: [", "line 2"),
        ("log4j.properties", "node.id=1", "configures no logger"),
    ] {
        let message = read_file(name, text).unwrap_err().to_string();
        assert!(message.contains(words), "{message}");
    }
    assert!(read(&Options::of("-Dlog4j2.configurationFile=/no/such/file")).is_err());
    assert!(
        read(&Options::of("-Dkafka.logs.dir=/logs"))
            .unwrap()
            .is_none()
    );
}
