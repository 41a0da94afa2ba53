"""Containers without an engine: namespaces on a bridge, with a name server."""

import json
import os
import shlex
import socket
import struct
import threading
from pathlib import Path

from harness import DIST, cleanup, sh, start, until

GATEWAY = "192.0.2.1"
ROOTFS = "bundle/rootfs"
# The address of each name.
names = {}


def start_network():
    """Needs namespaces for network and mounts that this process does not share with the machine."""
    sh(f"""ip link set lo up
        ip link add pods type bridge; ip link set pods address 02:00:00:00:00:01 up
        ip address add {GATEWAY}/24 dev pods""")
    threading.Thread(target=serve_names, daemon=True).start()


def serve_names():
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
    """`resolver` has more lines for resolv.conf. A container keeps its address until `remove`."""

    numbers = iter(range(2, 255))

    def __init__(self, resolver):
        version = sh("kraftd --version").split()[1]
        # skopeo picks this machine's platform from the index, which umoci cannot.
        sh(f"""mkdir image; tar -C image -xf {DIST}/kraftd-image.tar
            skopeo copy oci:image:{version} oci:pulled:{version}
            umoci unpack --image pulled:{version} bundle""")
        Path(ROOTFS, "etc/resolv.conf").write_text(f"nameserver {GATEWAY}\n{resolver}\n")
        sh(f"touch {ROOTFS}/etc/hosts; mount --bind {ROOTFS}/etc/resolv.conf /etc/resolv.conf")
        cleanup.callback(sh, "umount -l /etc/resolv.conf")
        (manifest,) = json.loads(Path("image/manifest.json").read_text())
        self.config = json.loads(Path("image", manifest["Config"]).read_text())["config"]
        self.tag = manifest["RepoTags"][0]
        # Mounted anywhere, the image is a JAVA_HOME.
        assert Path(ROOTFS, "usr/lib/kraftd/bin/java").samefile(f"{ROOTFS}/usr/bin/kraftd")
        assert "mimalloc" in Path(ROOTFS, "THIRD-PARTY-NOTICES").read_text()

    def start_host(self, name, hostname, script, **variables):
        """Runs a script with the files of this machine."""
        number = int(names[name].split(".")[3]) if name in names else next(self.numbers)
        sh(f"ip link delete pod{number}", None)
        address = names[name] = names[hostname] = f"192.0.2.{number}"
        Path(f"{name}.hosts").write_text(f"127.0.0.1 localhost\n{address} {hostname}\n")
        script = f"""hostname {hostname}; mount --bind {name}.hosts /etc/hosts
            ip link add eth0 address 02:00:00:00:00:{number:02x} type veth \\
              peer pod{number} netns {os.getpid()}
            nsenter -t {os.getpid()} -n ip link set pod{number} master pods up
            ip address add {address}/24 dev eth0; ip link set eth0 up; ip link set lo up
            {script}"""
        unshare = f"exec unshare --net --mount --uts bash -ec {shlex.quote(script)}"
        return start(name, unshare, **variables)

    def start(self, name, hostname, variables, mounts=(), arguments=None):
        """Runs the image, read-only and as its user. `mounts` has pairs of source and target."""
        words = self.config["Entrypoint"] + (arguments or self.config["Cmd"])
        own = [(f"{name}/data", "/var/lib/kafka/data"), (f"{name}/temporary", "/tmp")]
        binds = "\n".join(
            shlex.join(["mount", "--bind", source, ROOTFS + target])
            for source, target in [*own, ("/etc/hosts", "/etc/hosts"), *mounts]
        )
        return self.start_host(name, hostname, f"""install -d -o 1000 {name}/data {name}/temporary
            mount --bind -o ro {ROOTFS} {ROOTFS}
            {binds}
            mount -t tmpfs tmpfs {ROOTFS}/dev; cp -a /dev/null /dev/*random {ROOTFS}/dev
            exec {self.command(variables, words)}""")

    def remove(self, name):
        names.pop(name, None)

    def command(self, variables, words):
        pairs = self.config["Env"] + [f"{name}={value}" for name, value in variables.items()]
        chroot = ["/usr/sbin/chroot", "--userspec", self.config["User"], ROOTFS]
        return shlex.join(["env", "-i", *pairs, *chroot, *words])

    def wait_healthy(self, process):
        check = self.command({}, self.config["Healthcheck"]["Test"][1:])

        def is_healthy():
            assert process.poll() is None, "the container has exited"
            return sh(f"nsenter -t {process.pid} -n {check}", None) == "ready\n"

        until("healthy", is_healthy)


def wait_observed(process, topic):
    """Waits until the API of an observer shows a topic to a client inside its container."""
    get = "import sys, urllib.request as it; print(it.urlopen(sys.argv[1]).read())"
    url = f"http://127.0.0.1:9404/api/v1/image/topics/byName/{topic}"
    script = f"nsenter -t {process.pid} -n python3 -c '{get}' {url}"
    until(f"{topic} on the observer", lambda: f'"{topic}"' in sh(script, None))
