// A quorum of kraftd processes on loopback with generated metadata, and a few admin requests.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname } from 'node:path';
import { setTimeout } from 'node:timers/promises';

const BUILD = process.env.BUILD ?? 'target/release';
const HOST = '127.0.0.1';
export const KRAFTD = `${BUILD}/kraftd`;

/** Repeats `check` until it returns something. */
export async function until(check) {
  for (const end = Date.now() + 600_000; Date.now() < end; await setTimeout(100)) {
    const value = await Promise.resolve(check()).catch(() => null);
    if (value) return value;
  }
  assert.fail(`timed out: ${check}`);
}

async function freePort() {
  const server = createServer().listen(0, HOST);
  await once(server, 'listening');
  const { port } = server.address();
  await once(server.close(), 'close');
  return port;
}

const int = (bytes, value) => {
  const buffer = Buffer.alloc(bytes);
  buffer.writeIntBE(value, 0, bytes);
  return buffer;
};
const string = (text) => [int(2, Buffer.byteLength(text)), Buffer.from(text)];
/** An array with one item. */
const one = (...fields) => [int(4, 1), fields];

class Node {
  log = '';

  constructor(id, dir, port, httpPort) {
    Object.assign(this, { id, port, dir: `${dir}/${id}`, file: `${dir}/${id}.properties` });
    this.address = `${HOST}:${port}`;
    this.url = `http://${HOST}:${httpPort}/`;
  }

  start(args = [this.file]) {
    this.process = spawn(KRAFTD, args, { stdio: ['ignore', 'ignore', 'pipe'] });
    this.process.stderr.on('data', (text) => (this.log += text));
  }

  async kill() {
    if (this.process?.kill('SIGKILL')) await once(this.process, 'exit');
  }

  signal(name) {
    this.process.kill(name);
  }

  async get(path) {
    return (await fetch(this.url + path)).json();
  }

  async call(key, version, ...body) {
    const header = [int(2, key), int(2, version), int(4, 1), string('page')];
    const frame = Buffer.concat([header, body].flat(Infinity));
    const socket = connect(this.port, HOST);
    socket.write(Buffer.concat([int(4, frame.length), frame]));
    await once(socket, 'data');
    socket.destroy();
  }

  createTopic(name, partitions, replicas = 3) {
    const sizes = [int(4, partitions), int(2, replicas)];
    const topic = one(string(name), sizes, int(4, 0), int(4, 0));
    return this.call(19, 4, topic, int(4, 60_000), int(1, 0));
  }

  deleteTopic(name) {
    return this.call(20, 3, one(string(name)), int(4, 60_000));
  }

  configureTopic(name, key, value) {
    const change = one(string(key), int(1, 0), string(value));
    return this.call(44, 0, one(int(1, 2), string(name), change), int(1, 0));
  }

  addReadAcl(principal, prefix, isAllowed) {
    const resource = [int(1, 2), string(prefix), int(1, 4)];
    const permission = [int(1, 3), int(1, isAllowed ? 3 : 2)];
    return this.call(30, 1, one(resource, string(principal), string('*'), permission));
  }

  /** The last heartbeat of a broker, which has the effect of an expired session. */
  async fenceBroker(id, isFenced = true) {
    const { epoch } = await this.get(`api/v1/image/cluster/brokers/${id}`);
    const [brokerEpoch, offset] = [epoch, 2 ** 30].map((it) => [int(4, 0), int(4, it)]);
    const [wantsFence, noTags] = [[int(1, +isFenced), int(1, 0)], int(1, 0)];
    return this.call(63, 0, noTags, int(4, id), brokerEpoch, offset, wantsFence, noTags);
  }

  /** Unfences a broker. The leaders of `topics` then report its replicas in sync, one at a time. */
  async returnBroker(id, topics) {
    await this.fenceBroker(id, false);
    const brokers = await this.get('api/v1/image/cluster/brokers');
    for (const { id: topicId, name, ...partitions } of topics) {
      for (const [index, { replicas }] of Object.entries(partitions)) {
        if (!replicas.includes(id)) continue;
        const it = await this.get(`api/v1/image/topics/byName/${name}/${index}`);
        if (it.leader < 0 || it.isr.includes(id)) continue;
        const isr = [int(1, it.isr.length + 2), [...it.isr, id].map((member) => int(4, member))];
        const change = [int(4, +index), int(4, it.leaderEpoch), isr, int(1, 0), int(4, it.partitionEpoch)];
        const sender = [int(4, it.leader), int(4, 0), int(4, brokers[it.leader].epoch)];
        const topic = [int(1, 2), Buffer.from(topicId, 'base64url'), int(1, 2), change];
        await this.call(56, 2, int(1, 0), sender, topic, int(3, 0));
      }
    }
  }

  unregisterBroker(id) {
    return this.call(64, 0, int(1, 0), int(4, id), int(1, 0));
  }
}

/** Starts voters that run until the end of the test. */
export async function startQuorum(test, voters, partitions, anonymous = 'all') {
  const dir = mkdtempSync(`${tmpdir()}/kraftd-page-`);
  const nodes = [];
  test.after(async () => {
    await Promise.all(nodes.map((node) => node.kill()));
    rmSync(dir, { recursive: true });
  });
  for (let id = 1; id <= voters; id++) {
    nodes.push(new Node(id, dir, await freePort(), await freePort()));
  }
  const initial = nodes.map(({ id, address }) => `${id}@${address}:${id}czXeWAjRnu3jvW_Un4zzQ`);
  for (const node of nodes) {
    // The generated brokers send no heartbeats, so their sessions must outlast the test.
    writeFileSync(node.file, `process.roles=controller
      node.id=${node.id}
      log.dirs=${node.dir}
      listeners=CONTROLLER://${node.address}
      controller.listener.names=CONTROLLER
      controller.quorum.bootstrap.servers=${nodes.map((it) => it.address)}
      broker.session.timeout.ms=3600000
      auto.leader.rebalance.enable=false
      metadata.max.retention.ms=-1
      metadata.log.max.snapshot.interval.ms=0
      authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
      super.users=User:ANONYMOUS
      kraftd.http.cluster.name=shop-production
      kraftd.audit.records=true
      kraftd.http.anonymous=${anonymous}
      kraftd.http.listener=${node.url}`);
    const cluster = ['-t', 'MkU3OEVBNTcwNTJENDM2Qg', '--initial-controllers', initial.join()];
    execFileSync(KRAFTD, ['format', '-c', node.file, ...cluster]);
    if (partitions) execFileSync(`${BUILD}/examples/generate`, [node.dir, partitions]);
  }
  for (const node of nodes) node.start();
  for (const node of nodes) await until(async () => (await node.get('readyz')).ready);
  return nodes;
}

/** Starts an observer that runs until the end of the test. */
export async function startObserver(test, voter, name = 'observer') {
  const node = new Node(name, dirname(voter.dir), 0, await freePort());
  test.after(() => node.kill());
  const source = ['--bootstrap-controller', voter.address];
  node.start(['observe', ...source, '--dir', node.dir, '--http', node.url]);
  await until(async () => (await node.get('livez')).live);
  return node;
}

/** Waits until one of these nodes is the active controller. */
export function leaderOf(nodes) {
  return until(() => Promise.any(nodes.map(async (node) => {
    assert.match(await (await fetch(`${node.url}metrics`)).text(), /activecontrollercount 1\n/);
    return node;
  })));
}
