//! What the tests of the group `suite` need, for each folder of `compat/` that has such tests.

pub(crate) struct Suite {
    /// The folder in `compat/`.
    pub(crate) name: &'static str,
    /// Names from `prerequisites.mk`, beyond Rust and Java.
    pub(crate) needs: &'static [&'static str],
    /// The tests that run at once. A test that judges time runs alone.
    pub(crate) threads: usize,
    /// Variables with the values that they have unless the user sets them.
    pub(crate) defaults: &'static [(&'static str, &'static str)],
    /// Its tests play tables of scenarios, whose rows `T` can select.
    pub(crate) has_tables: bool,
    /// The logs of its servers stay in `target/NAME`, because no run repeats another exactly.
    pub(crate) keeps_logs: bool,
    /// A script that runs in a mount namespace of its own, and then starts the tests.
    pub(crate) in_namespace: Option<&'static str>,
}

const PLAIN: Suite = Suite {
    name: "",
    needs: &[],
    threads: 1,
    defaults: &[],
    has_tables: false,
    keeps_logs: false,
    in_namespace: None,
};

/// The suite whose tests mount small file systems, in every group.
pub(crate) const MOUNTING_SUITE: &str = "monitoring";
/// The suite whose tests make networks of their own, in every group.
pub(crate) const NETWORK_SUITE: &str = "ipv6";
pub(crate) const ONLY_START: &str = r#"exec "$@""#;

pub(crate) const SUITES: [Suite; 10] = [
    Suite {
        name: "broker_metadata",
        ..PLAIN
    },
    Suite {
        name: "arm64",
        needs: &["arm64-packages", "emulation", "namespaces", "bridges"],
        // The stored directories name ports of brokers, which another program may have by now.
        in_namespace: Some(r#"exec unshare --net sh -ec 'ip link set lo up; exec "$@"' sh "$@""#),
        ..PLAIN
    },
    Suite {
        name: "chaos",
        needs: &["glibc", "openssl"],
        defaults: &[("TIME", "900")],
        keeps_logs: true,
        ..PLAIN
    },
    Suite {
        name: "advice",
        needs: &["glibc"],
        defaults: &[("COMPAT", "full"), ("KILLS", "200")],
        ..PLAIN
    },
    Suite {
        name: "config_errors",
        needs: &["namespaces", "bridges"],
        has_tables: true,
        in_namespace: Some(r#"mount --bind compat/config_errors/hosts.txt /etc/hosts; exec "$@""#),
        ..PLAIN
    },
    Suite {
        name: "outages",
        needs: &["glibc"],
        threads: 2,
        has_tables: true,
        keeps_logs: true,
        ..PLAIN
    },
    Suite {
        name: "power_cuts",
        needs: &["openssl"],
        defaults: &[("CUTS", "10"), ("BURNERS", "2")],
        keeps_logs: true,
        ..PLAIN
    },
    Suite {
        name: "procedure_errors",
        needs: &["openssl"],
        has_tables: true,
        ..PLAIN
    },
    Suite {
        name: "java_comparison",
        ..PLAIN
    },
    Suite {
        name: MOUNTING_SUITE,
        needs: &["glibc", "namespaces"],
        threads: 2,
        has_tables: true,
        in_namespace: Some(ONLY_START),
        ..PLAIN
    },
];

pub(crate) fn suite_named(name: &str) -> Option<&'static Suite> {
    SUITES.iter().find(|suite| suite.name == name)
}
