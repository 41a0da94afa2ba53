"""Runs what `make package` built, in a network and with mounts of its own.

DEBIAN_MIRROR replaces the default mirror of debootstrap.
"""

import os
import re
import shlex
import shutil
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml
from compose import compose
from containers import Containers, names, start_network, wait_observed
from harness import CLUSTER_ID, DIST, KAFKA, ROOT, TARGET, Client, blocks, cleanup, configure
from harness import run, sh, start, stop, until

DEBIAN = TARGET / "debian"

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


def attach_broker(cluster_id, voters):
    configure("broker.properties", {
        "process.roles": "broker",
        "node.id": 9,
        "listeners": "PLAINTEXT://127.0.0.1:9092",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": voters,
        "log.dirs": "broker",
    })
    sh(f"kraftd format -c broker.properties -t {cluster_id}")
    start("broker", "exec kafka-server-start.sh broker.properties")
    return Client("127.0.0.1:9092")


def boot():
    """Starts systemd below this process's cgroup. Returns a function that runs scripts there."""
    mount = sh("findmnt -nft cgroup2 -o TARGET").strip()
    own = re.search("^0::(.*)", Path("/proc/self/cgroup").read_text(), re.M)[1]
    group = f"{mount}{own}/kraftd-test-{os.getpid()}"
    sh(f"cp -a {DEBIAN}/. debian; cp {DIST}/*.deb debian; mkdir {group}")
    Path("debian/etc/hosts").write_text("127.0.0.1 localhost\n")
    remove = f"find {group} -type d -delete"
    cleanup.callback(until, "cgroup removed", lambda: sh(remove, None) == "")
    outer = start("systemd", f"""echo $$ > {group}/cgroup.procs
        exec unshare --cgroup --mount --pid --ipc --uts --kill-child \\
          {ROOT}/compat/operations/boot.sh""")
    init = until("systemd", lambda: sh(f"pgrep -P {outer.pid} -x systemd", None).strip())
    enter = f"nsenter -t {init} -m -p -i -u env -i PATH=/usr/sbin:/usr/bin bash -ec"

    def inside(script, code=0):
        return sh(f"{enter} {shlex.quote(script)}", code).strip()

    until("boot", lambda: inside("systemctl is-active basic.target", None) == "active")
    return inside


def package():
    inside = boot()
    for block in blocks("guide/install.md").values():
        inside(block)
    inside("""test /usr/lib/kraftd/bin/java -ef /usr/bin/kraftd
        grep -q mimalloc /usr/share/doc/kraftd/THIRD-PARTY-NOTICES""")
    print(inside("systemd-analyze security --threshold=29 kraftd").splitlines()[-1])
    cluster_id = inside("sed -n s/^cluster.id=//p /var/lib/kraftd/data/meta.properties")
    client = attach_broker(cluster_id, "1@localhost:9093")
    client("create kept")
    assert "role=leader" in inside("systemctl status kraftd")
    pid = inside("systemctl show -P MainPID kraftd")
    inside("""echo num.partitions=2 >> /etc/kraftd/server.properties
        dpkg-deb -R kraftd_*.deb next; sed -i '/^Version/s/$/+1/' next/DEBIAN/control
        dpkg-deb -Znone -b next; dpkg -i next.deb
        grep num.partitions=2 /etc/kraftd/server.properties; systemctl is-enabled kraftd""")
    assert inside("dpkg-query -W kraftd").endswith("+1")
    assert inside("systemctl show -P MainPID kraftd") == pid
    assert inside("systemctl show -P NRestarts kraftd") == "0"
    inside(f"kill -STOP {pid}")
    until("watchdog", lambda: inside("systemctl show -P NRestarts kraftd") == "1")
    client("create upgraded")
    until("both topics", lambda: client("topics") == "[kept, upgraded]")
    inside("dpkg --purge kraftd")
    inside("systemctl is-active kraftd", 3)
    inside("dpkg -i kraftd_*.deb; systemctl start kraftd; until kraftd health; do sleep 1; done")
    inside("kraftd state --bootstrap-controller localhost:9093 topics/byName/kept")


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


def kafka_units():
    """Stops controllers and brokers at once, in units that were written for Kafka's scripts."""
    install_kafka()
    inside = boot()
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

    # The order of the signals is random. The hard one is that the brokers get theirs last.
    controllers = " ".join(f"kafka-{node}" for node in CONTROLLERS)
    inside(f"""systemctl stop --no-block {controllers}
        for unit in {controllers}; do
          timeout 60 sh -c "until grep -q Staying /var/log/$unit.log; do sleep 0.01; done"
        done
        systemctl stop {' '.join(units)}""")

    # A broker that has lost its quorum waits until systemd kills it, which fails its unit.
    for unit in units:
        assert inside(f"systemctl show -P Result {unit}") == "success", unit
    for node in BROKERS:
        assert Path(f"debian/var/lib/kafka/{node}/.kafka_cleanshutdown").exists(), node
    for node in CONTROLLERS:
        assert "Stopping although" not in logs[node].read_text(), node


def full_disk():
    """The runbook on a disk that is really full, for a container with a mounted file."""
    sh("mkdir disk config; mount -t tmpfs -o size=8m,uid=1000 tmpfs disk")
    cleanup.callback(sh, "umount -l disk")
    configure("config/server.properties", {
        "process.roles": "controller",
        "node.id": 1,
        "listeners": "CONTROLLER://:9093",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": "1@full:9093",
        "log.dirs": "/var/lib/kafka/data",
        "metadata.max.idle.interval.ms": 20,
    })
    containers = Containers("")
    mounts = [("config", "/mnt/shared/config"), ("disk", "/var/lib/kafka/data")]
    node = containers.start("full", "full", {}, mounts)
    attach_broker(CLUSTER_ID, "1@full:9093")("create kept")
    sh(f"cat /dev/zero > disk/__cluster_metadata-0/{0:020}.log.deleted", 1)
    assert until("exit", node.poll) == 1
    assert "No space left" in Path("full.log").read_text()
    sh(blocks("guide/emergencies.md")["Full disk", 0], DIR="disk")
    containers.wait_healthy(containers.start("full", "full", {}, mounts))
    sh("kraftd state --bootstrap-controller full:9093 topics/byName/kept")


def expand(text, variables):
    return re.sub(r"\$\((\w+)\)", lambda it: variables[it[1]], str(text))


def pod_variables(container, index):
    label = "metadata.labels['apps.kubernetes.io/pod-index']"
    fields = {"metadata.namespace": "test", label: index}
    values = {}
    for entry in container["env"]:
        text = entry.get("value") or fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
        values[entry["name"]] = expand(text, values)
    return values


def load(client, done):
    count = 0
    while not done.wait(0.2):
        client(f"create topic-{count}")
        assert client("produce kept a") == str(count)
        count += 1
    return count


def start_observer(containers, stateful_set):
    (container,) = stateful_set["spec"]["template"]["spec"]["containers"]
    assert container["image"] == containers.tag
    variables = pod_variables(container, 0)
    arguments = [expand(word, variables) for word in container["args"]]
    return containers.start("observer", "kraftd-observer-0", variables, arguments=arguments)


def pods():
    manifest = (ROOT / "packaging/kubernetes.yaml").read_text()
    *_, observer_set, stateful_set = yaml.safe_load_all(manifest)
    spec, containers = stateful_set["spec"], Containers("search cluster.local\noptions ndots:5")
    (container,) = spec["template"]["spec"]["containers"]
    assert container["image"] == containers.tag

    def start_pod(index):
        name = f"kraftd-{index}.{spec['serviceName']}.test.svc.cluster.local"
        containers.remove(name)
        return containers.start(name, f"kraftd-{index}", pod_variables(container, index))

    observer = start_observer(containers, observer_set)
    running = {index: start_pod(index) for index in reversed(range(spec["replicas"]))}
    first = pod_variables(container, 0)
    client = attach_broker(first["CLUSTER_ID"], first["KAFKA_CONTROLLER_QUORUM_VOTERS"])
    client("create kept")
    done = threading.Event()
    rounds = ThreadPoolExecutor().submit(load, client, done)
    cleanup.callback(done.set)
    for index, process in running.items():
        assert stop(process) == 0
        process = start_pod(index)
        # The pause is part of the rolling update that is tested.
        time.sleep(container["readinessProbe"]["initialDelaySeconds"])
        containers.wait_healthy(process)
    done.set()
    assert 0 < rounds.result() == client("topics").count("topic-")
    containers.wait_healthy(observer)
    wait_observed(observer, f"topic-{rounds.result() - 1}")
    with socket.socket() as other_pod:
        assert other_pod.connect_ex((names["observer"], 9404)) != 0, "the page is open to all"
    print(f"{rounds.result()} topics and messages without an error")


if __name__ == "__main__":
    if os.geteuid() != 0 or not DIST.exists():
        sys.exit("This target needs root, and the files of `make package`.")
    if missing := [it for it in ["debootstrap", "skopeo", "umoci", "ip"] if not shutil.which(it)]:
        sys.exit(f"This target needs these programs in PATH: {', '.join(missing)}.")
    if "KRAFTD_IN_NAMESPACE" not in os.environ:
        if not DEBIAN.exists():
            sh(f"""rm -rf --one-file-system {DEBIAN}.part
                unshare --mount debootstrap --variant=minbase --include=systemd,dbus bookworm \\
                  {DEBIAN}.part $DEBIAN_MIRROR
                mv {DEBIAN}.part {DEBIAN}""")
        os.environ["KRAFTD_IN_NAMESPACE"] = "1"
        os.execvp("unshare", ["unshare", "--net", "--mount", *sys.orig_argv])
    start_network()
    run(DIST / "kraftd", package, kafka_units, full_disk, compose, pods)
