// The replication rules of one partition, stated over plain data. No clock, no network, no randomness.
// Each exported function is one transaction (I7): it reads and changes the partition it is given, nothing else.

/** @typedef {import('./vectors.mjs').Dot} Dot @typedef {import('./vectors.mjs').Vector} Vector
 *  @typedef {{actor: number, first: number, last: number, key: number, adds: [Dot, string][], removes: Dot[]}} Entry
 *  @typedef {{live: Map<Dot, string>, stubs: Set<Dot>}} Row
 *  @typedef {ReturnType<typeof emptyPartition>} Partition
 *  @typedef {{vector: Vector, floor: Vector, rows: Map<number, Row>}} Copy */

import { actorOf, covers, dotOf, END, includes, reaches, seqIn, seqOf } from "./vectors.mjs";

export * from "./vectors.mjs";

/** How many entries may wait for a gap. The product has the same limit. */
const EARLY_MAX = 1024;

export const LEAVES = 2;
export const leafOf = (key) => key % LEAVES;
const leaves = [...Array(LEAVES).keys()];

// ---- state
export const emptyRow = () => ({ live: new Map(), stubs: new Set() });
export const copyRow = (row) => ({ live: new Map(row.live), stubs: new Set(row.stubs) });
export const copyRows = (rows) => new Map([...rows].map(([key, row]) => [key, copyRow(row)]));
const noRow = emptyRow(); /** The row at a key, to be read only. @returns {Row} */
export const rowAt = (p, key) => p.rows.get(key) ?? noRow;

export function emptyPartition() {
  return {
    vector: /** @type {Vector} */ (new Map()), // the context of every key of the partition, present or absent
    floor: /** @type {Vector} */ (new Map()), // the vector up to which the log was cut
    log: /** @type {Entry[]} */ ([]), // in the order applied here
    rows: /** @type {Map<number, Row>} */ (new Map()), // a deleted key with no stub has no row at all
    digests: /** @type {Map<number, number>} */ (new Map()), // leaf → sum of row digests, for peers (I9)
    sums: /** @type {Map<number, number>} */ (new Map()), // leaf → sum of all it holds; kept by difference
    damaged: /** @type {Map<number, Vector>} */ (new Map()), // leaf → my vector when the damage was found
    acks: /** @type {Map<number, Vector>} */ (new Map()), // peer → the vector it last acknowledged
    closed: /** @type {Map<number, {upTo: number, later: Entry[]}>} */ (new Map()), // actor → verdict of the pool
    early: /** @type {Entry[]} */ ([]), // memory only: gone at a restart, never acknowledged
  };
}

export const copyPartition = (p) => ({
  vector: new Map(p.vector),
  floor: new Map(p.floor),
  log: [...p.log],
  rows: copyRows(p.rows),
  digests: new Map(p.digests),
  sums: new Map(p.sums),
  damaged: new Map(p.damaged),
  acks: new Map(p.acks),
  closed: new Map(p.closed),
  early: [],
});

/** A row's digest covers its key and its live dots. A row without live dots adds nothing. */
const digest = (key, row) => sumOf(key, row.live.keys());
/** What the leaf's stored sum counts: the stubs too, whose loss no digest shows. */
const inventory = (key, row) => (sumOf(key, row.live.keys()) + sumOf(-key - 1, row.stubs)) >>> 0;
const sumOf = (key, dots) => [...dots].reduce((sum, dot) => (sum + hashOf(key, dot)) >>> 0, 0);
/** Not linear in the dot's number. Otherwise the dots {0.3 4.1} and {1.1 3.3} would have the same sum. */
const hashOf = (key, dot) => Math.imul(((dot * 31 + key + 1) ** 2 % 0xfffffffb) ^ 0x5bd1e995, 0x9e3779b1);
const addTo = (sums, leaf, change) => sums.set(leaf, ((sums.get(leaf) ?? 0) + change) >>> 0);

/** The one door to a row: keeps the leaf's sum by difference, folds stubs, drops an empty row. */
function changeRow(p, key, change) {
  const row = p.rows.get(key) ?? emptyRow();
  const before = [digest(key, row), inventory(key, row)];
  change(row);
  // A removed dot stays in the row as a stub until the vector covers it
  for (const dot of row.stubs) if (covers(p.vector, dot)) row.stubs.delete(dot);
  if (row.live.size || row.stubs.size) p.rows.set(key, row);
  else p.rows.delete(key);
  addTo(p.digests, leafOf(key), digest(key, row) - before[0]);
  addTo(p.sums, leafOf(key), inventory(key, row) - before[1]);
}
const foldStubs = (p) => {
  for (const key of [...p.rows.keys()]) changeRow(p, key, () => {});
};

// ---- writing
/** An entry names exactly the dots it adds and the dots it removes. `seen` is the client's context, or what this node
 *  shows. A pure removal still takes a seq. @returns {Entry} */
export function newEntry(p, actor, { op, key, values, seen = [...rowAt(p, key).live] }) {
  const first = seqIn(p.vector, actor) + 1;
  const whole = op === "put" || op === "delete"; // else: only the seen dots of these elements
  const removes = seen.filter(([, value]) => whole || values.includes(value)).map(([dot]) => dot);
  const adding = op === "put" || op === "add";
  const adds = adding ? values.map((value, i) => [dotOf(actor, first + i), value]) : [];
  return { actor, first, last: first + Math.max(0, adds.length - 1), key, adds, removes };
}

// ---- the log
/** Entries of one actor are applied in order; one that arrives early waits in a bounded buffer. */
export function applyEntry(p, entry) {
  if (includes(p.vector, entry)) return;
  if (entry.first === seqIn(p.vector, entry.actor) + 1) applyNext(p, entry);
  else if (p.early.length < EARLY_MAX) p.early.push(entry);
  drainEarly(p);
}

/** Whether a stub or an entry of my log removes this dot. The log counts too, because a row may lose its stubs. */
const isAwaited = (p, row, dot) => row.stubs.has(dot) || p.log.some((entry) => entry.removes.includes(dot));

function applyNext(p, entry) {
  p.vector.set(entry.actor, entry.last);
  p.log.push(entry);
  changeRow(p, entry.key, (row) => {
    for (const dot of entry.removes) {
      row.live.delete(dot); // each removed dot leaves the row
      if (!covers(p.vector, dot)) row.stubs.add(dot); // its entry is still to come
    }
    // each added dot becomes live unless a stub awaits it
    for (const [dot, value] of entry.adds) if (!isAwaited(p, row, dot)) row.live.set(dot, value);
  });
}

/** Applies what no longer waits: early entries, and what the verdict on a closed actor left. */
function drainEarly(p) {
  for (const [actor, { upTo, later }] of p.closed) {
    const have = seqIn(p.vector, actor);
    if (have < upTo || have === END) continue;
    for (const entry of later) if (!includes(p.vector, entry)) applyNext(p, entry); // in order past the gaps
    p.vector.set(actor, END);
    foldStubs(p);
  }
  p.early = p.early.filter((entry) => !includes(p.vector, entry));
  const next = p.early.find((entry) => entry.first === seqIn(p.vector, entry.actor) + 1);
  if (next) {
    applyNext(p, next);
    drainEarly(p);
  }
}

/** What a peer at `vector` lacks, in order, as far as my log reaches. */
export const entriesAbove = (p, vector) =>
  p.log.filter((e) => !includes(vector, e) && seqIn(vector, e.actor) >= seqIn(p.floor, e.actor));

/** An entry stays if no other owner has acknowledged it, or if a stub still needs it. Guests drop, and don't cut. */
export function mayCut(p, entry, self, owners) {
  const acknowledged = owners.some((o) => o !== self && includes(p.acks.get(o) ?? new Map(), entry));
  return acknowledged && entry.removes.every((dot) => covers(p.vector, dot));
}

/** Cut from its old end: per actor, at most `count` entries; what is held back holds back its actor's later ones.
 *  Only beside sound rows: whoever is behind the floor will need them. */
export function cutLog(p, self, owners, count) {
  if (!isSound(p)) return;
  const held = new Set();
  p.log = p.log.filter((entry) => {
    if (count === 0 || held.has(entry.actor) || !mayCut(p, entry, self, owners)) return held.add(entry.actor);
    count -= 1;
    if (!includes(p.floor, entry)) p.floor.set(entry.actor, entry.last);
    return false;
  });
}

/** Drops the partition only when each remaining owner's vector covers its own, guest and removed owner alike, and
 *  every dot that lives here (by repair, above my vector). Then it takes a new actor before it writes here again. */
export const mayDrop = (p, owners) =>
  owners.every((o) => {
    const ack = p.acks.get(o) ?? new Map();
    return (
      reaches(ack, p.vector) &&
      [...p.rows.values()].every((row) => [...row.live.keys()].every((dot) => covers(ack, dot)))
    );
  });

// ---- rows that travel
/** If V reaches my log's floor and no entry of mine above V removes it, it was lost. */
const wasLost = (p, dot, V) =>
  reaches(V, p.floor) && !p.log.some((entry) => entry.removes.includes(dot) && !includes(V, entry));

/** Which dots of a row, read at its sender's vector V, are to be taken: above my vector and not stubbed – take it;
 *  covered by my vector but absent here – removed here or lost here. @returns {[Dot, string][]} */
export function judgeRow(p, key, theirs, V) {
  const mine = rowAt(p, key);
  return [...theirs.live].filter(
    ([dot]) => !mine.live.has(dot) && (covers(p.vector, dot) ? wasLost(p, dot, V) : !isAwaited(p, mine, dot)),
  );
}

/** Repair gives back only lost dots, which my vector covers. It never removes a live dot and never raises a vector.
 *  New dots come by the log or by a copy. */
export function repairRow(p, key, theirs, V) {
  if (p.damaged.has(leafOf(key))) return; // healLeaf only
  const take = judgeRow(p, key, theirs, V).filter(([dot]) => covers(p.vector, dot));
  if (take.length)
    changeRow(p, key, (row) => {
      for (const [dot, value] of take) row.live.set(dot, value);
    });
}

/** One row of a copy at V: I drop every dot that V covers and the copy lacks – or that its stubs name – take the
 *  rest as repair would judge it, and keep its stubs. */
function adoptRow(p, key, theirs, V) {
  const take = judgeRow(p, key, theirs, V);
  changeRow(p, key, (row) => {
    for (const dot of row.live.keys())
      if (theirs.stubs.has(dot) || (covers(V, dot) && !theirs.live.has(dot))) row.live.delete(dot);
    for (const [dot, value] of take) row.live.set(dot, value);
    for (const dot of theirs.stubs) row.stubs.add(dot);
  });
}

// ---- catch-up
/** The rows of each leaf add up to the leaf's stored digest sum and have good checksums. */
export const soundLeaf = (p, leaf) => !p.damaged.has(leaf) && leafSum(p, leaf, inventory) === (p.sums.get(leaf) ?? 0);
const leafSum = (p, leaf, of) =>
  [...p.rows].reduce((sum, [key, row]) => (leafOf(key) === leaf ? (sum + of(key, row)) >>> 0 : sum), 0);
export const isSound = (p) => leaves.every((leaf) => soundLeaf(p, leaf));

/** A consistent copy of the partition at one vector V; a damaged leaf serves no catch-up. @returns {Copy | null} */
export const makeCopy = (p) =>
  isSound(p) ? { vector: new Map(p.vector), floor: new Map(p.floor), rows: copyRows(p.rows) } : null;

/** If my vector is below the floor of the sender's log, I adopt the copy's vector V and raise my floor to V.
 *  The floor rises only where V is ahead of me: elsewhere my own log still reaches back. */
export function adoptCopy(p, copy) {
  if (reaches(p.vector, copy.floor)) return; // came late: the log reaches by now
  const heals = [...p.damaged].filter(([, at]) => reaches(copy.vector, at) && reaches(copy.vector, p.floor));
  for (const key of new Set([...p.rows.keys(), ...copy.rows.keys()]))
    adoptRow(p, key, copy.rows.get(key) ?? noRow, copy.vector);
  for (const [actor, seq] of copy.vector)
    if (seq > seqIn(p.vector, actor)) {
      p.vector.set(actor, seq);
      p.floor.set(actor, seq);
    }
  foldStubs(p);
  for (const [leaf] of heals) healed(p, leaf);
  drainEarly(p);
}

// ---- damage
/** A bad checksum, or rows that don't add up: the leaf is quarantined with all its keys, also the absent ones. */
export const quarantine = (p, leaf) => p.damaged.set(leaf, new Map(p.vector)); // anew if it is damaged anew
/** Quarantines each leaf whose rows don't add up to its stored sum. */
export const scrub = (p) => {
  for (const l of leaves) if (!p.damaged.has(l) && !soundLeaf(p, l)) quarantine(p, l);
};

function healed(p, leaf) {
  p.damaged.delete(leaf);
  p.digests.set(leaf, leafSum(p, leaf, digest));
  p.sums.set(leaf, leafSum(p, leaf, inventory));
}

/** Healing is a catch-up of one leaf from an undamaged owner whose vector V lies between the vector at which I found
 *  the damage (and my floor) and my vector now: what V covers and the leaf lacks goes, as in adoptRow. */
export function healLeaf(p, leaf, rows, V) {
  const at = p.damaged.get(leaf);
  if (!at || !reaches(V, at) || !reaches(V, p.floor) || !reaches(p.vector, V)) return;
  for (const key of new Set([...p.rows.keys(), ...rows.keys()]))
    if (leafOf(key) === leaf) adoptRow(p, key, rows.get(key) ?? noRow, V);
  healed(p, leaf);
}

// ---- closing an actor
/** What I hold of an actor whose run is over: how far my vector goes, the entries that wait for a gap, and an entry
 *  (adds only) for each dot that lives here above my vector, having come by repair. */
export function holdings(p, actor) {
  const have = seqIn(p.vector, actor);
  const waiting = [...p.early, ...(p.closed.get(actor)?.later ?? [])].filter((e) => e.actor === actor && e.last > have);
  const strays = [...p.rows].flatMap(([key, row]) =>
    [...row.live]
      .filter(([dot]) => actorOf(dot) === actor && seqOf(dot) > have)
      .map(([dot, value]) => ({ actor, first: seqOf(dot), last: seqOf(dot), key, adds: [[dot, value]], removes: [] })),
  );
  return { have, waiting, strays };
}

/** Owners pool what they hold of them, buffered entries too: the verdict, the same for every member. */
export function poolVerdict(all) {
  const upTo = Math.max(...all.map((h) => h.have));
  const later = [];
  for (const entry of [...all.flatMap((h) => h.waiting), ...all.flatMap((h) => h.strays)])
    if (entry.last > upTo && !later.some((e) => e.first <= entry.last && entry.first <= e.last)) later.push(entry);
  return { upTo, later: later.sort((a, b) => a.first - b.first) };
}

export const close = (p, actor, verdict) => {
  p.closed.set(actor, verdict);
  drainEarly(p);
};
