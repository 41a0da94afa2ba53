// Loads views without a reload, keeps them current, and handles keys. The server renders all HTML.

const RECONNECT_MS = 6_000;
/** The node sends an event every 2 s, so a longer silence means that something is wrong. */
const SILENCE_MS = 6_000;
const TIMEOUT_MS = 60_000;
const COLUMNS = 240;
const DRAG_PX = 8;
const ROWS = 'main > .findings li, #view tbody tr, .feed li';
const FIELDS = 'input:not([type=hidden], #slider), select';

const $ = (selector) => document.querySelector(selector);
const isPast = () => !document.body.dataset.liveMs;

/** When the page was last loaded. For an earlier state, each event of the node counts too. */
let confirmedAt = Date.now();
/** Aborts the request in flight. */
let request = null;
let requestedAt = 0;
let events = null;
let failure = '';
/** Set if an event arrived during a request. */
let isOutdated = false;
/** Set until the document belongs to the address. */
let isNavigating = false;
/** Set if the navigation comes from the timeline, which must then stay under the pointer. */
let holdsTimeline = false;

// Updating the document

/** What tells a node from its siblings, in the document and in a newer one. */
function keyOf(node) {
  const columns = node.cells && node.closest('table').dataset.keyColumns;
  const cells = columns ? [...node.cells].slice(0, columns).map((cell) => cell.textContent) : [];
  return [node.nodeName, node.id, node.dataset?.key, node.ariaLabel, ...cells].join('\n');
}

/** Changes `old` until it equals `fresh`, so that focus, selection and scrolling remain. */
function patch(old, fresh) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  // What the user has typed, and the error about it, last until the next navigation.
  if (!isNavigating && old.matches(`${FIELDS}, #at-error`)) return;
  if (old.matches('[data-keep], #slider:active')) return;

  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && !['tabindex', 'open'].includes(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    const isUsersChoice = name === 'open' && !isNavigating;
    if (old.getAttribute(name) !== value && !isUsersChoice) old.setAttribute(name, value);
  }
  if (old.id === 'slider') old.value = fresh.value;

  const unused = Map.groupBy(old.childNodes, keyOf);
  const pairs = [...fresh.childNodes].map((child) => [unused.get(keyOf(child))?.shift(), child]);
  for (const node of [...unused.values()].flat()) node.remove();
  for (const [at, [kept, child]] of pairs.entries()) {
    const present = old.childNodes[at] ?? null;
    if (present !== kept) old.insertBefore(kept ?? child, present);
    if (kept) patch(kept, child);
    else if (!isNavigating && child.matches?.('li[data-key], tr')) highlight(child);
  }
}

function show(fresh) {
  const focused = document.activeElement;
  const timelineTop = $('#timeline').getBoundingClientRect().top;
  document.title = fresh.title;
  patch(document.body, fresh.body);
  // A row that has moved loses the focus.
  if (focused.isConnected && focused !== document.activeElement) focused.focus({ preventScroll: true });

  if (isNavigating) {
    // A search loads its results while the user types on.
    resetForms(focused.type === 'search' ? focused.form : null);
    fixMoment();
    document.documentElement.removeAttribute('style');
    if (holdsTimeline) holdTimeline(timelineTop);
  }
  [confirmedAt, failure, isNavigating, holdsTimeline] = [Date.now(), '', false, false];
}

/** Puts the timeline back at `top` in the window, although what is above it has another height. */
function holdTimeline(top) {
  const { style } = document.documentElement;
  const scroll = scrollY + $('#timeline').getBoundingClientRect().top - top;
  // A window scrolls neither above the document nor below it, so blank space makes up for that.
  style.setProperty('--held', `${Math.max(-scroll, 0)}px`);
  style.minHeight = `${scroll + innerHeight}px`;
  scrollTo(scrollX, scroll);
}

/** Lets the forms show the question that the page answers. */
function resetForms(exception) {
  for (const form of document.forms) if (form !== exception) form.reset();
}

/** Replaces a typed time in the address with its offset, or removes one that was rejected. */
function fixMoment() {
  if (!/[?&](at|shown)=/.test(location.search)) return;
  history.replaceState(history.state, '', document.body.dataset.address + location.hash);
}

function highlight(element) {
  if (matchMedia('(prefers-reduced-motion)').matches) return;
  element.animate({ backgroundColor: ['var(--mark)', 'transparent'] }, 2_000);
}

/** Shows the view of the current URL. */
async function load() {
  request?.abort();
  const { signal } = (request = new AbortController());
  [isOutdated, requestedAt] = [false, Date.now()];
  document.body.classList.toggle('loading', isNavigating);
  try {
    // A view can keep what it was opened with, by a parameter that only its refreshes send.
    const pinned = isNavigating ? null : $('[data-pinned]')?.dataset.pinned;
    const search = pinned ? `${location.search}&${pinned}` : location.search;
    // Unlike `location.href`, this never has a user name, which `fetch` rejects.
    const response = await fetch(location.origin + location.pathname + search, { signal });
    const fresh = new DOMParser().parseFromString(await response.text(), 'text/html');
    if (fresh.querySelector('#verdict')) show(fresh);
    // Throws if a proxy responds with its own page, such as a login.
    else failure = fresh.querySelector('#failure').textContent;
  } catch {
    if (signal.aborted) return;
    failure = 'No connection to this node.';
  }
  request = null;
  document.body.classList.remove('loading');
  showAge();
  if (isOutdated) refresh();
}

// Staying current

function refresh() {
  // An earlier state does not change, and each attempt to load one may replay the log.
  if (isPast() && $('#lost').hidden && !('pending' in document.body.dataset)) return;
  if (request) isOutdated = true;
  else load();
}

/** Hidden tabs have no stream: browsers allow only six connections to a host. */
function listen() {
  events?.close();
  if (document.hidden) return;
  events = new EventSource(new URL('page/events', location.origin + location.pathname));
  events.onerror = refresh;
  events.onmessage = () => {
    confirmPast();
    refresh();
  };
}

function confirmPast() {
  if (isPast()) confirmedAt = Date.now();
}

/** A verdict stands only while it is current. The next document brings it back. */
function showAge() {
  // A hidden tab gets no events, so their absence says nothing about the node.
  if (document.hidden) confirmPast();
  const isOld = Date.now() - confirmedAt > (document.body.dataset.liveMs ?? SILENCE_MS);
  if (!failure && !isOld) {
    if ($('#age')) $('#age').textContent = 'live';
    return;
  }

  for (const verdict of document.querySelectorAll('[data-verdict]')) verdict.remove();
  document.title = 'Unknown · kraftd';
  const reason = failure || 'This page is not receiving updates.';
  if ($('#why-lost').textContent !== reason) $('#why-lost').textContent = reason;
  $('#lost').hidden = false;
}

setInterval(showAge, 1_000);
setInterval(() => {
  if (!$('#lost').hidden) listen();
  // A request on a broken connection may never end.
  if (request && Date.now() - requestedAt > TIMEOUT_MS) load();
}, RECONNECT_MS);

document.addEventListener('visibilitychange', () => {
  confirmPast();
  showAge();
  listen();
});

// Also after Back from another site, where the browser may have kept the document and its fields.
addEventListener('pageshow', ({ persisted }) => {
  if (persisted) resetForms();
  showAge();
  listen();
});

fixMoment();

// Navigation

function go(url, { replace = false, fromTimeline = false } = {}) {
  history[replace ? 'replaceState' : 'pushState'](replace ? history.state : 'inner', '', url);
  [isNavigating, holdsTimeline] = [true, fromTimeline];
  return load();
}

function submit(form) {
  const query = new URLSearchParams([...new FormData(form)].filter(([, value]) => value));
  if (query.get('view') === 'search' && !query.has('q')) query.delete('view');
  // A search is one entry of the history, not one for each letter.
  const current = new URLSearchParams(location.search);
  const fromTimeline = form.id === 'timeline';
  const replace = !fromTimeline && current.get('view') === query.get('view');
  return go(`?${query}`, { replace, fromTimeline });
}

async function copy(button) {
  const code = button.previousElementSibling;
  getSelection().selectAllChildren(code);
  try {
    await navigator.clipboard.writeText(code.textContent);
    button.textContent = 'Copied';
  } catch {
    // Browsers have no clipboard API on plain HTTP outside loopback, and can deny its use.
    button.textContent = document.execCommand('copy') ? 'Copied' : 'Selected';
  }
}

addEventListener('popstate', () => {
  document.activeElement.closest('input')?.blur();
  [isNavigating, holdsTimeline] = [true, false];
  load();
});

addEventListener('click', async (event) => {
  if (event.target.matches('[data-copy]')) return copy(event.target);
  if (event.target.closest('#plot')) return event.preventDefault();
  const link = event.target.closest('a[href^="?"]');
  if (link?.dataset.host) {
    link.href = Object.assign(new URL(location.origin), { hostname: link.dataset.host });
    return;
  }
  if (!link || link.hash || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  if (link.matches('#timeline .choice')) return go(link.href, { fromTimeline: true });
  await go(link.href);
  if (!link.closest('header')) $('#view').focus({ preventScroll: true });
  scrollTo(0, 0);
});

addEventListener('submit', async (event) => {
  event.preventDefault();
  await submit(event.target);
  if (event.target.querySelector('[type=search]')) focusRow($('#view tbody tr'));
});

addEventListener('input', ({ target }) => {
  if (target.type === 'search') submit(target.form);
  if (target.id === 'slider') $('#at').value = sliderTime(target);
});

addEventListener('change', ({ target }) => {
  if (target.id !== 'slider') return;
  $('#at').value = sliderTime(target);
  submit(target.form);
});

// The timeline

const iso = (ms) => new Date(Math.round(ms)).toISOString();
const sliderTime = ({ value, max, dataset }) => (+value >= +max && 'now' in dataset ? '' : iso(value));
const clamp = (value, min, max) => Math.min(Math.max(value, min), max);

/** Where a button went down on the graph. */
let pressedX = null;

function timeAt(x) {
  const [{ left, width }, { min, max }] = [$('#plot').getBoundingClientRect(), $('#slider')];
  return Math.round(+min + clamp((x - left) / width, 0, 1) * (max - min));
}

function goWith(name, value) {
  const query = new URLSearchParams(location.search);
  query.set(name, value);
  query.delete('page');
  return go(`?${query}`, { fromTimeline: true });
}

function release() {
  pressedX = null;
  if ($('#pointer')) $('#pointer').hidden = true;
}

addEventListener('pointercancel', release);
addEventListener('dragstart', (event) => pressedX !== null && event.preventDefault());
addEventListener('pointerdown', ({ target, button, clientX }) => {
  if (button === 0 && target.closest('#plot')) pressedX = clientX;
});

addEventListener('pointermove', ({ target, clientX }) => {
  const pointer = $('#pointer');
  if (!pointer || (pressedX === null && !target.closest?.('#plot'))) return release();
  const { left, width } = $('#plot').getBoundingClientRect();
  const [a, b] = [pressedX ?? clientX, clientX].map((x) => clamp(x - left, 0, width));
  Object.assign(pointer.style, { left: `${Math.min(a, b)}px`, width: `${Math.abs(a - b)}px` });
  Object.assign(pointer, { hidden: false, className: b > width / 2 ? 'late' : '' });
  const levels = a === b ? (target.closest('#plot a')?.textContent ?? 'no trouble').split(', ') : [];
  const time = `${iso(timeAt(clientX)).slice(0, 19).replace('T', ' ')} UTC`;
  pointer.firstChild.textContent = [time, ...levels].join('\n');
});

addEventListener('pointerup', ({ target, clientX }) => {
  const start = pressedX;
  release();
  if (start === null || !$('#plot')) return;
  const [from, until] = [start, clientX].map(timeAt).sort((a, b) => a - b);
  if (Math.abs(clientX - start) > DRAG_PX) return goWith('period', `${from}-${until + 1}`);
  const link = target.closest('#plot a');
  if (!link) return goWith('at', iso(from));
  // Before the history, there is no state to show.
  if (!link.hasAttribute('href')) return;
  // Trouble may fill only a part of its first and last column. The link has the exact offset.
  const [{ left, right }, column] = [link.getBoundingClientRect(), $('#plot').clientWidth / COLUMNS];
  if (right - left < 3 * column) return go(link.getAttribute('href'), { fromTimeline: true });
  return goWith('at', iso(timeAt(clamp(clientX, left + column, right - column))));
});

// Keys

function focusRow(row) {
  row?.setAttribute('tabindex', '-1');
  row?.focus();
}

function move(step) {
  // A row in a closed section cannot take the focus.
  const rows = [...document.querySelectorAll(ROWS)].filter((row) => row.checkVisibility());
  focusRow(rows[rows.indexOf(document.activeElement.closest(ROWS)) + step]);
}

function edit(field) {
  field.focus();
  field.select();
}

function leave() {
  if ($('#keys').matches(':popover-open')) $('#keys').hidePopover();
  else if (document.activeElement.matches('input, select')) document.activeElement.blur();
  else if (history.state) history.back();
  else if (location.search) go('?', { replace: true });
}

const KEYS = {
  '/': () => edit($('#search')),
  t: () => edit($('#at')),
  j: () => move(1),
  k: () => move(-1),
  '?': () => $('#keys').togglePopover(),
  Enter: () => document.activeElement.querySelector('a[href]')?.click(),
  Escape: leave,
};

addEventListener('keydown', (event) => {
  const { key, target } = event;
  if (!KEYS[key] || event.ctrlKey || event.metaKey || event.altKey) return;
  if (key === 'Enter' && target.matches('select')) {
    event.preventDefault();
    return target.form.requestSubmit();
  }
  if (key !== 'Escape' && target.matches(FIELDS)) return;
  if (key === 'Enter' && !target.matches(ROWS)) return;
  event.preventDefault();
  KEYS[key]();
});
