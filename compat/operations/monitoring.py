"""Checks docs/monitoring in a real Prometheus beside a mixed quorum: `monitoring.py KRAFTD`."""
import collections
import json
import math
import re
import shutil
import signal
import sys
import time
import urllib.parse
import urllib.request
from pathlib import Path

from harness import CLUSTER_ID, ROOT, TIMEOUT, broker_defaults, free_address, run, sh, start, stop

RULES = ROOT / 'docs/monitoring/alerts.yml'
DASHBOARD = ROOT / 'docs/monitoring/dashboard.json'
JAVA_VOTER, BROKER = 3, 4
HTTP_NODES = [1, 2, 'observer']
LEADER = 'kafka_server_raftmetrics_current_leader'


class Cluster:
    """The processes of the test, by name."""

    def __init__(self):
        self.processes, self.addresses = {}, collections.defaultdict(free_address)

    def address(self, *name):
        return self.addresses[name]

    def start(self, name, command):
        self.processes[name] = start(name, f'exec {command}')

    def kill(self, name):
        stop(self.processes.pop(name), signal.SIGKILL)

    def configure(self, node, *lines):
        """Writes a node's file, in which later lines win, and formats its directory once."""
        voters = ','.join(f'{it}@{self.address(it)}' for it in [1, 2, JAVA_VOTER])
        path = Path(f'{node}.properties')
        path.write_text('\n'.join([
            f'node.id={node}', f'log.dirs={node}', f'controller.quorum.voters={voters}',
            'controller.listener.names=CONTROLLER', 'controller.quorum.fetch.timeout.ms=10000',
            # A busy machine would repeat elections, and KraftFrequentElections would rightly count them.
            'controller.quorum.election.timeout.ms=5000',
            'process.roles=controller', f'listeners=CONTROLLER://{self.address(node)}', *lines]))
        if not Path(str(node)).exists():
            tool = 'kraftd' if node in HTTP_NODES else 'kafka-storage.sh'
            sh(f'{tool} format -c {path} -t {CLUSTER_ID}')
        return path

    def start_java(self, node, *lines):
        self.start(node, f'kafka-server-start.sh {self.configure(node, *lines)}')

    def start_kraftd(self, node, *lines):
        # The TLS listener gives the certificate metric a value.
        self.start(node, 'kraftd %s' % self.configure(
            node, f'kraftd.http.listener={self.address(node, "http")}',
            f'listeners=CONTROLLER://{self.address(node)},TLS://{self.address(node, "tls")}',
            'controller.listener.names=CONTROLLER,TLS',
            'listener.security.protocol.map=CONTROLLER:PLAINTEXT,TLS:SSL',
            'listener.name.tls.ssl.keystore.type=PEM',
            f'listener.name.tls.ssl.keystore.location={ROOT}/fixtures/tls/server.pem', *lines))

    def start_prometheus(self):
        targets = [self.address(node, 'http') for node in HTTP_NODES]
        Path('prometheus.yml').write_text(json.dumps({
            'global': {'scrape_interval': '1s', 'evaluation_interval': '1s'},
            'rule_files': [str(RULES)],
            'scrape_configs': [{'job_name': 'kafka', 'static_configs': [{'targets': targets}]}]}))
        # Debian's build stores in /var/lib by default, where a run would see the series of the last.
        self.start('prometheus', 'prometheus --config.file=prometheus.yml --storage.tsdb.path=series '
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
        deadline = time.monotonic() + TIMEOUT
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
                sys.exit(f'failed: {what}: {exits or problems}')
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
    # These have a series only during their trouble.
    queries = [query for query in queries if not re.search('culprits|findings|full_sec', query)]
    if kraftd_leads:
        [of_rehearsal] = [query for query in queries if 'rehearsed' in query]
        queries.remove(of_rehearsal)
        cluster.until('the rehearsal has no alert now', lambda: cluster.query(of_rehearsal))
    cluster.expect(f'{len(queries)} alert queries have a value', *queries)
    cluster.until('no alert is active', lambda: cluster.query('ALERTS'))
    for node in HTTP_NODES:
        Path('metrics.txt').write_bytes(cluster.get(node, '/metrics'))
        sh('promtool check metrics < metrics.txt')
    print('ok: promtool check metrics')


def monitoring():
    sh(f"promtool check rules '{RULES}'; promtool test rules '{ROOT}/compat/operations/alerts.yml'")
    print('ok: promtool check rules, test rules')
    cluster = Cluster()
    cluster.start_prometheus()
    cluster.start_java(JAVA_VOTER)
    # With this timeout they do not stand for election, so that Java wins.
    for node in [1, 2]:
        cluster.start_kraftd(node, 'controller.quorum.election.timeout.ms=600000')
    cluster.expect('Java leads', f'{LEADER} == {JAVA_VOTER}')
    cluster.expect('its followers are ready', 'sum(kraftd_ready) == 2')
    cluster.kill(2)
    cluster.start_kraftd(2)
    voters = ','.join(map(cluster.address, [1, 2, JAVA_VOTER]))
    cluster.start('observer', f'kraftd observe --rehearse --dir observer --bootstrap-controller {voters} '
                  f'--http {cluster.address("observer", "http")}')
    broker = cluster.address(BROKER)
    cluster.start_java(BROKER, 'process.roles=broker', f'listeners=PLAINTEXT://{broker}',
                       'log.cleaner.dedupe.buffer.size=2097152',
                       *(f'{key}={value}' for key, value in broker_defaults(1).items()))
    cluster.expect('all nodes are ready', f'sum(kraftd_ready) == {len(HTTP_NODES)}',
                   'kafka_controller_kafkacontroller_activebrokercount == 1')
    sh(f'kafka-topics.sh --bootstrap-server {broker} --create --topic orders')
    cluster.kill(1)
    cluster.start_kraftd(1)
    own = f'{{instance="{cluster.address(1, "http")}"}}'
    cluster.expect('node 1 has restarted', f'changes(process_start_time_seconds{own}[5m]) > 0')
    check_healthy(cluster, kraftd_leads=False)

    cluster.kill(JAVA_VOTER)
    cluster.expect('kraftd leads', 'kafka_controller_kafkacontroller_activecontrollercount == 1')
    cluster.expect_alerts('KraftVoterOutOfSync')
    cluster.start_java(JAVA_VOTER)
    check_healthy(cluster, kraftd_leads=True)

    cluster.kill(BROKER)
    cluster.expect_alerts('KraftBrokersFenced', 'KraftPartitionsOffline')
    cluster.until('the alert names its culprit', lambda: b'broker 4 topic orders' not in cluster.get(
        'prometheus', '/api/v1/alerts'))
    cluster.kill(JAVA_VOTER)
    cluster.kill(2)
    cluster.expect_alerts('KraftNoLeader', 'KraftNodeDown', 'KraftNodeNotReady',
                          'KraftCommitsStalled')
    cluster.kill(1)
    cluster.kill('observer')
    cluster.expect_alerts('KraftAllNodesDown')


for tool in ['prometheus', 'promtool']:
    if not shutil.which(tool):
        sys.exit(f"'{tool}' is not in PATH. On Debian: apt-get install prometheus")
run(Path(sys.argv.pop(1)).resolve(), monitoring)
