"""Runs the services of a compose file: controllers from our image, brokers from Kafka's jars.

COMPOSE names another file than packaging/compose.yaml, and CLIENT_CONFIG the properties that a
client needs for the first advertised listener of its brokers. Each service must be a Kafka node or
an observer. Only `environment` (a mapping), `command` (a list), `hostname` and the folders in
`volumes` are read.
"""

import os
import re
from pathlib import Path
from signal import SIGKILL

import yaml
from containers import Containers, wait_observed
from harness import CLUSTER_ID, ROOT, Client, stop, until

FILE = ROOT / os.environ.get("COMPOSE", "packaging/compose.yaml")
CLIENT_CONFIG = ROOT / os.environ.get("CLIENT_CONFIG", os.devnull)
SECRETS = "/etc/kafka/secrets"


def mounts(service):
    pairs = (volume.split(":")[:2] for volume in service.get("volumes", []))
    return [(str(FILE.parent / source), target) for source, target in pairs if "/" in source]


def start_controller(containers, name, service):
    # Docker's default is the container's id.
    hostname = service.get("hostname", f"c{service['environment']['KAFKA_NODE_ID']:>011}")
    return containers.start(name, hostname, service["environment"], mounts(service))


def start_broker(containers, name, service):
    """Returns its address. Kafka's own class for images writes the configuration and formats."""
    secrets = next((source for source, target in mounts(service) if target == SECRETS), SECRETS)
    variables = {"CLUSTER_ID": CLUSTER_ID}
    for key, value in service["environment"].items():
        # In apache/kafka, these variables name files in the folder of secrets.
        if key.endswith("STORE_FILENAME"):
            variables[key.replace("FILENAME", "LOCATION")] = Path(secrets, value)
        elif key.endswith("_CREDENTIALS"):
            password = Path(secrets, value).read_text().strip()
            variables[key.replace("CREDENTIALS", "PASSWORD")] = password
        else:
            variables[key] = str(value).replace(SECRETS, secrets)
    variables["KAFKA_LOG_DIRS"] = "data"
    containers.start_host(name, service.get("hostname", name), f"""mkdir -p {name}/empty; cd {name}
        touch empty/{{server.properties,log4j2.yaml,tools-log4j2.yaml}}
        kafka-docker-wrapper setup -D empty -M none -F .
        exec kafka-server-start.sh server.properties""", **variables)
    return re.search("://([^,]+)", variables["KAFKA_ADVERTISED_LISTENERS"])[1]


def compose():
    containers, controllers, brokers = Containers("options ndots:0"), {}, []
    services = yaml.safe_load(FILE.read_text())["services"]
    observers = []
    for name, service in services.items():
        if "observe" in service.get("command", []):
            assert service["image"] == containers.tag
            observers.append(containers.start(name, name, {}, mounts(service), service["command"]))
        elif service["environment"]["KAFKA_PROCESS_ROLES"] == "controller":
            assert "COMPOSE" in os.environ or service["image"] == containers.tag
            controllers[name] = start_controller(containers, name, service)
        else:
            brokers.append(start_broker(containers, name, service))
    assert controllers and brokers, f"{FILE} needs separate controllers and brokers"
    for process in controllers.values():
        containers.wait_healthy(process)
    client = Client(",".join(brokers), CLIENT_CONFIG)
    until("all brokers", lambda: client("brokers") == str(len(brokers)))
    client("create kept")
    client("produce kept a")
    for name, process in controllers.items():
        stop(process, SIGKILL)
        containers.wait_healthy(start_controller(containers, name, services[name]))
        client(f"create after-{name}")
    client("produce kept b")
    assert client("consume kept") == "[a, b]"
    for process in observers:
        containers.wait_healthy(process)
        wait_observed(process, f"after-{name}")
    print(f"{len(controllers)} controllers, each killed once, and {len(brokers)} brokers")
