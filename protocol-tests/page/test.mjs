// The status page in headless Chromium on live quorums. It prints times and takes screenshots.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';

import { KRAFTD, leaderOf, startObserver, startQuorum, until } from './cluster.mjs';

const require = createRequire(resolve('target/page/package.json'));
const { chromium } = require('playwright-core');
const axe = require('axe-core');

const OUT = 'target/page/screenshots';
const DESKTOP = { width: 1440, height: 900 };
const PHONE = { width: 375, height: 800 };

/** Opens a page; `errors` collects what its console reports. */
async function open(t, url, options = {}) {
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM || undefined,
    args: ['--disable-gpu', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*'],
  });
  t.after(() => browser.close());
  const context = await browser.newContext({ viewport: DESKTOP, reducedMotion: 'reduce', ...options });
  const page = await context.newPage();
  const errors = [];
  page.setDefaultTimeout(120_000);
  page.on('console', (message) => message.type() === 'error' && errors.push(message.text()));
  page.on('pageerror', (error) => errors.push(error.message));
  await page.goto(url);
  // Injected once, so that every later check also shows that the page was not reloaded.
  await page.evaluate(axe.source);
  const sees = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
  return { browser, page, errors, sees };
}

/** Takes a screenshot, and checks accessibility and width. */
async function inspect(page, name, fullPage = true) {
  await page.mouse.move(0, 0);
  await page.screenshot({ path: `${OUT}/${name}.png`, fullPage });
  const { violations } = await page.evaluate(() => axe.run({ preload: false }));
  assert.deepEqual(violations.map((it) => `${name}: ${it.id} ${it.nodes[0].html}`), []);
  const tooWide = await page.$$eval('html, section, header nav', (all) =>
    all.filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.textContent.slice(0, 20)));
  assert.deepEqual(tooWide, [], name);
}

/** The short config values that take more than one line. */
const brokenValues = (page) => page.$$eval('td.value', (cells) => cells
  .filter((cell) => cell.textContent.length < 40 && cell.offsetHeight > 30)
  .map((cell) => cell.textContent));

async function timed(t, name, work) {
  const start = performance.now();
  await work();
  t.diagnostic(`${name}: ${Math.round(performance.now() - start)} ms`);
}

test('three voters', async (t) => {
  const nodes = await startQuorum(t, 3, 4_820);
  let leader = await leaderOf(nodes);
  const [own, other] = nodes.filter((node) => node !== leader);
  const { browser, page, errors, sees } = await open(t, own.url);
  const tab = async (name) => {
    await page.click(`header nav >> text=${name}`);
    await sees('body:not(.loading) header [aria-current]', name);
  };

  await t.test('shows the leader, also without JavaScript', async () => {
    await sees('#verdict.healthy', '3 of 3 voters in sync');
    const plain = await browser.newPage({ javaScriptEnabled: false });
    await plain.goto(own.url);
    assert.match(await plain.textContent('#verdict'), RegExp(`Controller ${leader.id} leads`));
    await plain.close();
  });

  await t.test('follows a new topic and a failover', async () => {
    await timed(t, 'new topic shown', async () => {
      await leader.createTopic('checkout.orders', 12);
      await sees('.feed li', 'checkout.orders created (12 partitions, 3 replicas)');
    });
    await leader.configureTopic('checkout.orders', 'retention.ms', '604800000');
    const old = leader;
    await timed(t, 'new leader shown', async () => {
      await old.kill();
      leader = await leaderOf([own, other]);
      await sees('#verdict', `Controller ${leader.id} leads`);
    });
    await sees('#verdict', `Voter ${old.id} does not respond at ${old.address}`);
    old.start();
    await leader.createTopic('checkout.refunds', 6);
    await leader.addReadAcl('User:billing', 'checkout.', true);
    await leader.deleteTopic('service-0.events-0');
    await leader.configureTopic('checkout.orders', 'retention.ms', '86400000');
    await sees('.feed li', 'retention.ms 7 d -> 1 d');
    // The generated brokers never fetch from the new leader.
    await sees('#verdict.unknown', '3 of 3 voters in sync');
  });

  await t.test('is accessible in light, in dark and on a phone', async () => {
    await page.emulateMedia({ colorScheme: 'dark' });
    await inspect(page, 'calm-dark');
    await page.emulateMedia({ colorScheme: 'light' });
    await inspect(page, 'calm');
    await page.setViewportSize(PHONE);
    await sees('.foot', /Protections on: [^;]*replaced-disks/);
    await inspect(page, 'phone');
    assert.ok(await page.isVisible('.bar [title^="Cluster id"]'), 'the name of the cluster');
    for (const name of await page.locator('header nav a').allTextContents()) {
      await tab(name);
      await inspect(page, `${name.toLowerCase()}-phone`);
      assert.deepEqual(await brokenValues(page), [], name);
    }
    await tab('Quorum');
    await sees('#protections tr', /replaced-disks\s*on/);
    await page.setViewportSize(DESKTOP);
    for (const name of (await page.locator('header nav a').allTextContents()).reverse()) {
      await tab(name);
      await inspect(page, name.toLowerCase());
    }
  });

  await t.test('works by keyboard', async () => {
    await page.keyboard.type('/checkout\n');
    await sees('tr:focus', 'checkout.orders');
    await page.keyboard.press('j');
    await sees('tr:focus', 'checkout.refunds');
    await inspect(page, 'search');
    await page.keyboard.type('k\n');
    await sees('.title', 'checkout.orders');
    await inspect(page, 'topic');
    await page.setViewportSize(PHONE);
    await inspect(page, 'topic-phone');
    assert.deepEqual(await brokenValues(page), []);
    await page.setViewportSize(DESKTOP);
    await page.keyboard.press('?');
    await sees('#keys', 'Next row');
    for (const text of ['History', 'User:billing', 'Quorum']) {
      await page.keyboard.press('Escape');
      await sees('#view', text);
    }
  });

  await t.test('travels to an earlier offset', async () => {
    const change = page.locator('.feed li', { hasText: 'checkout.orders created' });
    const offset = await change.locator('small a').first().textContent();
    await page.keyboard.type(`t${offset}\n`);
    await sees('#verdict.past', `after offset ${offset}`);
    await sees('td', 'service-0.events-0');
    assert.doesNotMatch(await page.textContent('#view'), /checkout.refunds/);
    await inspect(page, 'past');
    await page.press('#slider', 'Home');
    await page.locator('td', { hasText: 'checkout.orders' }).waitFor({ state: 'detached' });
    await page.goBack();
    await sees('#verdict.past', `after offset ${offset}`);
    await page.click('text=Compare with now');
    await sees('tr:has(.removed)', 'service-0.events-0 deleted');
    await inspect(page, 'diff');
    await page.click('text=Back to now');
    await sees('#age', 'live');
  });

  const find = async (name) => {
    await page.fill('#search', name);
    await page.click(`body:not(.loading) td a:text-is("${name}")`);
    await sees('.title', name);
  };

  await t.test('answers who may read, and keeps a question during updates', async () => {
    await find('checkout.refunds');
    await page.fill('[name=principal]', 'User:billing');
    await page.focus('[name=operation]');
    await leader.addReadAcl('User:*', 'checkout.ref', false);
    await sees('td', 'User:* DENY READ');
    await page.click('#access button');
    await sees('.answer', 'It overrides: User:billing ALLOW READ');
    await inspect(page, 'access');
  });

  await t.test('finds a deleted topic', async () => {
    await find('service-0.events-0');
    await sees('.answer', 'by User:ANONYMOUS from 127.0.0.1');
    await sees('.command', '--create --topic service-0.events-0');
    await inspect(page, 'deleted');
    await tab('Overview');
  });

  await t.test('names two missing voters', async () => {
    const missing = nodes.filter((node) => node !== own);
    const names = (text) => missing.every((node) => text.includes(node.address));
    await Promise.all(missing.map((node) => node.kill()));
    own.log = '';
    await Promise.all(Object.entries({
      page: async () => names(await page.textContent('main > .findings')),
      readyz: async () => names((await own.get('readyz')).reason),
      log: () => own.log.match(/No leader.*/g)?.some(names),
    }).map(([name, check]) => timed(t, `${name} names both`, () => until(check))));
    await sees('#verdict.critical', 'do not respond');
    await inspect(page, 'no-quorum');
    await page.click('[data-copy]');
    const [, ...args] = (await page.evaluate(() => String(getSelection()))).trim().split(' ');
    const { stdout } = spawnSync(KRAFTD, args, { encoding: 'utf8' });
    for (const node of missing) node.start();
    await sees('#verdict.healthy', '3 of 3 voters in sync');
    assert.ok(names(stdout), stdout);
  });

  await t.test('leads from an incident to its partitions and its broker', async () => {
    leader = await leaderOf(nodes);
    await leader.createTopic('scratch', 1, 1);
    const path = 'api/v1/image/topics/byName/scratch/0';
    const id = await until(async () => (await leader.get(path)).leader);
    await page.click('#advice summary');
    await leader.fenceBroker(id);
    await sees('#verdict.critical', `Broker ${id} stopped responding`);
    await sees('.feed li', `broker ${id} fenced`);
    await sees('#advice[open] li', 'replica');
    await inspect(page, 'advice');
    await page.click('#advice summary');
    await sees('.lead time', /^\d+ s ago/);
    await inspect(page, 'onset');
    await page.click('#verdict >> text=1 partition is offline: scratch-0');
    await sees('tr:has(.missing)', `after broker ${id} stopped responding`);
    await page.setViewportSize(PHONE);
    await inspect(page, 'partitions');
    await page.click('.missing a');
    await sees('.title', `Broker ${id}`);
    await inspect(page, 'broker-phone');
    await page.setViewportSize({ ...DESKTOP, height: 1_100 });
    await inspect(page, 'broker', false);
  });

  await t.test('draws the incident, and a click shows that moment', async () => {
    await page.setViewportSize(DESKTOP);
    await tab('Overview');
    const all = await leader.get('api/v1/image/topics/byName');
    const [first] = all.scratch[0].replicas;
    const second = all['checkout.orders'][0].replicas.find((id) => id !== first);
    await leader.configureTopic('checkout.orders', 'min.insync.replicas', '3');
    await leader.fenceBroker(second);
    await sees('.band', RegExp(`broker ${second} down (≥ )?\\d+ (s|min)`));
    await inspect(page, 'incident');
    for (const id of [first, second]) await leader.returnBroker(id, Object.values(all));
    await sees('#verdict', '4,829 partitions online');
    await sees('.counts', /\D0 under-replicated/);
    await sees('.lane.offline', 'peak 1');
    await sees('.feed ~ .foot', 'older changes');
    for (const colorScheme of ['dark', 'light']) {
      await page.emulateMedia({ colorScheme });
      await inspect(page, colorScheme);
    }
    await page.setViewportSize(PHONE);
    await inspect(page, 'graph-phone', false);
    await page.setViewportSize(DESKTOP);
    const { x, y, width } = await page.locator('.offline path').boundingBox();
    await page.mouse.move(x + width / 2, y + 9);
    await sees('#pointer', '1 offline');
    await page.mouse.click(x + width / 2, y + 9);
    await sees('#verdict.past', 'after offset');
    await sees('.counts', '1 partition offline');
    assert.equal(await page.evaluate(() => getComputedStyle(document.activeElement).outlineStyle), 'none');
    const plot = await page.locator('#plot').boundingBox();
    await page.mouse.move(x + width / 3, plot.y + 9);
    await page.screenshot({ path: `${OUT}/moment.png` });
    await page.mouse.down();
    await page.mouse.move(x + width / 2, plot.y + 9, { steps: 3 });
    await page.mouse.up();
    await sees('.limits', 'more problems before this period');
    await page.click('.offline >> text=peak');
    await sees('tr:has(.missing)', 'scratch-0');
    await page.click('text=Back to now');
    await sees('#age', 'live');
  });

  await t.test('shows the same on an observer', async (t) => {
    await leader.fenceBroker((await leader.get('api/v1/image/topics/byName/scratch/0')).leader);
    const node = await startObserver(t, own);
    await until(async () => (await node.get('readyz')).ready);
    const observer = await open(t, `${node.url}?view=quorum`);
    await observer.sees('#verdict.critical', 'stopped responding');
    await observer.sees('td', 'observer');
    await inspect(observer.page, 'observer');
    await observer.page.setViewportSize(PHONE);
    await observer.page.click('header nav >> text=Overview');
    await observer.sees('.lane.offline', 'peak 1');
    await inspect(observer.page, 'observer-phone');
  });

  await t.test('has logged no error', () => assert.deepEqual(errors, []));

  await t.test('reports a lost connection and recovers', async () => {
    await tab('Overview');
    await own.kill();
    await sees('#lost', /^Unknown No connection/);
    assert.equal(await page.locator('#verdict').count(), 0);
    await inspect(page, 'lost');
    const waiting = await browser.newPage({ viewport: DESKTOP, javaScriptEnabled: false });
    await waiting.goto((await startObserver(t, own, 'waiting')).url);
    await waiting.locator('#failure', { hasText: own.address }).waitFor();
    await waiting.screenshot({ path: `${OUT}/waiting.png` });
    own.start();
    await waiting.locator('#verdict').waitFor({ timeout: 120_000 });
    await sees('#age', /^live$/);
  });
});

test('a refresh and a question', async (t) => {
  const [node] = await startQuorum(t, 1, 300);
  await node.createTopic('orders', 3);
  await node.configureTopic('orders', 'retention.ms', '604800000');
  const { page, sees } = await open(t, node.url);
  page.setDefaultTimeout(30_000);
  const visit = async (query) => {
    await page.goto(node.url + query);
    await page.evaluate(axe.source);
  };
  const at = () => new URL(page.url()).searchParams.get('at');

  /** Waits until the page has shown two further refreshes. */
  const refreshes = async () => {
    for (let count = 0; count < 3; count++) {
      await page.waitForResponse((response) => response.request().resourceType() === 'fetch');
    }
  };
  const ask = async (principal, operation, answer) => {
    await page.fill('#access [name=principal]', principal);
    await page.selectOption('#access [name=operation]', operation);
    await page.click('#access button');
    await sees('body:not(.loading) .answer', answer);
  };

  await t.test('a frozen node has no verdict, and no yes', async () => {
    await visit('?view=broker&name=101');
    await sees('#verdict', '1 of 1 voter in sync');
    await sees('#view', 'Can it stop now?');
    node.signal('SIGSTOP');
    await sees('#lost', /^Unknown This page is not receiving updates/);
    assert.doesNotMatch(await page.textContent('html'), /Healthy|voter in sync|Can it stop/);
    node.signal('SIGCONT');
    await sees('#age', 'live');
    assert.ok(await page.isHidden('#lost'));
  });

  await t.test('a rejected time leaves the page live', async () => {
    await visit('');
    for (const [time, error] of [['2020-01-01', 'before'], ['99999999', 'ends'], ['3:66', 'neither']]) {
      await page.fill('#at', time);
      await page.press('#at', 'Enter');
      await sees('body:not(.loading) #at-error', error);
      assert.equal(at(), null);
    }
    await node.createTopic('after-the-typo', 1);
    await sees('.feed li', 'after-the-typo created');
    await sees('#at-error', 'neither');
    assert.equal(await page.inputValue('#at'), '3:66');
    await inspect(page, 'rejected-time', false);
  });

  await t.test('an age becomes an offset in the address', async () => {
    await page.fill('#at', '0s');
    await page.press('#at', 'Enter');
    await sees('#verdict.past', 'after offset');
    assert.match(at(), /^\d+$/);
    await visit('?at=0s');
    assert.match(at(), /^\d+$/);
  });

  await t.test('a half-typed time stays', async () => {
    await visit('');
    await page.fill('#at', '2027-01');
    await page.click('h1');
    await refreshes();
    assert.equal(await page.inputValue('#at'), '2027-01');
  });

  await t.test('a mark stays on its change', async () => {
    await visit('?view=changes');
    await page.keyboard.press('j');
    const marked = await page.textContent('tr:focus');
    await node.configureTopic('orders', 'retention.ms', '60000');
    await sees('tr', '7 d -> 1 min');
    assert.equal(await page.textContent('tr:focus'), marked);
  });

  await t.test('a change leads to the command that undoes it', async () => {
    await page.click('tr:has-text("7 d -> 1 min") >> text=Details and undo');
    await page.click('[data-copy]');
    assert.match(await page.evaluate(() => String(getSelection())), /retention.ms=604800000/);
    await inspect(page, 'undo', false);
  });

  await t.test('a name keeps its length and its spaces', async () => {
    const names = ['User:CN=Jo  Doe', `User:CN=${'x'.repeat(297)}`, 'User:trail '];
    for (const name of names) await node.addReadAcl(name, 'orders', true);
    await node.addReadAcl('User:CN=Jo Doe', 'orders', false);
    await visit('?view=topic&name=orders');
    const copied = await page.locator('td', { hasText: 'Doe ALLOW' }).evaluate((cell) => {
      getSelection().selectAllChildren(cell);
      return String(getSelection());
    });
    assert.equal(copied.split(' ALLOW')[0], names[0]);
    for (const name of names) await ask(name, 'Read', `Allowed by: ${name}`);
    await ask('User:CN=Jo Doe', 'Read', 'Denied unless');
  });

  await t.test('a long value opens on a click', async () => {
    const replicas = Array.from({ length: 400 }, (_, index) => `${index}:101`).join();
    await node.configureTopic('orders', 'leader.replication.throttled.replicas', replicas);
    const value = page.locator('.long', { hasText: replicas }).first();
    const isCut = () => value.evaluate((span) => span.scrollHeight > span.clientHeight + 2);
    assert.ok(await isCut());
    await value.click();
    await refreshes();
    assert.ok(!(await isCut()));
  });

  await t.test('the form and its answer belong together after Back', async () => {
    const operation = () => page.inputValue('#access [name=operation]');
    await node.addReadAcl('User:alice', 'orders', true);
    await ask('User:alice', 'Describe', 'May User:alice Describe orders?');
    await page.click('.feed a:text-is("orders")');
    await page.locator('.answer').waitFor({ state: 'detached' });
    await ask('User:alice', 'Write', 'Denied');
    await page.goBack();
    await sees('.answer', 'May User:alice Describe orders?');
    assert.equal(await operation(), 'Describe');

    await page.selectOption('#access [name=operation]', 'Write');
    await refreshes();
    assert.equal(await operation(), 'Write');
    await page.click('footer >> text=API');
    await page.goBack();
    await sees('.answer', 'May User:alice Describe orders?');
    assert.equal(await operation(), 'Describe');
  });

  await t.test('keys in the list of operations are no shortcuts', async () => {
    await page.focus('#access [name=principal]');
    await page.keyboard.press('Tab');
    await page.keyboard.type('Write\n');
    await sees('.answer', 'May User:alice Write orders?');
    await page.keyboard.press('Escape');
    await refreshes();
    await sees('.answer', 'May User:alice Write orders?');
  });

  await t.test('the form has the fields that the answers name', async () => {
    await visit('?view=topic&name=orders');
    await page.click('#access summary');
    await page.fill('#access [name=super-users]', 'User:bob');
    await ask('User:bob', 'Write', 'User:bob is a super user');
    await inspect(page, 'assumptions');
  });
});

test('a period without commits', async (t) => {
  const nodes = await startQuorum(t, 3, 300);
  const { page, errors, sees } = await open(t, nodes[0].url, { hasTouch: true });
  page.setDefaultTimeout(60_000);
  const visit = async (query, viewport) => {
    await page.setViewportSize(viewport);
    await page.goto(nodes[0].url + query);
    await page.evaluate(axe.source);
  };
  const top = async (selector) => Math.round((await page.locator(selector).boundingBox()).y);
  const isInSight = (selector) => page.$eval(selector, (element) => {
    const { x, y, width, height } = element.getBoundingClientRect();
    return element.contains(document.elementFromPoint(x + width / 2, y + height / 2));
  });
  /** The middle of the last hatched period. */
  const gap = async () => {
    const { x, y, width } = await page.locator('.unobserved').last().boundingBox();
    return [x + width / 2, y + 40];
  };
  const inspectColours = async (name) => {
    for (const colorScheme of ['dark', 'light']) {
      await page.emulateMedia({ colorScheme });
      await inspect(page, `${name}-${colorScheme}`, false);
    }
  };

  await t.test('is drawn while it lasts', async () => {
    await visit('?period=15m', DESKTOP);
    await sees('#verdict', '3 of 3 voters in sync');
    for (const node of nodes.slice(1)) node.signal('SIGSTOP');
    // The generated log is from 2026, so the first gap ends at the start of the nodes.
    await sees('#plot a:last-child', /unknown, no commits from (?!2026)/);
    await inspect(page, 'gap-open', false);
    for (const node of nodes.slice(1)) node.signal('SIGCONT');
    await sees('#verdict', '3 of 3 voters in sync');
  });

  await t.test('is drawn after a freeze of all controllers, with the fencing that follows', async () => {
    await visit('', DESKTOP);
    const offset = async () => (await nodes[0].get('api/v1/status')).provenance.offset;
    const first = await offset();
    // The log must show the leader's idle interval, in case that leader survives the freeze.
    await until(async () => await offset() > first + 3);
    const frozenAt = Date.now();
    for (const node of nodes) node.signal('SIGSTOP');
    await setTimeout(12_000);
    for (const node of nodes) node.signal('SIGCONT');
    await until(async () => {
      await (await leaderOf(nodes)).fenceBroker(101);
      return (await nodes[0].get('api/v1/image/cluster/brokers/101')).fenced;
    });
    await sees('.band', 'broker 101 down ≥');
    await sees('#verdict', 'Broker 101 may have failed earlier');
    await sees('#plot a:last-child', /^[^:]*1 broker down/);
    assert.ok(await page.getAttribute('#slider', 'min') < frozenAt);
    await inspectColours('gap');
    await page.mouse.move(...await gap());
    await sees('#pointer', /unknown\sno commits from/);
    await page.screenshot({ path: `${OUT}/gap-tooltip.png` });
  });

  await t.test('is unknown as an earlier state, and the click leaves the graph in place', async () => {
    // The verdict must not change its height between the measurement and the click.
    await page.evaluate(() => addEventListener('pointerup', () => {
      window.plotTop = Math.round(document.querySelector('#plot').getBoundingClientRect().y);
    }));
    await page.mouse.click(...await gap());
    await sees('#verdict.past', 'Earlier state: unknown');
    assert.equal(await top('#plot'), await page.evaluate('plotTop'));
    assert.equal(await page.locator('.healthy').count(), 0);
    await inspectColours('gap-past');
    await page.click('header nav >> text=Brokers');
    await sees('body:not(.loading) header [aria-current]', 'Brokers');
    await sees('#verdict.past', 'Earlier state: unknown');
    assert.ok(await top('#timeline') < 200, 'another view has no blank space');
  });

  await t.test('an earlier state reports a frozen node', async () => {
    for (const goesBack of [false, true]) {
      nodes[0].signal('SIGSTOP');
      if (goesBack) await page.click('text=Back to now');
      await sees('#lost', /^Unknown This page is not receiving updates.*earlier state/);
      if (!goesBack) await inspect(page, 'past-frozen', false);
      nodes[0].signal('SIGCONT');
      await page.locator('#lost').waitFor({ state: 'hidden' });
      await (goesBack ? sees('#age', 'live') : sees('#verdict.past'));
    }
  });

  await t.test('on a phone, the graph stays in place, and an earlier state says so', async () => {
    await visit('', PHONE);
    await page.$eval('#timeline', (timeline) => scrollBy(0, timeline.getBoundingClientRect().y - 150));
    await page.tap('#timeline >> text=15 min');
    await sees('#timeline [aria-current]', '15 min');
    assert.ok(await page.evaluate('scrollY') > 0);
    assert.ok(await isInSight('#timeline h2'));
    await inspectColours('gap-phone');
    await page.tap('#timeline >> text=last incident');
    await sees('#timeline [aria-current]', 'last incident');
    await page.touchscreen.tap(...await gap());
    await sees('#verdict.past', 'Earlier state');
    await inspectColours('gap-past-phone');
    await page.evaluate(() => scrollBy(0, 600));
    assert.ok(await isInSight('#verdict strong'));
    await page.screenshot({ path: `${OUT}/gap-past-phone-scrolled.png` });
  });

  await t.test('has logged no error', () => assert.deepEqual(errors, []));
});

test('the keyboard reaches everything', async (t) => {
  const [node] = await startQuorum(t, 1, 300);
  await node.createTopic('orders', 3);
  const { page, sees } = await open(t, `${node.url}?view=topic&name=orders`);

  await t.test('the skip link leads to the verdict', async () => {
    await page.keyboard.press('Tab');
    await sees('a:focus', 'Skip to the content');
    await page.keyboard.press('Enter');
    await page.waitForURL(/#/);
    assert.equal(await page.locator(':focus #verdict').count(), 1);
  });

  await t.test("j passes a closed section on its way to a topic's history", async () => {
    await sees('.feed li', 'orders created');
    for (let count = await page.locator('tr:visible, li:visible').count(); count > 0; count--) {
      await page.keyboard.press('j');
    }
    assert.equal(await page.locator('.feed li:focus').count(), 1);
  });
});

/** Serves `handle` on another port of the nodes' host until the end of the test. */
async function serve(t, handle) {
  const server = createServer({ maxHeaderSize: 2 ** 20 }, handle).listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${server.address().port}/`;
}

test('an undo and a typed time', async (t) => {
  const [node] = await startQuorum(t, 1, 300);
  await node.createTopic('orders', 3);
  await node.configureTopic('orders', 'retention.ms', '604800000');
  await node.configureTopic('orders', 'segment.ms', '7200000');
  const { page, sees } = await open(t, `${node.url}?view=changes&utm_source=chat`);
  page.setDefaultTimeout(30_000);
  const offset = await page.textContent('tr:has-text("segment.ms") a[title^="Show the state"]');
  const type = async (time) => {
    await page.fill('#at', time);
    await page.press('#at', 'Enter');
  };

  await t.test('a typo keeps the earlier state, and now leaves it', async () => {
    await type(offset);
    await sees('#verdict.past', `after offset ${offset}`);
    await type('9:66');
    await sees('body:not(.loading) #at-error', 'neither');
    await sees('#verdict.past', `after offset ${offset}`);
    assert.equal(new URL(page.url()).search, `?view=changes&at=${offset.replace(',', '')}`);
    await type('now');
    await sees('#age', 'live');
  });

  await t.test('an undo stays as it was opened, until a reload', async () => {
    await node.configureTopic('orders', 'retention.ms', '60000');
    await node.configureTopic('orders', 'segment.ms', '3600000');
    await sees('tr', '2 h -> 1 h');
    await page.goto(`${node.url}?view=undo&since=${+offset.replace(',', '') + 1}`);
    await page.evaluate(axe.source);
    await sees('#view', 'Done: 0 of 2 commands');
    const commands = () => page.locator('#view .command code').allTextContents();
    const opened = await commands();

    await node.configureTopic('orders', 'segment.ms', '7200000');
    await sees('#view', 'Done: 1 of 2 commands');
    assert.deepEqual(await commands(), opened);
    await inspect(page, 'undo-half-done', false);
    await node.configureTopic('orders', 'retention.ms', '604800000');
    await sees('#view', 'the old values are back');
    assert.deepEqual(await commands(), opened);

    await page.reload();
    await sees('#view', 'These changes cancel each other out');
  });

  await t.test('the button of a comment copies its command', async () => {
    await page.goto(`${node.url}?view=changes`);
    await page.click('tr:has-text("1 min -> 7 d") >> text=Details and undo');
    await page.click('text=Copy without #');
    assert.match(await page.evaluate(() => String(getSelection())), /^kafka-configs.sh .*=60000\s*$/);
    await page.evaluate(axe.source);
    await inspect(page, 'undo-comment', false);
  });
});

test('the token', async (t) => {
  const [node] = await startQuorum(t, 1, 0, 'metrics');
  const token = readFileSync(`${node.dir}/kraftd-http-token`, 'utf8').trim();
  const { page, errors, sees } = await open(t, 'about:blank');
  const context = page.context();
  const received = [];
  const other = await serve(t, ({ headers }, response) => {
    received.push(headers);
    response.setHeader('content-type', 'text/html; charset=utf-8').end();
  });

  /** Opens the link, follows one of the page, reloads, and waits for an event. */
  const use = async (url, user) => {
    await page.goto(`${url}?token=${token}`);
    await page.click('header nav >> text=ACLs');
    await sees('body:not(.loading) header [aria-current]', 'ACLs');
    await page.reload();
    await node.addReadAcl(`User:${user}`, 'orders.', true);
    await sees('#view td', user);
    assert.ok(!page.url().includes(token));
  };

  await t.test('opens the page with one click, and deletes the cookie of 0.9.0', async () => {
    await context.addCookies([{ name: `kraftd-${token.slice(0, 6)}`, value: token, url: node.url }]);
    await use(node.url, 'ann');
    assert.deepEqual((await context.cookies()).map(({ name }) => name), ['kraftd-session']);
    assert.deepEqual(errors, []);
  });

  await t.test('works behind a proxy with a prefix', async () => {
    const proxy = await serve(t, ({ url, headers }, response) => {
      get(node.url + url.replace('/kafka/', ''), { headers }, (reply) => {
        reply.pipe(response.writeHead(reply.statusCode, reply.headers));
      }).on('error', () => response.destroy());
    });
    await use(`${proxy}kafka/`, 'bob');
    assert.ok(page.url().startsWith(`${proxy}kafka/session/`));
  });

  await t.test('reaches no other port, also as a password', async () => {
    await page.goto(node.url.replace('//', `//any:${token}@`));
    await sees('#verdict');
    await use(node.url, 'eve');
    await page.evaluate((url) => location.assign(url), other);
    await page.waitForURL(other);
    const paths = ['/', '/api/v1/status', '/page/events', '/session', '/session/', '/session/a/',
      '/kafka/', '/kafka/session/'];
    await page.evaluate((all) => Promise.all(all.map((path) => fetch(path))), paths);

    assert.ok(received.length > paths.length);
    const id = (await context.cookies())[0].path.split('/').at(-1);
    for (const headers of received) {
      assert.doesNotMatch(JSON.stringify(headers), RegExp(`${token}|${id}|kraftd`));
      const [reply] = await once(get(`${node.url}api/v1/status`, { headers }), 'response');
      assert.equal(reply.resume().statusCode, 401);
    }
  });

  await t.test('is not disturbed by the cookies of that port', async () => {
    await page.evaluate(() => {
      const large = Array.from({ length: 140 }, (_, at) => `a${at}=${'a'.repeat(4_000)}`);
      for (const cookie of ['b=é', 'c', 'kraftd-session=d', ...large]) document.cookie = cookie;
    });
    await use(node.url, 'joe');
  });
});

test('a million partitions', async (t) => {
  const [node] = await startQuorum(t, 1, 1_000_000);
  const { page, errors, sees } = await open(t, node.url);
  await sees('#verdict.healthy', '1,000,000 partitions online');
  const views = [
    'broker&name=101', 'broker&name=101&q=events-7', 'topic&name=service-0.events-0', 'topics',
    'topics&q=online', 'search&q=no-such-text', 'changes', 'changes&topic=service-1.events-1',
    'configs', 'acls', 'quorum', 'brokers',
  ];
  for (const path of ['', 'metrics', ...views.map((view) => `?view=${view}`)]) {
    await timed(t, `GET /${path}`, async () => {
      const { size } = await (await fetch(node.url + path)).blob();
      t.diagnostic(`GET /${path}: ${size} bytes`);
      assert.ok(size < 100_000);
    });
  }
  await inspect(page, 'million');
  for (const number of [12_345, 31_337, 54_321, 77_777, 99_999]) {
    const ms = await page.$eval('#search', async (field, term) => {
      const start = performance.now();
      field.value = term;
      field.dispatchEvent(new Event('input', { bubbles: true }));
      while (!document.querySelector(`td a[href$="${term}"]`)) {
        if (performance.now() - start > 60_000) throw new Error(`${term} was not found`);
        await new Promise(requestAnimationFrame);
      }
      return Math.round(performance.now() - start);
    }, `events-${number}`);
    t.diagnostic(`one of 100,000 topics found: ${ms} ms`);
  }
  await page.goto('about:blank');
  await node.fenceBroker(101);
  const overview = async () => (await fetch(node.url)).text();
  await timed(t, 'first overview after a broker failed', overview);
  await timed(t, 'graph has the failure', () =>
    until(async () => (await overview()).includes('1 broker down')));
  for (let round = 0; round < 5; round++) {
    await timed(t, 'overview with its graph', async () => {
      assert.ok((await overview()).length < 100_000);
    });
  }
  assert.deepEqual(errors, []);
});
