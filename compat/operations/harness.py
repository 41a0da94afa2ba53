"""Processes, Kafka's scripts and the commands of a page, for the tests of operations."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
DIST = TARGET / "dist"
CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"
TIMEOUT = 300
KAFKA = os.environ.get("KAFKA") or "4.4.0"
assert KAFKA in ("3.9.2", "4.4.0"), f"KAFKA={KAFKA} is neither 3.9.2 nor 4.4.0"
SCRIPTS = {
    "kafka-server-start.sh": "kafka.Kafka",
    "kafka-storage.sh": "kafka.tools.StorageTool",
    "kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
    "kafka-docker-wrapper": "kafka.docker.KafkaDockerWrapper",
    "client": ROOT / "compat/operations/Client.java",
}
cleanup = contextlib.ExitStack()
# Below the ephemeral range, so that no client takes a port while its node is stopped.
ports = iter(range(10000 + os.getpid() % 90 * 100, 20000))


def free_address():
    for port in ports:
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
                return f"127.0.0.1:{port}"
            except OSError:
                continue


def spawn(script, variables=(), **streams):
    """Starts a script, which ends with its scenario at the latest."""
    environment = os.environ | {name: str(value) for name, value in dict(variables).items()}
    process = subprocess.Popen(
        ["bash", "-ec", script], env=environment, text=True, start_new_session=True, **streams
    )
    cleanup.callback(stop, process, signal.SIGKILL)
    return process


def start(name, script, **variables):
    with open(f"{name}.log", "a") as log:
        return spawn(script, variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def stop(process, how=signal.SIGTERM):
    if process.poll() is None:
        os.killpg(process.pid, how)
    return process.wait(TIMEOUT)


def sh(script, code=0, **variables):
    """Returns the output of a script, which must end with `code` unless that is None."""
    process = spawn(script, variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    output, _ = process.communicate(timeout=TIMEOUT)
    assert code in (None, process.returncode), f"{script}: exit {process.returncode}\n{output}"
    return output


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.5)
    return result


def configure(path, settings):
    Path(path).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))


def broker_defaults(count):
    """With fewer than three brokers and Kafka's default, `status` rightly reports that no group can work."""
    return {"offsets.topic.replication.factor": min(count, 3)}


def blocks(page):
    """The shell blocks of a page, by heading and number below it."""
    return {
        (section.splitlines()[0], number): block
        for section in (ROOT / "docs" / page).read_text().split("\n## ")
        for number, block in enumerate(re.findall(r"```sh\n(.*?)```", section, re.S))
    }


class Client:
    """Kafka's Java clients; Client.java has the commands."""

    def __init__(self, broker, config=os.devnull):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process = spawn(f"exec client {broker} '{config}' 2>> client.log", **pipes)

    def __call__(self, command):
        print(command, file=self.process.stdin, flush=True)
        for line in self.process.stdout:
            if line.startswith("= "):
                return line[2:].strip()
        raise AssertionError(f"the client failed: {command}")


def install(folder, kraftd):
    folder.mkdir()
    (folder / "kraftd").symlink_to(kraftd)
    java = ROOT / "compat/java"
    for name, main in SCRIPTS.items():
        logging = "server" if "server" in name else "tools"
        (folder / name).write_text(
            "#!/bin/sh\nexec java -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 $KAFKA_OPTS "
            f"'-Dlog4j2.configurationFile={java}/conf/log4j2-{logging}.properties' "
            f"'-Dlog4j.configuration=file:{java}/conf/log4j-{logging}.properties' "
            f"-cp '{java}/jars/{KAFKA}/*' '{main}' \"$@\"\n"
        )
        (folder / name).chmod(0o755)
    os.environ["KRAFTD_PROFILES"] = str(folder.parent / "profiles")
    os.environ["PATH"] = f"{folder}:{os.environ['PATH']}"


def run(kraftd, *scenarios):
    """Runs the scenarios of the command line, or all. A failed one keeps its directory."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    named = {scenario.__name__: scenario for scenario in scenarios}
    for name in sys.argv[1:] or named:
        folder = Path(tempfile.mkdtemp(prefix="kraftd-operations-"))
        print(f"{name}: running in {folder}", flush=True)
        os.chdir(folder)
        install(folder / "bin", kraftd)
        with cleanup:
            named[name]()
        os.chdir(ROOT)
        subprocess.run(["rm", "-rf", "--one-file-system", folder], check=True)
        print(f"{name}: ok", flush=True)
