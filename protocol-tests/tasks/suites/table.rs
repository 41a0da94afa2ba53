//! All suites, with their needs, their size in CI, and their size for a release.
//!
//! `timed(3, 14, "A=1")` is a run in part 3 with the variable `A=1`, which took 14 minutes in an
//! earlier release. The minutes of `estimated` follow from counts and durations. A part runs in the
//! order of this table. `make test-all LIST=1` prints each part with its sum.
//!
//! The benchmarks have parts of their own, so that `KRAFTD` and `RECORD` reach no test.

use super::{InCi, Namespace, Program, Run, Settings, Suite};

/// These tests run alone, because their subject is a default limit that other tests would use up.
pub(crate) const SOLITARY_TESTS: [&str; 3] = [
    // It allows no election, and followers replace a leader that is silent for 500 ms.
    "brokers::whole_return::",
    // It allows no critical finding, which comes 4 s after the last commit.
    "false_alarms::first_start",
    // A stopping controller waits 1 s for the first broker that stops too.
    "outages::whole_stop::",
];
/// These tests get their large cluster, and its mock brokers, from other programs.
pub(crate) const TESTS_WITH_EXAMPLES: [&str; 2] = ["memory::", "brokers::whole_return::"];

const ONE_BY_ONE: Settings = Settings {
    threads: 1,
    has_tables: false,
    keeps_logs: false,
    defaults: &[],
};

const COMPAT: Suite = Suite {
    name: "",
    program: Program::Compat,
    needs: &[],
    in_ci: InCi::Groups,
    for_release: &[],
    namespace: Namespace::None,
    settings: ONE_BY_ONE,
};

const TARGET: Suite = Suite {
    program: Program::Target,
    in_ci: InCi::Nothing,
    ..COMPAT
};

#[rustfmt::skip]
pub(crate) const SUITES: &[Suite] = &[
    // CI itself: the unit tests, protocol-tests, the linters, and the CI size of each suite below.
    Suite { name: "test", in_ci: InCi::AllTests, for_release: &[timed(1, 19, "")], ..TARGET },
    Suite { name: "ci", in_ci: InCi::AllTests, for_release: &[timed(1, 25, "")], ..TARGET },

    // The builds and packages. `deployments` and `arm64` test the output of `package`.
    Suite { name: "rustdoc", for_release: &[timed(1, 1, "")], ..TARGET },
    Suite { name: "macos", for_release: &[timed(1, 1, "")], ..TARGET },
    Suite { name: "package", for_release: &[timed(1, 14, "")], ..TARGET },
    Suite {
        name: "deployments",
        program: Program::Script("python3 -B compat/operations/deployments.py ${T//,/ }"),
        needs: &["python", "pyyaml"],
        in_ci: InCi::Nothing,
        for_release: &[timed(1, 7, "")],
        ..COMPAT
    },
    Suite {
        name: "arm64",
        needs: &["arm64-packages", "emulation", "namespaces", "bridges"],
        in_ci: InCi::Nothing,
        for_release: &[estimated(1, 5, "")],
        // The stored directories name ports of brokers, which another program may have by now.
        namespace: Namespace::Prepared(
            r#"exec unshare --net sh -ec 'ip link set lo up; exec "$@"' sh "$@""#,
        ),
        ..COMPAT
    },
    Suite {
        name: "upgrade",
        for_release: &[timed(1, 6, ""), estimated(1, 1, "KAFKA=3.9.2")],
        ..TARGET
    },

    // The suites without Kafka. The first one makes the optimised build.
    Suite {
        name: "sim-fixed",
        in_ci: InCi::Stage("sim-short"),
        for_release: &[timed(2, 9, ""), estimated(2, 6, "SEEDS=10")],
        ..TARGET
    },
    Suite {
        name: "sim",
        in_ci: InCi::Stage("sim-seeds SEEDS=100"),
        for_release: &[estimated(2, 8, "SEEDS=2000 FROM={seed}")],
        ..TARGET
    },
    Suite {
        name: "model-comparison",
        in_ci: InCi::Stage("model-comparison-short"),
        for_release: &[timed(2, 11, "STEPS=4")],
        ..TARGET
    },
    Suite { name: "page", for_release: &[timed(2, 3, "")], ..TARGET },
    Suite {
        name: "power",
        in_ci: InCi::Stage("protocol"),
        for_release: &[timed(3, 14, "")],
        ..TARGET
    },
    Suite {
        name: "diff-jdks",
        in_ci: InCi::Stage("unit"),
        for_release: &[timed(3, 5, "")],
        ..TARGET
    },
    Suite { name: "planted", for_release: &[estimated(4, 30, "")], ..TARGET },
    Suite { name: "growth", for_release: &[estimated(4, 14, "")], ..TARGET },
    Suite { name: "fuzz", for_release: &[estimated(4, 14, "TIME=30")], ..TARGET },

    // The system tests with programs of their own.
    Suite {
        name: "kafka-suite",
        program: Program::Script(
            "$MAKE optimised; compat/suite.sh target/optimised/kraftd handed.txt",
        ),
        needs: &["python"],
        in_ci: InCi::Script(
            "cargo build --bin kraftd --example generate; \
             compat/suite.sh target/debug/kraftd quick.txt",
        ),
        for_release: &[timed(2, 48, "")],
        ..COMPAT
    },
    Suite {
        name: "kerberos",
        program: Program::Script(
            "compat/kerberos/run.sh target/tasks filtered \
             cargo test --features gssapi --test kerberos -- ${T//,/ }",
        ),
        needs: &["kerberos"],
        in_ci: InCi::Nothing,
        for_release: &[timed(1, 4, "")],
        ..COMPAT
    },
    Suite {
        name: "prometheus",
        program: Program::Script(
            "cargo build --bin kraftd --example generate; \
             python3 -B compat/operations/monitoring.py target/debug/kraftd ${T//,/ }",
        ),
        needs: &["python", "packages"],
        in_ci: InCi::AllTests,
        for_release: &[estimated(1, 3, "KAFKA=3.9.2")],
        ..COMPAT
    },

    // The system tests of the program `compat`.
    Suite {
        name: "advice",
        needs: &["glibc"],
        for_release: &[
            estimated(6, 32, "COMPAT=full ROUNDS=40"),
            estimated(6, 7, "COMPAT=full T=advice::remedies ROUNDS=3 COMPAT_CONTROLLER=java"),
            estimated(9, 20, "COMPAT=full GROUP=suite ROUNDS=3 KAFKA=3.9.2"),
        ],
        ..COMPAT
    },
    Suite {
        name: "broker_metadata",
        for_release: &[
            estimated(6, 20, "SEEDS=5"),
            estimated(9, 15, "GROUP=ci,suite SEEDS=5 COUNT=800 KAFKA=3.9.2"),
        ],
        ..COMPAT
    },
    Suite { name: "brokers", for_release: &[estimated(5, 8, "COMPAT=full")], ..COMPAT },
    Suite {
        name: "chaos",
        needs: &["glibc"],
        for_release: &[estimated(3, 6, "TIME=300"), estimated(3, 6, "TIME=300 JAVA_VOTER=1")],
        settings: Settings { keeps_logs: true, ..ONE_BY_ONE },
        ..COMPAT
    },
    Suite {
        name: "commands",
        for_release: &[
            estimated(5, 12, "COMPAT=full"),
            estimated(5, 6, "T=follows_quorum_of_java COMPAT_SECONDS=300"),
        ],
        ..COMPAT
    },
    Suite {
        name: "config_errors",
        needs: &["namespaces", "bridges"],
        for_release: &[estimated(6, 28, ""), estimated(8, 14, "GROUP=suite KAFKA=3.9.2")],
        namespace: Namespace::Prepared(
            r#"mount --bind compat/config_errors/hosts.txt /etc/hosts; exec "$@""#,
        ),
        settings: Settings { has_tables: true, ..ONE_BY_ONE },
        ..COMPAT
    },
    Suite {
        name: "differential",
        for_release: &[
            estimated(5, 2, ""),
            // This seed has other levels and configs than that of CI.
            timed(5, 1, "T=::random_requests COUNT=2000 SEED=3"),
            estimated(5, 2, "T=::random_requests COUNT=5000 SEED={seed}"),
            timed(9, 1, "T=kafka_3 COUNT=2000 SEED={seed} KAFKA=3.9.2"),
        ],
        ..COMPAT
    },
    Suite {
        name: "false_alarms",
        for_release: &[estimated(4, 10, ""), estimated(9, 10, "GROUP=long KAFKA=3.9.2")],
        ..COMPAT
    },
    Suite { name: "files", for_release: &[estimated(5, 6, "COMPAT=full")], ..COMPAT },
    Suite { name: "harness", in_ci: InCi::AllTests, ..COMPAT },
    Suite {
        name: "ipv6",
        needs: &["namespaces", "bridges"],
        in_ci: InCi::AllTests,
        namespace: Namespace::Networks,
        ..COMPAT
    },
    Suite { name: "java_comparison", for_release: &[estimated(3, 45, "")], ..COMPAT },
    Suite { name: "memory", in_ci: InCi::AllTests, ..COMPAT },
    Suite {
        name: "monitoring",
        needs: &["glibc", "namespaces"],
        for_release: &[
            estimated(7, 66, "COMPAT=full"),
            // These rows play only if `T` names them.
            estimated(7, 8, "T=measure/"),
            estimated(9, 25, "GROUP=suite KAFKA=3.9.2"),
        ],
        namespace: Namespace::Mounts,
        settings: Settings { threads: 2, has_tables: true, ..ONE_BY_ONE },
        ..COMPAT
    },
    Suite {
        name: "outages",
        needs: &["glibc"],
        for_release: &[
            estimated(8, 42, "COMPAT=full"),
            estimated(9, 7, "GROUP=suite KAFKA=3.9.2"),
        ],
        settings: Settings { threads: 2, has_tables: true, keeps_logs: true, ..ONE_BY_ONE },
        ..COMPAT
    },
    Suite {
        name: "platforms",
        for_release: &[
            estimated(5, 2, "COMPAT=full"),
            timed(5, 3, "GROUP=ci STRIMZI=full COMPAT_THREADS=1"),
        ],
        ..COMPAT
    },
    Suite {
        name: "power_cuts",
        for_release: &[
            estimated(3, 12, "ROUNDS=5"),
            estimated(9, 8, "GROUP=suite ROUNDS=3 KAFKA=3.9.2"),
        ],
        settings: Settings { keeps_logs: true, defaults: &[("BURNERS", "2")], ..ONE_BY_ONE },
        ..COMPAT
    },
    Suite {
        name: "procedure_errors",
        for_release: &[timed(5, 14, ""), estimated(8, 14, "GROUP=suite KAFKA=3.9.2")],
        settings: Settings { has_tables: true, ..ONE_BY_ONE },
        ..COMPAT
    },
    Suite {
        name: "quorum",
        for_release: &[
            estimated(5, 14, "COMPAT=full"),
            estimated(5, 10, "COMPAT=full T=adoption:: COMPAT_SECONDS=300"),
            estimated(9, 3, "COMPAT=full T=adoption:: KAFKA=3.9.2"),
        ],
        ..COMPAT
    },
    Suite {
        name: "runbooks",
        for_release: &[estimated(4, 18, ""), estimated(8, 18, "KAFKA=3.9.2")],
        ..COMPAT
    },
    Suite { name: "secure", for_release: &[estimated(5, 9, "COMPAT=full")], ..COMPAT },

    // Tests of several suites, with the other releases of Kafka.
    Suite {
        name: "system-tests",
        for_release: &[
            estimated(7, 8, "GROUP=promises KAFKA=3.9.2"),
            estimated(7, 3, "S=brokers,files,quorum,secure GROUP=test KAFKA=4.2.2"),
            estimated(7, 3, "S=brokers,files,quorum,secure GROUP=test KAFKA=4.3.2"),
        ],
        ..TARGET
    },

    Suite {
        name: "bench",
        for_release: &[
            // The tables of docs/performance.md. The first run makes the release build.
            estimated(10, 12, "WHAT=idle,start"),
            estimated(10, 10, "WHAT=creates SECONDS_EACH=5"),
            estimated(10, 5, "WHAT=failover SCALE=10000 ROUNDS=5"),
            estimated(10, 5, "WHAT=leaders MAKES=kraftd,java"),
            estimated(10, 6, "WHAT=large SECONDS_EACH=5"),
            estimated(10, 6, "WHAT=reads MAKES=kraftd,java"),
            estimated(10, 4, "WHAT=scale SCALE=1000000 MAKES=kraftd,java"),
            timed(10, 8, "WHAT=roll SCALE=100000 MAKES=kraftd,java"),
            timed(10, 3, "WHAT=roll SCALE=1000000 ROUNDS=5 VOTERS=1,3 MAKES=kraftd"),
            estimated(10, 10, "WHAT=return SCALE=100000,1000000 MAKES=kraftd,java"),
            estimated(10, 8, "WHAT=elections"),

            // Each fault has the machine to itself, or the waits would measure the load.
            estimated(11, 38, "WHAT=outages T=kraftd/"),
            estimated(11, 47, "WHAT=outages T=java/"),

            estimated(12, 14, "WHAT=create,quorum-create"),
            estimated(12, 10, "WHAT=fencing MAKES=kraftd,java"),
            estimated(12, 10, "WHAT=heartbeats,logins SECONDS_EACH=5"),
            estimated(12, 5, "WHAT=tls,handshakes SECONDS_EACH=5"),
            estimated(12, 7, "WHAT=http,pages SECONDS_EACH=5"),
            estimated(12, 6, "WHAT=answers,watch SECONDS_EACH=5"),
            estimated(12, 14, "WHAT=crash ROUNDS=12"),
            estimated(12, 12, "WHAT=sick"),
            estimated(12, 5, "WHAT=steps"),
        ],
        ..TARGET
    },
];

const fn timed(part: u32, minutes: u64, variables: &'static str) -> Run {
    Run {
        part,
        minutes,
        is_estimate: false,
        variables,
    }
}

const fn estimated(part: u32, minutes: u64, variables: &'static str) -> Run {
    Run {
        is_estimate: true,
        ..timed(part, minutes, variables)
    }
}
