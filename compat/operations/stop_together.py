"""Stops controllers and brokers at once, in units that were written for Kafka's scripts."""

import shutil
from pathlib import Path

from harness import CLUSTER_ID, KAFKA, ROOT, Client, configure, sh, until

CONTROLLERS = [1, 2, 3]
BROKERS = [4, 5]
# Only the controllers have another JAVA_HOME than before the switch.
UNIT = """[Service]
Environment=JAVA_HOME={java_home} LOG_DIR=/var/log/kafka-{node}
ExecStart=/opt/kafka/bin/kafka-server-start.sh /opt/kafka/{node}.properties
ExecStop=/opt/kafka/bin/kafka-server-stop.sh --node-id={node}
SuccessExitStatus=143
StandardOutput=append:/var/log/kafka-{node}.log
"""
# Maven has no scripts. Like Kafka's, the first becomes the JVM, and the second finds it by its
# command line, sends SIGTERM and does not wait. systemd then sends another SIGTERM.
SCRIPTS = {
    "kafka-server-start.sh": """exec "$JAVA_HOME/bin/java" -Xmx256m -XX:TieredStopAtLevel=1 \\
        -Dlog4j2.configurationFile=/opt/kafka/conf/log4j2-server.properties \\
        -Dlog4j.configuration=file:/opt/kafka/conf/log4j-server.properties \\
        -cp '/opt/kafka/libs/*' kafka.Kafka "$@" """,
    "kafka-server-stop.sh": r"""for process in /proc/[0-9]*; do
        if tr '\0' ' ' < $process/cmdline | grep -q "java .* kafka\.Kafka .*/${1#*=}\.properties"
        then kill -s TERM ${process#/proc/}; fi
      done""",
}


def install_kafka():
    """Puts a JVM, Kafka and a unit for each node into the tree that systemd will boot."""
    java = Path(shutil.which("java")).resolve()
    kafka = Path("debian/opt/kafka")
    units = Path("debian/etc/systemd/system")
    sh(f"mkdir -p {kafka}/bin {units}")
    shutil.copytree(java.parents[1], "debian/opt/jdk", ignore_dangling_symlinks=True)
    shutil.copytree(ROOT / "compat/java/jars" / KAFKA, kafka / "libs")
    shutil.copytree(ROOT / "compat/java/conf", kafka / "conf")
    for name, script in SCRIPTS.items():
        (kafka / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (kafka / "bin" / name).chmod(0o755)

    voters = ",".join(f"{node}@127.0.0.1:{9100 + node}" for node in CONTROLLERS)
    for node in CONTROLLERS + BROKERS:
        is_broker = node in BROKERS
        configure(kafka / f"{node}.properties", {
            "process.roles": "broker" if is_broker else "controller",
            "node.id": node,
            "listeners": f"{'PLAINTEXT' if is_broker else 'CONTROLLER'}://127.0.0.1:{9100 + node}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": voters,
            "log.dirs": f"/var/lib/kafka/{node}",
        })
        java_home = "/opt/jdk" if is_broker else "/usr/lib/kraftd"
        (units / f"kafka-{node}.service").write_text(UNIT.format(node=node, java_home=java_home))


def stop_all(inside):
    """`inside` runs a script beside systemd."""
    inside("dpkg -i kraftd_*.deb")
    for node in CONTROLLERS + BROKERS:
        inside(f"kraftd format -c /opt/kafka/{node}.properties -t {CLUSTER_ID}")
    units = [f"kafka-{node}" for node in CONTROLLERS + BROKERS]
    inside(f"systemctl start {' '.join(units)}")

    logs = {node: Path(f"debian/var/log/kafka-{node}.log") for node in CONTROLLERS + BROKERS}
    for node in BROKERS:
        until(f"broker {node}", lambda: "Kafka Server started" in logs[node].read_text())
    client = Client(f"127.0.0.1:{9100 + BROKERS[0]}")
    client("create kept")
    assert client("produce kept a") == "0"

    inside(f"systemctl stop {' '.join(units)}")

    # A broker that has lost its quorum waits until systemd kills it, which fails its unit.
    for unit in units:
        assert inside(f"systemctl show -P Result {unit}") == "success", unit
    for node in BROKERS:
        assert Path(f"debian/var/lib/kafka/{node}/.kafka_cleanshutdown").exists(), node
    for node in CONTROLLERS:
        assert "Staying in the quorum" in logs[node].read_text(), node
        assert "Stopping although" not in logs[node].read_text(), node
