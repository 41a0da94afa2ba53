//! From the lines of a file to a configuration, or to findings.

use super::*;

#[test]
fn start_accepts_the_files_that_java_accepts() {
    let (base, cases) = cases();
    assert!(cases.len() > 150);
    for case in &cases {
        let title = case.title.as_str();
        let is_accepted = match title {
            _ if STRICTER.contains(&title) || BINDS.contains(&title) => !case.is_accepted,
            _ if MILDER.contains(&title) => !case.is_accepted,
            _ => case.is_accepted_by_a_release(),
        };
        let found = case.load(&base, Purpose::Start);
        assert_eq!(found.is_ok(), is_accepted, "{title}: {found:#?}");
    }
}

#[test]
fn format_accepts_the_files_that_java_accepts() {
    let (base, cases) = cases();
    // Java cannot load these classes; kraftd cannot load any.
    let plugins = [
        "policy class that is not there",
        "provider class that is not there",
    ];
    let others = [&BINDS[..], &MILDER, &plugins].concat();
    let cases = cases.iter();
    for case in cases.filter(|case| !others.contains(&case.title.as_str())) {
        let found = case.load(&base, Purpose::Storage);
        assert_eq!(
            found.is_ok(),
            case.is_accepted_by_a_release(),
            "{}: {found:#?}",
            case.title
        );
    }
}

/// The defaults of topics are tested in `controller::configs`.
#[test]
fn values_of_a_file_are_those_that_java_has() {
    let (base, cases) = cases();
    let mut compared = 0;
    for case in cases.iter().filter(|case| case.is_accepted) {
        let (values, loaded) = case.with_pairs(&base, |pairs| {
            let mut source = Source::of_pairs(pairs.clone(), &case.overrides);
            let mut findings = crate::providers::resolve(&mut source.pairs, ENVIRONMENT);
            let values = read_values(source, &mut findings);
            let source = Source::of_pairs(pairs, &case.overrides);
            let loaded = review_source(Purpose::Storage, source, ENVIRONMENT).finish();
            (values, loaded)
        });
        let Ok(Loaded { config, .. }) = loaded else {
            continue;
        };
        let dir = config.log_dirs[0].parent().unwrap().to_str().unwrap();
        let expected = case.expected.iter();
        for (key, expected) in expected.filter(|(key, _)| !key.starts_with("topic:")) {
            let value = match key.as_str() {
                "advertised" => endpoints(&config.advertised_listeners),
                "voters" => voters(&config.quorum.voters),
                key => values
                    .get(key)
                    .map_or_else(|| "null".to_owned(), Value::to_string),
            };
            assert_eq!(
                value,
                expected.replace("<dir>", dir),
                "{}: {key}",
                case.title
            );
            compared += 1;
        }
    }
    assert!(compared > 30, "{compared}");
}

#[test]
fn all_findings_of_a_file_are_reported_at_once() {
    let findings = load_lines(&[
        "num.partitions=0",
        "delete.topic.enable=maybe",
        "authorizer.class.name=x",
        "controller.quorum.voters=2@localhost:9093",
        "no.such.key=1",
    ])
    .unwrap_err();
    let text = texts(&findings);
    for part in [
        "num.partitions=0: must be from 1 to 2147483647; correct it, or remove it for the default",
        "delete.topic.enable=maybe: must be true or false; correct it",
        "authorizer.class.name=x: authorizers are Java plugins; kraftd supports only Kafka's",
        "controller.quorum.voters=2@localhost:9093: must contain this controller's node.id 1; \
         add 1@host:port, or correct node.id",
        "no.such.key: unknown config, which kraftd ignores; correct the name, or keep it only",
    ] {
        assert!(text.contains(part), "{part} is not in\n{text}");
    }
}

#[test]
fn valid_configs_of_brokers_threads_and_known_plugins_make_one_note() {
    let loaded = load_lines(&[
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,INTERNAL:SASL_SSL",
        "auto.create.topics.enable=false",
        "cruise.control.metrics.topic.auto.create=true",
        "inter.broker.protocol.version=3.9",
        "listener.name.internal.plain.sasl.server.callback.handler.class=com.example.Handler",
        "metric.reporters=io.strimzi.kafka.metrics.prometheus.ServerYammerMetricsReporter",
        "prometheus.metrics.reporter.listener.enable=false",
        "num.io.threads=16",
        "rsm.config.secret=hush",
        "sasl.enabled.mechanisms=PLAIN",
        "ssl.keystore.type=PKCS12",
        "zookeeper.connect=a",
    ])
    .unwrap();

    assert_eq!(texts(&loaded.warnings), "");
    assert_eq!(loaded.notes.len(), 1);
    let note = texts(&loaded.notes);
    assert!(note.starts_with("auto.create.topics.enable, cruise.control."));
    assert!(note.contains("sasl.enabled.mechanisms and 2 more: only brokers"));
    assert!(!note.contains("hush"));
}

#[test]
fn configs_of_kafka_4_4_1_are_validated_and_ignored() {
    for (key, valid, invalid) in [
        ("max.partitions.per.fetch.session", 1, 0),
        ("message.max.array.length", 1, 0),
        ("ssl.max.net.write.buffer.bytes", 65_536, 65_535),
        ("ssl.max.net.write.buffer.bytes", 1_048_576, 1_048_577),
    ] {
        let findings = |value| match load_lines(&[&format!("{key}={value}")]) {
            Ok(loaded) => texts(&loaded.warnings) + &texts(&loaded.notes),
            Err(findings) => texts(&findings),
        };

        let note = findings(valid);
        assert!(note.contains(&format!("{key}: only brokers, ")), "{note}");
        let error = findings(invalid);
        assert!(error.contains(&format!("{key}={invalid}: must")), "{error}");
    }
}

#[test]
fn misspelt_and_invalid_configs_of_brokers_still_warn() {
    let map = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,INTERNAL:SASL_PLAINTEXT";
    for line in [
        "auto.create.topic.enable=false",
        "zookeeper.conect=a",
        "replica.fetch.min.bytes=much",
        "listener.name.intrenal.sasl.enabled.mechanisms=PLAIN",
        "listener.name.internal.sasl.enabled.mechanism=PLAIN",
        "listener.name.internal.ssl.client.auth=yes",
        "metric.reporters=com.example.Reporter",
        "security.providers=com.example.Fips",
        // No listener has TLS, not even one of the brokers.
        "ssl.client.auth=required",
    ] {
        let warnings = load_lines(&[map, line]).unwrap().warnings;
        let keys = Vec::from_iter(warnings.iter().map(|warning| warning.key.as_str()));
        assert_eq!(keys, [line.split_once('=').unwrap().0]);
    }
}

#[test]
fn foreign_config_provider_is_refused_only_if_the_controller_needs_a_value() {
    let load = |key: &str| {
        let line = format!("{key}=${{vault:secrets:password}}");
        let class = "config.providers.vault.class=com.example.Vault";
        load_lines(&["config.providers=vault", class, &line])
    };
    assert!(load("listener.name.clients.ssl.key.password").is_ok());
    assert!(load("rsm.config.secret").is_ok());
    assert!(load("listener.name.controller.ssl.key.password").is_err());
    assert!(load("delegation.token.secret.key").is_err());
}

#[test]
fn confluent_server_gets_one_warning() {
    let of_server = [
        "confluent.balancer.enable=true",
        "confluent.license.topic.replication.factor=3",
    ];
    let found = load_lines(&of_server).unwrap().warnings;
    assert_eq!(found.len(), 1);
    assert!(texts(&found).contains("Confluent Server, which is unsupported"));
    assert_eq!(warnings(&["confluent.support.metrics.enable=false"]), "");
}

#[test]
fn default_log_directory_is_said_to_have_the_metadata_only_if_it_has() {
    let warning = |lines: &[&str]| {
        let case = Case {
            lines: lines.iter().map(|line| (*line).to_owned()).collect(),
            without: vec!["log.dirs".to_owned()],
            ..Case::default()
        };
        texts(&case.load(&cases().0, Purpose::Start).unwrap().warnings)
    };
    assert!(warning(&[]).contains("the metadata log is in"));
    assert!(warning(&["metadata.log.dir=/m"]).contains("is formatted too"));
}

#[test]
fn metadata_log_in_a_temporary_directory_has_a_note() {
    for (overrides, expected) in [
        ("log.dirs=/tmp/kafka-logs", &["log.dirs"][..]),
        ("log.dir=/var/tmp/a", &["log.dir"]),
        (
            "log.dirs=/a metadata.log.dir=/dev/shm",
            &["metadata.log.dir"],
        ),
        ("log.dirs=/var/tmp/a metadata.log.dir=/a", &[]),
        ("log.dirs=/tmpfiles", &[]),
        ("", &[]),
    ] {
        let case = Case {
            overrides: overrides.split(' ').map(str::to_owned).collect(),
            without: vec!["log.dirs".to_owned()],
            ..Case::default()
        };
        let notes = case.load(&cases().0, Purpose::Start).unwrap().notes;
        let keys = Vec::from_iter(notes.iter().map(|note| &*note.key));
        assert_eq!(keys, expected, "{overrides}");
    }
}

#[test]
fn secrets_are_never_shown() {
    for line in [
        "delegation.token.secret.key=hush",
        "ssl.keystore.password=hush",
        "listener.name.controller.sasl.jaas.config=hush",
        "listener.name.controller.scram-sha-512.sasl.jaas.config=hush",
        "listener.name.other.ssl.key.password=hush",
        "listener.name.controller.oauthbearer.\
         sasl.oauthbearer.client.credentials.client.secret=hush",
        "listener.name.a.b.plain.sasl.jaas.config=hush",
        "listener.name.controller.ssl.keystore.pasword=hush",
        "ssl.keystore.pasword=hush",
        "kraftd.ssl.keystore.password=hush",
        "zookeeper.ssl.keystore.password=hush",
        "my.plugin.password=hush",
    ] {
        let text = match load_lines(&[line]) {
            Ok(loaded) => format!("{loaded:?}"),
            Err(findings) => texts(&findings),
        };
        assert!(!text.contains("hush"), "{line}: {text}");
    }
}

/// Without backslashes at the line ends, each line of the text is a key.
#[test]
fn lines_of_a_private_key_are_not_shown() {
    let line = "MIIEvgIBADANBgkqhkiG9w0BAQEFAASCBKgwggSkAgEAAoIBAQC7hush+/hushhush";
    let warnings = load_lines(&[
        "listener.name.controller.ssl.keystore.key=-----BEGIN PRIVATE KEY-----",
        line,
        "hush==",
        "-----END PRIVATE KEY-----",
        "no.such.key=1",
    ]);
    let text = texts(&warnings.unwrap().warnings);
    assert!(!text.contains("hush"), "{text}");
    assert!(text.contains("-----BEGIN: the lines of a multi-line PEM value are read as"));
    assert!(
        text.contains("no.such.key: unknown config, which kraftd ignores"),
        "{text}"
    );
}

#[test]
fn value_from_a_provider_is_shown_as_it_is_written() {
    let findings = load_lines(&[
        "config.providers=env",
        "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "num.partitions=${env:KRAFTD_RECORD}",
    ]);
    let text = texts(&findings.unwrap_err());
    let expected = "num.partitions=${env:KRAFTD_RECORD}: must be a whole number, in digits only";
    assert!(text.contains(expected), "{text}");
    assert!(!text.contains("env.example"));
}

#[test]
fn consequences_of_an_error_are_not_reported() {
    for (line, start) in [
        (
            "controller.listener.names=X",
            "controller.listener.names=X: has X, which is not defined in listeners;",
        ),
        (
            "process.roles=broker",
            "process.roles=broker: kraftd runs only",
        ),
        (
            "controller.quorum.voters=1",
            "controller.quorum.voters=1: has \"1\"",
        ),
    ] {
        let found = load_lines(&[line]).unwrap_err();
        let refusing: Vec<_> = found.into_iter().filter(Finding::refuses).collect();
        assert_eq!(refusing.len(), 1, "{refusing:#?}");
        assert!(texts(&refusing).starts_with(start), "{refusing:#?}");
    }
}

#[test]
fn voters_that_cannot_form_a_quorum_are_reported() {
    for (others, is_refused, words) in [
        (
            "-1@h:1",
            true,
            "has no valid id, host and port for voter -1",
        ),
        ("2@:1", true, "has no valid id, host and port for voter 2"),
        ("2@h:0", true, "has no valid id, host and port for voter 2"),
        (
            "2@h:1,3@H:1",
            true,
            "has the address H:1 for voter 2 and voter 3",
        ),
        (
            "2@b:1",
            false,
            "2 voters tolerate 0 failures, the same as 1 would",
        ),
    ] {
        let line = format!("controller.quorum.voters=1@127.0.0.1:0,{others}");
        let found = load_lines(&[&line]);
        assert_eq!(found.is_err(), is_refused, "{line}");
        let text = texts(&found.map_or_else(|all| all, |loaded| loaded.warnings));
        assert!(text.contains(words), "{text}");
    }
}

#[test]
fn limits_of_one_listener_are_separate() {
    let loaded = load_lines(&[
        "listener.name.controller.max.connections=5",
        "max.connection.creation.rate=9",
    ]);
    let config = loaded.unwrap().config;
    assert_eq!(config.listeners[0].connections_max, 5);
    assert_eq!(config.listeners[0].connection_rate_max, 2_147_483_647);
    assert_eq!(config.sockets.connections_max, 2_147_483_647);
    assert_eq!(config.sockets.connection_rate_max, 9);
}

#[test]
fn typed_fields_have_javas_defaults() {
    let config = load_lines(&[]).unwrap().config;
    assert_eq!(config.quorum.election_timeout_ms, 1000);
    assert_eq!(config.metadata_log.segment_bytes, 1_073_741_824);
    assert_eq!(config.snapshots.interval_ms, Some(3_600_000));
    assert_eq!(config.sockets.queued_request_bytes_max, None);
    assert_eq!(config.sockets.idle_ms_max, Some(600_000));
    assert_eq!(config.metadata_log_dir, config.log_dirs[0]);
    let loaded = load_lines(&[
        "metadata.log.max.snapshot.interval.ms=0",
        "connections.max.idle.ms=-1",
        "log.dirs=/a,/b/,/a/",
        "metadata.log.dir=/m",
        "internal.metadata.log.segment.bytes=1024",
    ]);
    let config = loaded.unwrap().config;
    assert_eq!(config.snapshots.interval_ms, None);
    assert_eq!(config.sockets.idle_ms_max, None);
    assert_eq!(config.log_dirs, [Path::new("/a"), Path::new("/b")]);
    assert_eq!(config.metadata_log_dir, Path::new("/m"));
    assert_eq!(config.metadata_log.segment_bytes, 1024);
}

/// Findings quote the beginning of long texts.
#[test]
fn long_values_make_no_long_findings() {
    let x = "x".repeat(2_000);
    let shapes = [
        x.clone(),
        format!("{x},{x}"),
        format!("a:{x},CONTROLLER:{x}"),
        format!("CONTROLLER://{x}:9093"),
        format!("1@{x}:9093"),
        format!("{x}://h:1,{x}://h:2"),
    ];
    let names = keys::all().map(|key| key.name.to_owned());
    let others = ["x", "kraftd.x", "listener.name.x.max.connections"].map(|it| it.replace('x', &x));
    let names: Vec<String> = names.chain(others).collect();
    for value in &shapes {
        let lines: Vec<String> = names.iter().map(|name| format!("{name}={value}")).collect();
        let all: Vec<&str> = lines.iter().map(String::as_str).collect();
        let is_parsed = |line: &&str| {
            let parsed = [
                "listeners",
                "listener.security",
                "controller.quorum",
                "max.conn",
            ];
            parsed.iter().any(|start| line.starts_with(start))
        };
        // The finding about one key may hide that about another.
        let single = all.iter().copied().filter(is_parsed).map(|line| vec![line]);
        for lines in single.chain([all.clone()]) {
            let found = load_lines(&lines).map_or_else(|all| all, |loaded| loaded.warnings);
            for text in found.iter().map(ToString::to_string) {
                assert!(text.chars().count() < 900, "{text}");
            }
        }
    }
}

#[test]
fn missing_or_malformed_file_is_reported_with_its_line() {
    let dir = tempfile::tempdir().unwrap();
    let missing = load(&dir.path().join("none"), &[]).unwrap_err();
    assert!(texts(&missing).contains("none: the configuration cannot be read"));
    let path = dir.path().join("server.properties");
    std::fs::write(&path, "a=1\nb=\\u00g0\n").unwrap();
    let malformed = load(&path, &[]).unwrap_err();
    assert!(texts(&malformed).contains("server.properties: line 2: "));
}

#[test]
fn only_keys_without_effect_are_called_so() {
    for line in [
        "group.consumer.max.session.timeout.ms=90000",
        "group.share.heartbeat.interval.ms=6000",
        "group.streams.max.standby.replicas=5",
        "group.streams.assignors=com.example.Mine",
        "remote.log.storage.system.enable=true",
        "unstable.api.versions.enable=true",
    ] {
        let loaded = load_lines(&[line]).unwrap();
        assert_eq!(texts(&[loaded.warnings, loaded.notes].concat()), "");
    }
    for line in [
        "group.consumer.max.size=5",
        "request.timeout.ms=5",
        "socket.connection.setup.timeout.ms=5",
        "socket.connection.setup.timeout.max.ms=5",
    ] {
        assert_eq!(load_lines(&[line]).unwrap().notes.len(), 1, "{line}");
    }
}

#[test]
fn own_voter_port_without_listener_is_warned_of() {
    let voters = "controller.quorum.voters=1@localhost:9999";
    let words = "has port 9999 for this node, but the node's listener CONTROLLER has port 9093";
    assert!(warnings(&[voters]).contains(words));
    let forwarded = "advertised.listeners=CONTROLLER://localhost:9999";
    assert!(!warnings(&[voters, forwarded]).contains(words));
}

#[test]
fn file_of_a_broker_has_one_finding() {
    for own in [("process.roles", "broker"), ("zookeeper.connect", "a:1")] {
        let pairs = [own, ("broker.rack", "a")].map(|(key, text)| (key.into(), text.into()));
        let findings = of_texts(pairs.into()).unwrap_err();
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert!(findings[0].rule.contains("this is the config of a broker"));
    }
}

#[test]
fn tls_keys_of_a_listener_with_any_name_have_an_effect() {
    let text = warnings(&[
        "controller.listener.names=CTRL-9090",
        "listeners=CTRL-9090://localhost:9093",
        "listener.security.protocol.map=CTRL-9090:SSL",
        "listener.name.ctrl-9090.ssl.client.auth=required",
    ]);
    assert!(!text.contains("no effect"), "{text}");
}

#[test]
fn no_warning_advises_to_remove_a_key_that_brokers_may_need() {
    for line in [
        "group.consumer.max.size=5",
        "request.timeout.ms=5",
        "rsm.config.bucket=b",
        "prometheus.metrics.reporter.allowlist=.*",
        "client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback",
        "ssl.client.auth=required",
        "listener.name.clients.ssl.client.auth=required",
        "log.message.downconversion.enable=false",
    ] {
        let loaded = load_lines(&[line]).unwrap();
        let text = texts(&[loaded.warnings, loaded.notes].concat());
        assert!(
            text.contains(" only ") && !text.contains("remove"),
            "{line}: {text}"
        );
    }
}

#[test]
fn slip_in_a_number_or_a_name_is_named() {
    let findings = |line| match load_lines(&[line]) {
        Ok(loaded) => texts(&loaded.warnings) + &texts(&loaded.notes),
        Err(findings) => texts(&findings),
    };
    for (line, words) in [
        (
            "broker.session.timeout.ms=9s",
            "must be a whole number of milliseconds, in digits only",
        ),
        (
            "socket.request.max.bytes=100MB",
            "must be a whole number of bytes, in digits only",
        ),
        (
            "num.partitions=1,000",
            "must be a whole number, in digits only",
        ),
        ("num.partitions=3000000000", "must be from 1 to 2147483647"),
        (
            "min.insync.replica=2",
            "(did you mean min.insync.replicas?)",
        ),
        (
            "kraftd.protection.enable=false",
            "(did you mean kraftd.protections.enable?)",
        ),
        ("Num.Partitions=2", "(did you mean num.partitions?)"),
        (
            "listener.name.controller.ssl.keystore.locaton=a",
            "mean ssl.keystore.location?",
        ),
    ] {
        assert!(findings(line).contains(words), "{}", findings(line));
    }
    for line in ["ssl.key.passwordab", "my.plugin.option=1"] {
        assert!(!findings(line).contains("did you mean"), "{line}");
    }
}
