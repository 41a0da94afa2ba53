"""Runs the commands of the guide on clusters of kraftd and Java processes."""

import json
import os
import re
import ssl
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from pathlib import Path
from signal import SIGKILL, SIGTERM
from urllib.request import Request, urlopen

from harness import CLUSTER_ID, KAFKA, ROOT, TARGET, Client, blocks, configure, free_address
from harness import broker_defaults, run, sh, start, stop, until

# deployments.py runs those of install.md, and the tests in Rust the others.
ELSEWHERE = ("install.md", "power-cut.md", "inherited-configs.md", "inspect.md", "new-cluster.md",
             "rotation.md", "audit.md", "scheduled-backups.md")
PAGES = [page for page in (ROOT / "docs/guide").glob("*.md") if page.name not in ELSEWHERE]
BLOCKS = {key: block for page in PAGES for key, block in blocks(page).items()}
RELEASE = KAFKA.rsplit(".", 1)[0]
if RELEASE == "3.9":
    del BLOCKS["Make a static quorum dynamic", 0], BLOCKS["Remove a voter", 1]
# compat/procedure_errors/stages.rs goes through the stages that a test cluster can skip.
BLOCKS = {key: block for key, block in BLOCKS.items()
          if key[0] not in ("1. Shadow the Java controller", "3. Let kraftd lead")}
REPLACE, SWITCH = "2. Run one kraftd voter", "Turn the protections on"
CALM, REPLACED, PROTECTED = (REPLACE, 2), ("4. Replace the other controllers", 0), (SWITCH, 2)
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
executed = set()
# Marks words of kraftd: `make quick` fails if the product no longer has them.
phrase = str


def addresses(nodes):
    return ",".join(node.address for node in nodes)


def voters(nodes):
    return ",".join(f"{node.id}@{node.address}" for node in nodes)


class Node:
    def __init__(self, id, roles="controller"):
        self.id, self.roles = id, roles
        self.address, self.broker, self.http = (free_address() for _ in range(3))
        self.dir, self.config = Path(f"data-{id}").absolute(), f"{id}.properties"

    def configure(self, quorum, is_static=False, more=()):
        self.quorum = quorum
        url = {"controller": f"CONTROLLER://{self.address}", "broker": f"PLAINTEXT://{self.broker}"}
        key, value = ("voters", voters) if is_static else ("bootstrap.servers", addresses)
        configure(self.config, {
            "process.roles": self.roles,
            "node.id": self.id,
            "listeners": ",".join(url[role] for role in self.roles.split(",")),
            "controller.listener.names": "CONTROLLER",
            f"controller.quorum.{key}": value(quorum),
            "log.dirs": self.dir,
            "kraftd.http.listener": self.http,
            "auto.create.topics.enable": "false",
            **dict(more),
        })
        return self

    def get(self, path):
        """Reads a route with the node's token, if it has one."""
        token = Path(self.dir, "kraftd-http-token")
        headers = {"Authorization": f"Bearer {token.read_text().strip()}"} if token.exists() else {}
        return urlopen(Request(f"http://{self.http}{path}", headers=headers)).read()

    def format(self, options=""):
        tool = "kafka-storage.sh" if self.roles == "broker,controller" else "kraftd"
        sh(f"{tool} format -c {self.config} -t {CLUSTER_ID} --release-version {RELEASE} {options}")
        return self

    def start(self, java=False):
        program = "kafka-server-start.sh" if java or "broker" in self.roles else "kraftd"
        self.process = start(self.id, f"exec {program} {self.config}")

    def directory_id(self):
        return re.search("directory.id=(.*)", (self.dir / "meta.properties").read_text())[1]

    def wait_for(self, topic):
        until(topic, lambda: topic in sh(f"kraftd state {self.dir} topics/byName", None).split())

    def destroy(self):
        stop(self.process, SIGKILL)
        sh(f"rm -r {self.dir}")

    def step(self, heading, number=0, code=0, **variables):
        """Runs a block of the page on this node."""
        print(f"  node {self.id}: {heading} ({number})", flush=True)
        executed.add((heading, number))
        variables = dict(CONTROLLER_CLIENT_CONFIG=os.devnull, BROKER_CLIENT_CONFIG=os.devnull) | variables
        if not Path(os.environ["KRAFTD_PROFILES"]).exists() and heading != "Save a profile":
            variables["KRAFTD_BOOTSTRAP_CONTROLLER"] = addresses(self.quorum)
        return sh(
            "set -u\n" + BLOCKS[heading, number], code, CONTROLLERS=addresses(self.quorum),
            ID=self.id, CONFIG=self.config, DIR=self.dir, SOURCE=self.dir,
            HTTP=self.http, CLUSTER_ID=CLUSTER_ID, **variables,
        )


class SoleBroker(Node):
    def configure(self, quorum, is_static=False, more=()):
        return super().configure(quorum, is_static, {**broker_defaults(1), **dict(more)})


def add(node):
    node.step("Add a voter")
    node.start()
    node.step("Add a voter", 1)


def migration():
    combined, new = SoleBroker(1, "broker,controller"), [Node(11), Node(12), Node(13)]
    is_static = RELEASE != "3.9"
    combined.configure([combined], is_static).format("" if is_static else "--standalone").start()
    client = Client(combined.broker)
    client("create before")
    client("produce before a")
    if is_static:
        combined.step("Make a static quorum dynamic")
    stop(combined.process)
    combined.configure([combined, *new]).start()
    for node in new:
        add(node.configure([combined, *new]))
        node.configure(new)
    combined.step("Remove a voter", DIRECTORY_ID=combined.directory_id())
    stop(combined.process)
    combined.roles = "broker"
    combined.configure(new).start()
    if RELEASE != "3.9":
        combined.step("Remove a voter", 1)
    node = new[0]
    for java in [True, False]:
        if java:
            node.step("Go back to Java", PID=node.process.pid)
        stop(node.process)
        node.start(java)
        if RELEASE == "3.9":
            assert "ghost-registration" in node.step("Upgrade Kafka")
        else:
            node.step(*CALM)
    lost = node.directory_id()
    node.destroy()
    node.step("Remove a voter", DIRECTORY_ID=lost)
    add(node)
    for node in new:
        node.step("Upgrade kraftd")
        assert stop(node.process) == 0
        node.start()
        node.step("Upgrade kraftd", 1)
    client("create after")
    assert client("consume before") == "[a]"
    stop(combined.process)
    combined.roles = "broker,controller"
    combined.configure([combined, *new]).start()
    combined.step("Go back without downtime")
    for node in new:
        node.quorum = combined.quorum
        node.step("Remove a voter", DIRECTORY_ID=node.directory_id())
        stop(node.process)
    client("create back")
    assert client("consume before") == "[a]"


def formatted(nodes, is_static):
    """Formats the voters of a new quorum."""
    initial = (f"{voters([it])}:{sh('kraftd random-uuid').strip()}" for it in nodes)
    options = "" if is_static else "--initial-controllers " + ",".join(initial)
    return [node.format(options) for node in nodes]


def stop_together(nodes):
    for node in nodes:
        os.killpg(node.process.pid, SIGTERM)
    end = time.monotonic() + 30
    until("the stop", lambda: time.monotonic() > end or None not in [it.process.poll() for it in nodes])
    for node in nodes:
        stop(node.process, SIGKILL)


def short_stop(size=3, is_static=True):
    """Combined nodes move to kraftd and back, with messages, offsets, ACLs and users."""
    heading = "Move with a short stop"
    old, new = [Node(1 + it, "broker,controller") for it in range(size)], [Node(11 + it) for it in range(size)]
    more = {"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS",
            **broker_defaults(size), "offsets.topic.num.partitions": 1}
    for node in formatted([it.configure(old, is_static, more) for it in old], is_static):
        node.start()
    client, at, sent, users = Client(old[0].broker), f"--bootstrap-server {old[0].broker}", [], []
    until("all brokers", lambda: client("brokers") == str(size))
    sh(f"kafka-topics.sh {at} --create --topic kept --replication-factor {size}")

    def check_and_change():
        if sent:
            assert client("consume kept") == f"[{', '.join(sent)}]"
            assert client("committed kept") == str(len(users))
            assert sorted(re.findall(r"User:(user\d)", sh(f"kafka-acls.sh {at} --list"))) == users
            described = sh(f"kafka-configs.sh {at} --describe --entity-type users")
            assert sorted(re.findall(r"'(user\d)'", described)) == users
        user = f"user{len(users)}"
        users.append(user), sent.append(user)
        client(f"produce kept {user}")
        client(f"commit kept {len(users)}")
        sh(f"""kafka-acls.sh {at} --add --allow-principal User:{user} --operation Read --topic kept
            kafka-configs.sh {at} --alter --entity-type users --entity-name {user} \\
              --add-config 'SCRAM-SHA-256=[password=secret]'""")

    def move(source, target, folder):
        options = (f"--override {it.id}:log.dirs={it.dir}" for it in target if target is new)
        variables = {"NEW": folder, "VOTERS": voters(target), "OPTIONS": " ".join(options)}
        nodes = old if source is old else old + new
        sh("rm -rf old")
        for node in nodes:
            sh(f"mkdir -p old/{node.id} && cp {node.config} old/{node.id}/server.properties")
        assert phrase("pass all checks") in old[0].step(heading, **variables)
        start = time.monotonic()
        stop_together(old)
        stop_together(new if source is new else [])
        stopped = time.monotonic()
        for node in nodes:
            sh(f"cp -r {node.dir}/meta.properties {node.dir}/__cluster_metadata-0 old/{node.id}")
        print(old[0].step(heading, 1, **variables))
        nodes = new + old if target is new else old
        for node in nodes:
            node.quorum = target
            node.step(heading, 2, NEW=folder)
        for node in nodes:
            node.start()
        client("produce kept again")
        sent.append("again")
        print(f"  down for {time.monotonic() - start:.0f} s, of which the stop took {stopped - start:.0f} s")

    check_and_change()
    move(old, new, "new")
    new[0].step(*PROTECTED)
    check_and_change()
    move(new, old, "back")
    check_and_change()
    until("health", lambda: sh(f"kraftd status {at}", None).startswith("Healthy"))


def short_stop_dynamic():
    short_stop(is_static=False)


def short_stop_single():
    short_stop(size=1)


def secure(controllers, brokers, more=()):
    """Mutual TLS for the controllers, SCRAM for clients, and the authorizer."""
    sh("""openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -keyout node.pem \\
        -addext subjectAltName=IP:127.0.0.1 -out ca.pem; cat ca.pem >> node.pem""")
    trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": Path("ca.pem").absolute()}
    tls = trust | {"ssl.keystore.type": "PEM", "ssl.keystore.location": Path("node.pem").absolute()}
    scram = "org.apache.kafka.common.security.scram.ScramLoginModule required"
    configure("controllers.properties", tls | {"security.protocol": "SSL"})
    configure("admin.properties", trust | {
        "security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.jaas.config": f'{scram} username="admin" password="hunter2";'})
    shared = tls | {
        "listener.security.protocol.map": "CONTROLLER:SSL,REPLICATION:SSL,CLIENT:SASL_SSL",
        "ssl.client.auth": "required", "authorizer.class.name": AUTHORIZER,
        "super.users": "User:CN=node;User:admin", "min.insync.replicas": 2} | dict(more)
    for node in controllers:
        node.configure(controllers, True, shared)
        sh(f"kafka-storage.sh format -c {node.config} -t {CLUSTER_ID} "
           "--add-scram 'SCRAM-SHA-512=[name=admin,password=hunter2]'")
    for node in brokers:
        node.configure(controllers, True, shared | {
            "listeners": f"CLIENT://{node.broker},REPLICATION://{node.address}",
            "inter.broker.listener.name": "REPLICATION", "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "listener.name.client.scram-sha-512.sasl.jaas.config": f"{scram};",
            "log.cleaner.dedupe.buffer.size": 2097152}).format()


def secured_cluster(more=()):
    """Java's controllers and brokers, the variables of the guide, and the options of a tool."""
    nodes, brokers = [Node(1), Node(2), Node(3)], [Node(id, "broker") for id in [7, 8, 9]]
    secure(nodes, brokers, more)
    for node in nodes + brokers:
        node.start(java=True)
    given = {"CONTROLLER_CLIENT_CONFIG": "controllers.properties", "BROKER_CLIENT_CONFIG": "admin.properties",
             "BROKER": ",".join(it.broker for it in brokers)}
    until("the brokers", lambda: all("Server started" in Path(f"{it.id}.log").read_text() for it in brokers))
    at = f"--bootstrap-server {given['BROKER']} --command-config admin.properties"
    sh(f"kafka-topics.sh {at} --create --topic kept --replication-factor 3")
    return nodes, brokers, given, at


def switch(nodes, given, at):
    """Follows the page, and returns the ACLs that kraftd has printed for the login."""
    first, added = nodes[0], []
    assert "Healthy" in first.step("Save a profile", **given)
    first.step(REPLACE, BACKUP="backup")
    assert phrase("no PLAINTEXT listener") in first.step(REPLACE, 1, code=2)
    mode, _, _, login, keys = re.findall("```properties\n(.*?)```", (ROOT / "docs/guide/switch.md").read_text(), re.S)

    def roll(check_after_first):
        for node in nodes:
            stop(node.process)
            node.start()
            node.step(*CALM)
            if node is first:
                until("the first voter's mode", check_after_first)

    for node in nodes:
        with open(node.config, "a") as file:
            file.write(mode)
        assert phrase("the protections off") in node.step(REPLACE, 1).splitlines()[-1]
    roll(lambda: "All voters have " + phrase("the protections off") in sh("kraftd protections", None))
    print(first.step(*REPLACED))
    answers = [sh("kraftd status --json"), sh(
        f"kraftd status --json --bootstrap-controller {addresses(nodes)} --command-config controllers.properties")]
    for node in nodes:
        answers.append(node.get("/api/v1/status").decode())
        assert b"\nkraftd_unmeasured_brokers" not in urlopen(f"http://{node.http}/metrics").read()
    for answer in answers:
        assert json.loads(answer)["verdict"] == "healthy" and json.loads(answer)["mode"], answer
        assert "kraftd.broker.client" not in answer and "Not protected" not in answer, answer
    first.step(*PROTECTED, code=1)

    here = lambda text: text.replace("/etc/kraftd", os.getcwd())
    Path("brokers.properties").write_text(here(login).replace("SECRET", "hunter3"))
    for node in nodes:
        file = Path(node.config)
        file.write_text(file.read_text().replace(mode.splitlines()[0], "") + here(keys))
    assert phrase("rejected the controller") in first.step(SWITCH, 1, code=2)
    first.step(SWITCH, SECRET="hunter3", **given)

    def try_login():
        output = first.step(SWITCH, 1, code=None)
        acls = list(re.finditer("--add --allow-principal User:kraftd (.*)", output))
        assert not (acls and added), f"a second round of ACLs: {output}"
        for acl in acls:
            assert acl[1] not in added, output
            added.append(acl[1])
            sh(f"kafka-acls.sh {at} {acl[0]}")
        return not acls and phrase("all default protections") in output.splitlines()[-1]

    until("all rights", try_login)
    for node in nodes:
        node.step(SWITCH, 1)
    roll(lambda: "unused at voters 2, 3" in sh("kraftd protections", None)
         and "Not protected: best-copy" in sh("kraftd status", None))
    print(first.step(*PROTECTED))

    def has_compared_configs():
        leader = json.loads(sh("kraftd quorum --json"))["leaderId"]
        [active] = [node for node in nodes if node.id == leader]
        skipped = json.loads(active.get("/api/v1/status"))["unchecked"]
        assert not any("lacks DESCRIBE" in text for text in skipped), skipped
        return b'kraftd_unchecked{check="setting-diverged"} 1' not in urlopen(f"http://{active.http}/metrics").read()

    until("the comparison of the configs", has_compared_configs)
    return added


def open_switch():
    """With allow.everyone.if.no.acl.found=true, the switch denies nothing to a client without ACLs."""
    nodes, brokers, given, at = secured_cluster({
        "allow.everyone.if.no.acl.found": "true", "offsets.topic.num.partitions": 1})
    sh(f"""kafka-configs.sh {at} --alter --entity-type users --entity-name shop \\
          --add-config 'SCRAM-SHA-512=[password=hunter2]'
        sed s/admin/shop/ admin.properties > shop.properties
        kafka-acls.sh {at} --add --allow-principal User:other --operation Write --topic guarded
        kafka-acls.sh {at} --add --allow-principal User:other --operation Write --topic team. \\
          --resource-pattern-type prefixed""")
    admin, shop = (Client(given["BROKER"], f"{user}.properties") for user in ["admin", "shop"])
    admin("create guarded"), admin("create team.a")
    sent, is_over = [], threading.Event()

    def work():
        """The client ends at its first error."""
        sent.append(f"m{len(sent)}")
        shop(f"produce kept {sent[-1]}")
        shop(f"commit kept {len(sent)}")

    def keep_working():
        while not is_over.wait(1):
            work()

    work()
    with ThreadPoolExecutor() as pool:
        working = pool.submit(keep_working)
        try:
            added = switch(nodes, given, at)
        finally:
            is_over.set()
        working.result()
    work()
    assert sorted(added) == [f"--operation {operation} --topic {topic}"
                             for operation in ["DescribeConfigs", "Read"]
                             for topic in ["guarded", "team. --resource-pattern-type prefixed"]], added
    assert shop("consume kept") == f"[{', '.join(sent)}]"
    logs = "".join(Path(f"{node.id}.log").read_text() for node in nodes + brokers)
    assert set(re.findall(r"Principal = (\S+) is Denied", logs)) == {"User:kraftd"}
    assert "super-user-missing" not in sh("kraftd status", None)
    print(f"  {len(sent)} messages and commits without a denial")


def secured_switch():
    """After the steps of the switch, a power cut that halves the last leader's log loses nothing."""
    nodes, brokers, given, at = secured_cluster()
    first, client = nodes[0], Client(brokers[0].broker, "admin.properties")
    # No topic is without an ACL, so only the probe shows that the wildcard is harmless.
    sh(f"kafka-acls.sh {at} --add --allow-principal User:other --operation Write --topic kept")
    added = switch(nodes, given, at)
    # A broker before Kafka 4.0 gets no query about groups.
    groups = ["--operation Describe --group kraftd-probe- --resource-pattern-type prefixed"]
    assert sorted(added) == [*(groups if KAFKA != "3.9.2" else []),
                             "--operation Describe --operation DescribeConfigs --cluster",
                             "--operation DescribeConfigs --topic '*'",
                             "--operation Read --topic '*'"], added
    for number, state in enumerate(["unused", "on"]):
        first.step("Turn the protections off", number, **given)
        assert json.loads(sh("kraftd protections --json", None))["state"] != ["on", "unused"][number]
        until(state, lambda: json.loads(sh("kraftd protections --json", None))["state"] == state)
        until("the reports", lambda: re.search("sick-report +on +on +on", sh("kraftd protections", None)))
    first.step("Optional", **given)
    until("the new key", lambda: re.search("sick-failover +on +on +on", sh("kraftd protections", None)))
    acls = f"kafka-acls.sh {at} "
    sh(acls + "--remove --force --allow-principal User:kraftd --operation Read --topic '*'")
    sh(acls + until("a remedy", lambda: re.search("--add .*", sh("kraftd protections", None)))[0])
    first.step(*PROTECTED)
    until("protection", lambda: "Not protected" not in sh("kraftd status", None))

    sent = [f"m{it}" for it in range(12)]
    for message in sent:
        client(f"produce kept {message}")
    for node in brokers:
        stop(node.process, SIGKILL)
    state = lambda: json.loads(sh("kraftd state topics/byName/kept/0 --json"))
    until("no leader", lambda: state()["leader"] == -1)
    [last] = state()["isr"] or state()["lastKnownElr"]
    segment = Path(f"data-{last}/kept-0/{0:020}.log")
    os.truncate(segment, segment.stat().st_size // 2)
    for node in brokers:
        node.start()
    until("health", lambda: sh("kraftd status", None).startswith("Healthy"))
    assert client("consume kept") == f"[{', '.join(sent)}]"
    assert "recent-rescue" in sh("kraftd status")


def strays():
    """A broker starts with the metadata of an empty cluster, and gets its messages back."""
    controller, broker, heading = Node(1), SoleBroker(9, "broker"), "Stray partitions"
    controller.configure([controller]).format("--standalone").start()
    hasty = {"log.segment.delete.delay.ms": 0, "log.initial.task.delay.ms": 0,
             "log.retention.ms": 1, "log.retention.check.interval.ms": 100}
    broker.configure([controller]).format().start()
    client, topics = Client(broker.broker), f"kafka-topics.sh --bootstrap-server {broker.broker}"
    for topic in ["kept", "used"]:
        client(f"create {topic}")
        client(f"produce {topic} old")

    def restart(change, more=()):
        stop(broker.process), stop(controller.process)
        sh(f"rm -r {broker.dir}/__cluster_metadata-0; {change}")
        controller.start(), broker.configure([controller], more=more).start()
        assert client("brokers") == "1"

    restart(f"mv {controller.dir} original; kraftd format -c {controller.config} -t {CLUSTER_ID} "
            f"--release-version {RELEASE} --standalone")
    folders = sorted(broker.dir.glob("*-stray"))
    assert phrase("does not know the topic id") in broker.step(heading)

    # The folders outlast a restart, the retention, and the task that erases deleted topics.
    restart("", hasty)
    client("create passing")
    client("produce passing a")
    until("the retention", lambda: not (broker.dir / f"passing-0/{0:020}.log").exists())
    sh(f"{topics} --delete --topic passing")
    until("the deletion", lambda: not list(broker.dir.glob("passing-0*")))
    assert len(folders) == 2 and all((it / f"{0:020}.log").stat().st_size for it in folders)

    restart(f"rm -r {controller.dir}; mv original {controller.dir}")
    assert client("consume kept") == "[]"
    client("produce used new")
    for report in [broker.step(heading), sh(f"kraftd status {broker.dir}", 3)]:
        assert "2 stray folders" in report and phrase("has that replica on this broker") in report, report
    chosen = {"STRAYS": f"{broker.dir}/*-stray"}
    assert broker.step(heading, 1, **chosen).count("the broker runs") == 2
    stop(broker.process)
    assert re.findall(r"(\w+)-0 has messages", broker.step(heading, 1, **chosen)) == ["used"]
    assert broker.step(heading, 1, **chosen).count("has messages") == 2
    broker.start()
    client("produce kept later")
    assert (client("consume kept"), client("consume used")) == ("[old, later]", "[new]")


def growth():
    nodes, broker, heading = [Node(1), Node(2), Node(3)], SoleBroker(9, "broker"), "Grow a static quorum"
    old = nodes[0]
    for node in [old, broker]:
        node.configure([old], is_static=True).format().start()
    client = Client(broker.broker)
    client("create before")
    client("produce before a")
    stop(broker.process)
    broker.configure(nodes, is_static=True).start()
    for node in [nodes[1], old, nodes[2]]:
        node.configure(nodes, is_static=True)
        if node is old:
            stop(node.process)
        else:
            node.step(heading)
        node.start()
        if node is old:
            node.step(heading, 1)
        else:
            until("the log", lambda: "Recovery complete" in Path(f"{node.id}.log").read_text())
    old.step(*CALM)
    stop(old.process)
    client("create after")
    assert client("consume before") == "[a]"


class Disaster:
    """Three voters and a broker, with a topic that must keep its messages."""

    def __init__(self, is_static):
        self.is_static, self.messages = is_static, []
        self.nodes, self.broker = [Node(1), Node(2), Node(3)], SoleBroker(9, "broker")
        for node in formatted([it.configure(self.nodes, is_static) for it in self.nodes], is_static):
            node.start()
        self.broker.configure(self.nodes, is_static).format().start()
        self.client = Client(self.broker.broker)
        self.client("create kept")
        self.produce()

    def produce(self):
        self.messages.append(f"m{len(self.messages)}")
        self.client(f"produce kept {self.messages[-1]}")
        assert self.client("consume kept") == f"[{', '.join(self.messages)}]"

    def kill(self):
        for node in [*self.nodes, self.broker]:
            stop(node.process, SIGKILL)

    def resume(self, topics, new=None, java=None, is_lossy=False):
        for node in self.nodes:
            node.configure(self.nodes, self.is_static)
            if is_lossy:
                assert "newer copy" in node.step("Lost majority", 2, code=1, NEW=new)
                sh(f"kraftd apply {new}/node-{node.id} {node.config} --accept-loss")
            elif new:
                node.step("Lost majority", 2, NEW=new)
        for node in self.nodes:
            node.start(java=node.id == java)
        self.broker.configure(self.nodes, self.is_static).start()
        self.produce()
        assert self.client("topics") == topics
        self.nodes[0].step(*CALM)

    def lose_majority(self):
        """The survivor lacks a topic that the broker knows."""
        survivor, *others = self.nodes
        survivor.wait_for("kept")
        survivor.step("Back up", int(self.is_static), BACKUP="backup")
        stop(survivor.process)
        self.client("create lost")
        self.client("produce lost a")
        for node in others:
            node.destroy()
            node.address = free_address()
        survivor.start()
        until("no leader", lambda: "No leader" in sh(f"kraftd health --http {survivor.http}", None))
        survivor.step("No leader", code=2)
        self.kill()
        variables = {"NEW": "new", "VOTERS": f"1,{voters(others)}", "OTHER": self.broker.dir}
        for number in [0, 1]:
            report = survivor.step("Lost majority", number, **variables)
            assert re.findall(r"^  topic (\w+) created", report, re.M) == ["lost"], report
        self.resume("[kept]", "new", java=2, is_lossy=True)

    def move(self):
        """The source is the directory of the broker."""
        self.client("create later")
        self.client("produce later a")
        self.kill()
        for node in self.nodes:
            node.address = free_address()
        moved = {f"ADDRESS_{node.id}": node.address for node in self.nodes}
        self.broker.step("All addresses changed", NEW="moved", OTHER=self.nodes[0].dir, **moved)
        self.resume("[kept, later]", "moved")
        assert self.client("consume later") == "[a]"

    def restore(self):
        """Java leads, from a backup that is older than the last recovery."""
        self.kill()
        node = Node(4)
        self.nodes = [node.configure([node], self.is_static)]
        variables = {"BACKUP": "backup", "VOTERS": voters([node]), "OTHER": self.broker.dir}
        for number in [0, 1, 2]:
            node.step("Restore a backup", number, NEW="restored", FOLDER="restored", **variables)
        self.resume("[kept]", java=4)
        node.step("Restore a backup", 3)


def dynamic_disaster():
    cluster = Disaster(is_static=False)
    cluster.lose_majority()
    cluster.move()
    cluster.restore()


def static_disaster():
    cluster = Disaster(is_static=True)
    node = cluster.nodes[2]
    node.destroy()
    node.step("Replace a voter")
    node.start()
    node.step("Upgrade kraftd", 1)
    cluster.lose_majority()
    cluster.restore()


def incidents():
    cluster = Disaster(is_static=True)
    node, broker, topic = cluster.nodes[0], cluster.broker, {"TOPIC": "kept"}
    stop(broker.process)
    assert "Start broker 9" in node.step("Offline partitions", code=2, **topic)
    broker.start()
    assert "Healthy" in node.step("Upgrade Kafka")
    sh(f"kafka-topics.sh --bootstrap-server {broker.broker} --delete --topic kept")
    assert "kept deleted" in node.step("Deleted topic", **topic)
    node.step("Deleted topic", 1, BROKER=broker.broker)
    assert cluster.client("produce kept new") == "0"


def outage():
    controller = Node(1)
    controller.configure([controller]).format("--standalone").start()
    dead, short, best = nodes = [Node(id, "broker").configure([controller]).format() for id in [7, 8, 9]]
    status = f"kraftd status --bootstrap-controller {controller.address}"
    for node in nodes:
        node.start()
    until("three brokers", lambda: ", 3 brokers" in sh(status, None))
    sh(f"kafka-topics.sh --bootstrap-server {best.broker} --create --topic t --replica-assignment 7:8:9")
    stop(short.process)
    client = Client(best.broker)
    client("produce t kept")
    stop(best.process)
    dead.destroy()
    short.start(), best.start()
    until("two replicas", lambda: "elect broker 9" in (text := sh(status.replace("status", "elect"), None))
          and "8 has a log" in text)
    assert "elect broker 9" in controller.step("Offline partitions", 1, code=2, BROKER=short.broker)
    assert "broker 9 leads" in controller.step("Offline partitions", 2, BROKER=short.broker)
    assert client("consume t") == "[kept]"


def lost_offsets():
    """The only replica with a group's offsets is lost, and the group is reset to a time."""
    controller, topic = Node(1), "__consumer_offsets"
    controller.configure([controller]).format("--standalone").start()
    more = {**broker_defaults(2), "offsets.topic.num.partitions": 1}
    dead, stale = nodes = [Node(id, "broker").configure([controller], more=more).format() for id in [7, 8]]
    status = f"kraftd status --bootstrap-controller {controller.address}"
    for node in nodes:
        node.start()
    until("two brokers", lambda: ", 2 brokers" in sh(status, None))
    create = f"kafka-topics.sh --bootstrap-server {stale.broker} --create"
    sh(f"{create} --topic t --replica-assignment 8")
    sh(f"{create} --topic {topic} --replica-assignment 7:8 --config cleanup.policy=compact")

    client = Client(f"{dead.broker},{stale.broker}")
    client("produce t processed"), client("commit t 0")
    moment = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3]
    client("produce t backlog")
    stop(stale.process)
    client("commit t 2")
    dead.destroy()
    until("the outage", lambda: f"1 partition of {topic}" in sh(status, None))
    stale.start()

    section = "emergencies.md#lost-offsets"
    until("a candidate", lambda: "elect broker 8" in sh(status.replace("status", "elect"), None))
    assert section in controller.step("Offline partitions", code=2, TOPIC=topic)
    assert section.encode() in controller.get("/")
    assert section in controller.step("Offline partitions", 1, code=2)
    controller.step("Offline partitions", 2)
    findings = json.loads(sh(f"{status} --json", None))["findings"]
    assert any(section in it["advice"] for it in findings if it["severity"] == "advice"), findings

    assert client("committed t") == "0"
    controller.step("Lost offsets", BROKER=stale.broker, GROUP="group", TOPIC="t", TIME=moment)
    assert client("committed t") == "1"

    # Kafka knows nothing of a group whose records are all lost.
    controller.step("Lost offsets", BROKER=stale.broker, GROUP="forgotten", TOPIC="t", TIME=moment)
    described = sh(f"kafka-consumer-groups.sh --bootstrap-server {stale.broker} --describe --group forgotten")
    assert re.search(r"forgotten +t +0 +1 ", described), described


def brokers():
    controller = Node(1)
    controller.configure([controller]).format("--standalone").start()
    nodes = {id: Node(id, "broker").configure([controller]).format() for id in [7, 8, 9]}
    old, new, address = [nodes[7], nodes[8]], nodes[9], {"BROKER": nodes[7].broker}
    status = f"kraftd status --bootstrap-controller {controller.address}"
    for node in old:
        node.start()
    until("two brokers", lambda: ", 2 brokers" in sh(status, None))
    topics = f"kafka-topics.sh --bootstrap-server {nodes[7].broker}"
    sh(f"{topics} --create --topic t --partitions 3 --replication-factor 2")
    new.start()
    until("three brokers", lambda: ", 3 brokers" in sh(status, None))
    assert "copies 2 replicas" in new.step("Add a broker", PLAN="add")
    new.step("Add a broker", 1, PLAN="add", **address)

    # The loop asks for each restart with a file, and waits until that is deleted.
    script = Path("restart").absolute()
    script.write_text('#!/bin/sh\ntouch "restart-$1"; while [ -e "restart-$1" ]; do sleep 0.1; done\n')
    script.chmod(0o755)
    with ThreadPoolExecutor() as pool:
        loop = pool.submit(new.step, "Restart all brokers", IDS="7 8 9", RESTART=script,
                           KRAFTD_BOOTSTRAP_SERVER=",".join(it.broker for it in nodes.values()))
        for id, node in nodes.items():
            until("a request", lambda: Path(f"restart-{id}").exists() or loop.done())
            assert not loop.done(), loop.result()
            stop(node.process)
            node.start()
            Path(f"restart-{id}").unlink()
        loop.result()
    assert "offline" not in sh(f"kraftd history {controller.dir}")
    nodes[8].http = controller.http
    assert '"answer":"yes"' in nodes[8].step("Ask before a pod stops", MIN_ISR=1)

    until("healthy", lambda: sh(status, None).startswith("Healthy"))
    assert "has 2 replicas" in new.step("Remove a broker", 1, code=2, **address)
    new.step("Remove a broker", PLAN="drain")
    new.step("Add a broker", 1, PLAN="drain", **address)
    stop(new.process)
    assert "no longer registered" in new.step("Remove a broker", 1, **address)


def maintenance():
    for name in ["old", "new"]:
        sh(f"""openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -keyout {name}.pem \\
              -addext subjectAltName=IP:127.0.0.1 -out {name}.crt
            cat {name}.crt | tee -a trusted.pem >> {name}.pem""")
    trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": "trusted.pem"}
    configure("client.properties", trust)
    node = Node(1)
    node.http = f"https://{node.http}"
    node.configure([node], more=trust | {
        "listener.security.protocol.map": "CONTROLLER:SSL",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": "old.pem",
    }).format("--standalone").start()
    health = f"kraftd health --http {node.http} --command-config client.properties"
    until("ready", lambda: sh(health, None) == "ready\n")
    node.step("Renew a certificate", KEYSTORE="old.pem", NEW_KEYSTORE="new.pem")
    new = Path("new.crt").read_text()
    until("renewed", lambda: ssl.get_server_certificate(node.address.split(":")) == new)
    stop(node.process, SIGKILL)
    sh(health, 3)
    leftover = node.dir / "__cluster_metadata-0" / f"{0:020}.log.deleted"
    leftover.write_text("records")
    node.step("Full disk")
    assert not leftover.exists()
    node.start()
    until("ready", lambda: sh(health, None) == "ready\n")


kraftd = Path(os.environ.get("KRAFTD", TARGET / "debug/kraftd")).resolve()
run(kraftd, maintenance, incidents, outage, lost_offsets, brokers, static_disaster, dynamic_disaster,
    migration, short_stop, short_stop_dynamic, short_stop_single, secured_switch, open_switch, strays, growth)
assert sys.argv[1:] or executed == set(BLOCKS), f"not executed: {set(BLOCKS) - executed}"
