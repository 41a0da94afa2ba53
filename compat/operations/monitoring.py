"""Checks docs/monitoring in a real Prometheus beside a mixed quorum: `monitoring.py KRAFTD`."""
import contextlib
import json
import math
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import urllib.parse
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
WORK = ROOT / 'target/monitoring'
RULES = ROOT / 'docs/monitoring/alerts.yml'
DASHBOARD = ROOT / 'docs/monitoring/dashboard.json'
CLUSTER_ID = 'MkU3OEVBNTcwNTJENDM2Qg'
TIMEOUT_S = 180
JAVA_VOTER, BROKER = 3, 4
HTTP_NODES = [1, 2, 'observer']
LEADER = 'kafka_server_raftmetrics_current_leader'


def java(logging, *arguments):
    return ['java', '-Xmx300m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1',
            f'-Dlog4j2.configurationFile={ROOT}/compat/java/conf/log4j2-{logging}.properties',
            '-cp', f'{ROOT}/compat/java/jars/4.4.0/*', *arguments]


def run(*command, stdin=b''):
    subprocess.run(command, input=stdin, stdout=subprocess.DEVNULL, check=True, timeout=TIMEOUT_S)


class Cluster:
    """The processes of the test, by name."""

    def __init__(self, kraftd):
        self.kraftd, self.processes, self.addresses = kraftd, {}, {}
        # Below the ephemeral range, so that no client takes a port before its server starts.
        self.ports = iter(range(29_000, 30_000))

    def address(self, *name):
        while name not in self.addresses:
            port = next(self.ports)
            with contextlib.suppress(OSError), socket.create_server(('127.0.0.1', port)):
                self.addresses[name] = f'127.0.0.1:{port}'
        return self.addresses[name]

    def start(self, name, *command):
        with open(WORK / f'{name}.log', 'ab') as log:
            self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self, name):
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def close(self):
        for name in list(self.processes):
            self.kill(name)

    def configure(self, node, *lines):
        """Writes a node's file, in which later lines win, and formats its directory once."""
        voters = ','.join(f'{it}@{self.address(it)}' for it in [1, 2, JAVA_VOTER])
        path = WORK / f'{node}.properties'
        path.write_text('\n'.join([
            f'node.id={node}', f'log.dirs={WORK}/{node}', f'controller.quorum.voters={voters}',
            'controller.listener.names=CONTROLLER', 'controller.quorum.fetch.timeout.ms=10000',
            'process.roles=controller', f'listeners=CONTROLLER://{self.address(node)}', *lines]))
        if not (WORK / str(node)).exists():
            tool = [self.kraftd] if node in HTTP_NODES else java('tools', 'kafka.tools.StorageTool')
            run(*tool, 'format', '-c', path, '-t', CLUSTER_ID)
        return path

    def start_java(self, node, *lines):
        self.start(node, *java('server', 'kafka.Kafka', self.configure(node, *lines)))

    def start_kraftd(self, node, *lines):
        # The TLS listener gives the certificate metric a value.
        self.start(node, self.kraftd, self.configure(
            node, f'kraftd.http.listener={self.address(node, "http")}',
            f'listeners=CONTROLLER://{self.address(node)},TLS://{self.address(node, "tls")}',
            'controller.listener.names=CONTROLLER,TLS',
            'listener.security.protocol.map=CONTROLLER:PLAINTEXT,TLS:SSL',
            'listener.name.tls.ssl.keystore.type=PEM',
            f'listener.name.tls.ssl.keystore.location={ROOT}/fixtures/tls/server.pem', *lines))

    def start_prometheus(self):
        targets = [self.address(node, 'http') for node in HTTP_NODES]
        config = WORK / 'prometheus.yml'
        config.write_text(json.dumps({
            'global': {'scrape_interval': '1s', 'evaluation_interval': '1s'},
            'rule_files': [str(RULES)],
            'scrape_configs': [{'job_name': 'kafka', 'static_configs': [{'targets': targets}]}]}))
        self.start('prometheus', 'prometheus', f'--config.file={config}',
                   f'--storage.tsdb.path={WORK}/prometheus',
                   f'--web.listen-address={self.address("prometheus", "http")}')

    def get(self, name, path):
        client = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with client.open(f'http://{self.address(name, "http")}{path}', timeout=30) as response:
            return response.read()

    def query(self, query):
        """The labels of each series of the result that has a finite value."""
        body = self.get('prometheus', '/api/v1/query?query=' + urllib.parse.quote(query))
        series = json.loads(body)['data']['result']
        return [it['metric'] for it in series if math.isfinite(float(it['value'][1]))]

    def until(self, what, find_problems):
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                problems = find_problems()
            except OSError as error:
                problems = [error]
            if not problems:
                print(f'ok: {what}', flush=True)
                return
            exits = [f'{name} exited' for name, it in self.processes.items() if it.poll()]
            if exits or time.monotonic() > deadline:
                sys.exit(f'failed: {what}: {exits or problems}; the logs are in {WORK}')
            time.sleep(1)

    def expect(self, what, *queries):
        self.until(what, lambda: [query for query in queries if not self.query(query)])

    def expect_alerts(self, *names):
        self.expect('alerts ' + ', '.join(names), *(f'ALERTS{{alertname="{it}"}}' for it in names))


def check_healthy(cluster, kraftd_leads):
    panels = json.loads(DASHBOARD.read_text())['panels']
    queries = [target['expr'].replace('$job', 'kafka').replace('$__rate_interval', '5m')
               for panel in panels if kraftd_leads or 'leader only' not in panel['title']
               for target in panel.get('targets', [])]
    cluster.expect(f'{len(queries)} panel queries have a value', *queries)
    [group] = json.loads(cluster.get('prometheus', '/api/v1/rules'))['data']['groups']
    queries = [re.sub(r' [<>=]+ [\d.]+$', '', rule['query']) for rule in group['rules']]
    cluster.expect(f'{len(queries)} alert queries have a value', *queries)
    cluster.until('no alert is active', lambda: cluster.query('ALERTS'))
    for node in HTTP_NODES:
        run('promtool', 'check', 'metrics', stdin=cluster.get(node, '/metrics'))
    print('ok: promtool check metrics')


def check(cluster):
    cluster.start_prometheus()
    cluster.start_java(JAVA_VOTER)
    # With this timeout they do not stand for election, so that Java wins.
    for node in [1, 2]:
        cluster.start_kraftd(node, 'controller.quorum.election.timeout.ms=600000')
    cluster.expect('Java leads', f'{LEADER} == {JAVA_VOTER}')
    cluster.expect('its followers are ready', 'sum(kraftd_ready) == 2')
    cluster.kill(2)
    cluster.start_kraftd(2)
    cluster.start('observer', cluster.kraftd, 'observe', '--dir', WORK / 'observer',
                  '--bootstrap-controller', ','.join(map(cluster.address, [1, 2, JAVA_VOTER])),
                  '--http', cluster.address('observer', 'http'))
    broker = cluster.address(BROKER)
    cluster.start_java(BROKER, 'process.roles=broker', f'listeners=PLAINTEXT://{broker}',
                       'log.cleaner.dedupe.buffer.size=2097152')
    cluster.expect('all nodes are ready', f'sum(kraftd_ready) == {len(HTTP_NODES)}',
                   'kafka_controller_kafkacontroller_activebrokercount == 1')
    run(*java('tools', 'org.apache.kafka.tools.TopicCommand', '--bootstrap-server', broker,
              '--create', '--topic', 'orders'))
    cluster.kill(1)
    cluster.start_kraftd(1)
    cluster.expect('node 1 has restarted', 'changes(process_start_time_seconds[5m]) > 0')
    check_healthy(cluster, kraftd_leads=False)

    cluster.kill(JAVA_VOTER)
    cluster.expect('kraftd leads', 'kafka_controller_kafkacontroller_activecontrollercount == 1')
    cluster.expect_alerts('KraftVoterOutOfSync')
    cluster.start_java(JAVA_VOTER)
    check_healthy(cluster, kraftd_leads=True)

    cluster.kill(BROKER)
    cluster.expect_alerts('KraftBrokersFenced', 'KraftPartitionsOffline')
    cluster.kill(JAVA_VOTER)
    cluster.kill(2)
    cluster.expect_alerts('KraftNoLeader', 'KraftNodeDown', 'KraftNodeNotReady',
                          'KraftCommitsStalled')
    cluster.kill(1)
    cluster.kill('observer')
    cluster.expect_alerts('KraftAllNodesDown')


def main():
    for tool in ['prometheus', 'promtool']:
        if not shutil.which(tool):
            sys.exit(f"'{tool}' is not in PATH. On Debian: apt-get install prometheus")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit('Terminated'))
    run('promtool', 'check', 'rules', RULES)
    run('promtool', 'test', 'rules', ROOT / 'compat/operations/alerts.yml')
    print('ok: promtool check rules, test rules')
    shutil.rmtree(WORK, ignore_errors=True)
    WORK.mkdir(parents=True)
    with contextlib.closing(Cluster(sys.argv[1])) as cluster:
        check(cluster)


if __name__ == '__main__':
    main()
