"""Runs what `make package` built, in a network and with mounts of its own.

DEBIAN_MIRROR replaces the default mirror of debootstrap.
"""

import json
import os
import re
import shlex
import socket
import struct
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml
from harness import ROOT, TARGET, Client, blocks, cleanup, configure, run, sh, start, stop, until

DIST, DEBIAN = TARGET / "dist", TARGET / "debian"
GATEWAY = "192.0.2.1"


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
    return lambda script, code=0: sh(f"{enter} {shlex.quote(script)}", code).strip()


def package():
    inside = boot()
    until("boot", lambda: inside("systemctl is-active basic.target", None) == "active")
    for block in blocks("install.md").values():
        inside(block)
    print(inside("systemd-analyze security --threshold=29 kraftd").splitlines()[-1])
    cluster_id = inside("sed -n s/^cluster.id=//p /var/lib/kraftd/data/meta.properties")
    client = attach_broker(cluster_id, "1@localhost:9093")
    client("create kept")
    assert "role=leader" in inside("systemctl status kraftd")
    pid = inside("systemctl show -P MainPID kraftd")
    inside("dpkg -i kraftd_*.deb")
    assert inside("systemctl show -P MainPID kraftd") == pid
    assert inside("systemctl show -P NRestarts kraftd") == "0"
    inside(f"kill -STOP {pid}")
    until("watchdog", lambda: inside("systemctl show -P NRestarts kraftd") == "1")
    inside("dpkg --purge kraftd")
    inside("systemctl is-active kraftd", 3)
    inside("dpkg -i kraftd_*.deb; systemctl start kraftd; until kraftd health; do sleep 1; done")
    inside("kraftd state --bootstrap-controller localhost:9093 topics/byName/kept")


def serve_names(names):
    """Responds to DNS queries with the IPv4 addresses in `names`."""
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((GATEWAY, 53))
    while True:
        query, peer = server.recvfrom(512)
        labels, end = [], 12
        while length := query[end]:
            labels.append(query[end + 1 : end + 1 + length].decode())
            end += 1 + length
        address, record = names.get(".".join(labels)), b""
        if address and query[end + 2] == 1:
            record = struct.pack("!HHHIH", 0xC00C, 1, 1, 30, 4) + socket.inet_aton(address)
        header = struct.pack("!5H", 0x8580 if address else 0x8583, 1, bool(record), 0, 0)
        server.sendto(query[:2] + header + query[12 : end + 5] + record, peer)


class Containers:
    """Runs the image, read-only and as its user, with a new address at each start."""

    def __init__(self):
        version = sh("kraftd --version").split()[1]
        sh(f"""mkdir image; tar -C image -xf {DIST}/kraftd-image.tar
            umoci unpack --image image:{version} bundle
            printf 'nameserver {GATEWAY}\\nsearch cluster.local\\n' > bundle/rootfs/etc/resolv.conf
            mount --bind bundle/rootfs/etc/resolv.conf /etc/resolv.conf
            ip link add pods type bridge; ip link set pods address 02:00:00:00:00:01 up
            ip address add {GATEWAY}/24 dev pods""")
        (manifest,) = json.loads(Path("image/manifest.json").read_text())
        self.config = json.loads(Path("image", manifest["Config"]).read_text())["config"]
        self.tag, self.names, self.last = manifest["RepoTags"][0], {}, 1
        threading.Thread(target=serve_names, args=[self.names], daemon=True).start()

    def command(self, variables, words):
        pairs = self.config["Env"] + [f"{name}={value}" for name, value in variables.items()]
        chroot = ["/usr/sbin/chroot", "--userspec", self.config["User"], "bundle/rootfs"]
        return shlex.join(["env", "-i", *pairs, *chroot, *words])

    def start(self, name, variables):
        self.last += 1
        address = self.names[f"{name}.cluster.local"] = f"192.0.2.{self.last}"
        script = f"""hostname {name.split(".")[0]}
            ip link add eth0 type veth peer pod{self.last} netns {os.getpid()}
            nsenter -t {os.getpid()} -n ip link set pod{self.last} master pods up
            ip address add {address}/24 dev eth0; ip link set eth0 up; ip link set lo up
            install -d -o 1000 {name}
            mount --bind -o ro bundle/rootfs bundle/rootfs
            mount --bind {name} bundle/rootfs/var/lib/kafka/data
            mount -t tmpfs tmpfs bundle/rootfs/tmp
            mount -t tmpfs tmpfs bundle/rootfs/dev; cp -a /dev/null /dev/*random bundle/rootfs/dev
            exec {self.command(variables, self.config["Entrypoint"] + self.config["Cmd"])}"""
        return start(name, f"exec unshare --net --mount --uts bash -ec {shlex.quote(script)}")

    def wait_healthy(self, process):
        check = self.command({}, self.config["Healthcheck"]["Test"][1:])
        until("healthy", lambda: sh(f"nsenter -t {process.pid} -n {check}", None) == "ready\n")


def pod_variables(container, index):
    label = "metadata.labels['apps.kubernetes.io/pod-index']"
    fields = {"metadata.namespace": "test", label: index}
    values = {}
    for entry in container["env"]:
        text = entry.get("value") or fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
        values[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda it: values[it[1]], str(text))
    return values


def load(client, done):
    count = 0
    while not done.wait(0.2):
        client(f"create topic-{count}")
        assert client("produce kept a") == str(count)
        count += 1
    return count


def pods():
    *_, stateful_set = yaml.safe_load_all((ROOT / "docs/kubernetes.yaml").read_text())
    spec, containers = stateful_set["spec"], Containers()
    (container,) = spec["template"]["spec"]["containers"]
    assert container["image"] == containers.tag
    wanted = {
        f"kraftd-{index}.{spec['serviceName']}.test.svc": pod_variables(container, index)
        for index in reversed(range(spec["replicas"]))
    }
    running = {name: containers.start(name, variables) for name, variables in wanted.items()}
    first = pod_variables(container, 0)
    client = attach_broker(first["CLUSTER_ID"], first["KAFKA_CONTROLLER_QUORUM_VOTERS"])
    client("create kept")
    done = threading.Event()
    rounds = ThreadPoolExecutor().submit(load, client, done)
    for name, variables in wanted.items():
        assert stop(running[name]) == 0
        containers.wait_healthy(containers.start(name, variables))
        # The pause is part of the rolling update that is tested.
        time.sleep(spec["minReadySeconds"])
    done.set()
    assert 0 < rounds.result() == client("topics").count("topic-")
    print(f"{rounds.result()} topics and messages without an error")


if __name__ == "__main__":
    if os.geteuid() != 0 or not DIST.exists():
        sys.exit("This target needs root, and the files of `make package`.")
    if "KRAFTD_IN_NAMESPACE" not in os.environ:
        if not DEBIAN.exists():
            sh(f"""rm -rf --one-file-system {DEBIAN}.part
                unshare --mount debootstrap --variant=minbase --include=systemd,dbus bookworm \\
                  {DEBIAN}.part $DEBIAN_MIRROR
                mv {DEBIAN}.part {DEBIAN}""")
        os.environ["KRAFTD_IN_NAMESPACE"] = "1"
        os.execvp("unshare", ["unshare", "--net", "--mount", *sys.orig_argv])
    sh("ip link set lo up")
    run(DIST / "kraftd", package, pods)
