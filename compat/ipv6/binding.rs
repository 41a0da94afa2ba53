//! The IP versions that the controller's listener and the port of the JMX exporter serve. With
//! `COMPAT_CONTROLLER=java`, the same table holds for Kafka's controller and the real exporter.

use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;

use super::{IPV6_WARNING, TIMEOUT};
use crate::harness::namespace::{configure, enter, new_machine};
use crate::harness::{
    Builder, CONTROLLER, JAVA_OPTIONS, Kind, Voters, exporter_jar, free_port, kraftd, prepare,
    release, until,
};

const V4: &str = "127.0.0.1";
const V6: &str = "::1";
const ONLY_IPV4: &str = "-Djava.net.preferIPv4Stack=true";
const IPV6_OFF: &str = "echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6";
const V6_SOCKETS_ONLY: &str = "echo 1 > /proc/sys/net/ipv6/bindv6only";
const PUBLIC_ADDRESS: &str = "ip address add 2001:db8::1/128 dev lo nodad";

/// The host, the JVM's options, the setup of the machine, and the addresses that are then served.
const CASES: [(&str, &str, &str, &[&str]); 8] = [
    ("0.0.0.0", "", "", &[V4, V6]),
    ("0.0.0.0", "", PUBLIC_ADDRESS, &[V4, V6]),
    ("0.0.0.0", "", V6_SOCKETS_ONLY, &[V4, V6]),
    ("0.0.0.0", "", IPV6_OFF, &[V4]),
    ("0.0.0.0", ONLY_IPV4, PUBLIC_ADDRESS, &[V4]),
    ("", ONLY_IPV4, "", &[V4]),
    ("[::]", "", PUBLIC_ADDRESS, &[V4, V6]),
    ("[0:0:0:0:0:0:0:1]", "", "", &[V6]),
];

#[runs::in_ci]
fn listeners_serve_the_ip_versions_of_a_jvm() {
    let kind = Kind::under_test();
    let jar = exporter_jar("1.0.1").display().to_string();
    prepare(release());

    for case @ (host, options, setup, expected) in CASES {
        enter(&new_machine("localhost"));
        configure(setup);

        let mut cluster = Builder::single(Voters::Static, kind).build();
        let ports = [cluster.port(CONTROLLER), free_port()];
        let [port, metrics_port] = ports;
        cluster.add_to(CONTROLLER, &format!("listeners=CONTROLLER://{host}:{port}"));
        cluster.format(CONTROLLER, &[]);

        let rules = cluster.write("rules.yaml", "lowercaseOutputName: true\n");
        let metrics_address = format!("{host}:{metrics_port}");
        let metrics_address = metrics_address.trim_start_matches(':');
        let options = format!("{options} -javaagent:{jar}={metrics_address}:{rules}");
        let mut command = cluster.server_command(CONTROLLER, kind);
        if kind == Kind::Kraftd {
            command = kraftd();
            command.arg0("java").arg("kafka.Kafka");
            command.arg(cluster.config_path(CONTROLLER));
        }
        command.env(JAVA_OPTIONS, options);
        cluster.spawn_command(CONTROLLER, kind, command);

        for port in ports {
            let accepts = |address: &&str| TcpStream::connect((*address, port)).is_ok();
            until("a listener", TIMEOUT, || expected.iter().any(accepts));
            let served = Vec::from_iter([V4, V6].into_iter().filter(accepts));
            assert_eq!(served, expected, "{case:?}");
        }

        if kind == Kind::Kraftd {
            // Only `0.0.0.0` hides that other machines can connect by IPv6.
            let is_hidden = host == "0.0.0.0" && setup == PUBLIC_ADDRESS && expected.contains(&V6);
            let mut controller = cluster.take(CONTROLLER);
            controller.stop();
            let warnings = controller.lines_with(IPV6_WARNING);
            let expected_count = if is_hidden { ports.len() } else { 0 };
            assert_eq!(warnings.len(), expected_count, "{case:?}: {warnings:?}");
        }
    }
}
