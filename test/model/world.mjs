// A world around the rules: nodes with disks, clients, links, and a schedule of steps. A step is four numbers
// [kind, a, b, c]; the same steps give the same run, so a schedule can be shrunk by leaving steps out.

import { Oracle } from "./oracle.mjs";
import * as P from "./partition.mjs";
import { joinAnswers, mayAnswer } from "./reading.mjs";

export const FAULTS = [
  "loss",
  "cuts",
  "restart",
  "restore",
  "retention",
  "damage",
  "traceless",
  "members",
  "guests",
  "force",
  "reads",
];

/** How often each kind of step is drawn, and which fault it belongs to. */
const KINDS = {
  write: [10],
  context: [3],
  push: [6],
  ask: [4],
  digest: [4],
  exchange: [9],
  deliver: [14],
  scrub: [1],
  lose: [1, "loss"],
  duplicate: [1, "loss"],
  cut: [1, "cuts"],
  healLinks: [1, "cuts"],
  restart: [1, "restart"],
  backup: [1, "restore"],
  restore: [1, "restore"],
  cutLog: [4, "retention"],
  fetchCopy: [2, "retention"],
  damage: [1, "damage"],
  loseRow: [1, "traceless"],
  change: [2, "members"],
  finish: [2, "members"],
  learn: [4, "members"],
  drop: [2, "members", "guests"],
  guestWrite: [3, "guests"],
  remove: [1, "force"],
  close: [1, "force", "restore"],
  read: [6, "reads"],
  quorumRead: [3, "reads"],
  quorumWrite: [2, "reads"],
};

export function rng(seed) {
  let s = seed >>> 0;
  return () => {
    s = (s + 0x6d2b79f5) >>> 0;
    let t = Math.imul(s ^ (s >>> 15), s | 1);
    t ^= t + Math.imul(t ^ (t >>> 7), t | 61);
    return (t ^ (t >>> 14)) >>> 0;
  };
}

/** A random schedule. It takes about half of the given faults, each with a strength of its own (swarm testing). */
export function randomSteps(seed, faults) {
  const next = rng(seed);
  const strength = new Map(faults.map((fault) => [fault, faults.length > 2 && next() % 2 ? 0 : 1 + (next() % 3)]));
  const bag = Object.entries(KINDS).flatMap(([kind, [weight, ...needs]]) => {
    const times = needs.length ? Math.max(0, ...needs.map((fault) => strength.get(fault) ?? 0)) : 1;
    return Array(weight * times).fill(kind);
  });
  const length = [15, 30, 60, 120][next() % 4];
  return Array.from({ length }, () => [bag[next() % bag.length], next() % 5040, next() % 5040, next() % 5040]);
}

export class World {
  /** @param {{nodes?: number, owners?: number, keys?: number, trace?: boolean}} options */
  constructor({ nodes = 4, owners = 3, keys = 2, trace = false } = {}) {
    this.keys = keys;
    this.trace = trace ? [] : null;
    this.actors = []; // actor → name of its run
    this.oracle = new Oracle((dot) => this.dotName(dot));
    this.inFlight = [];
    this.cutLinks = new Set();
    this.readCount = 0;
    const ids = [...Array(nodes).keys()];
    this.configs = [{ old: ids.slice(0, owners), new: ids.slice(0, owners) }];
    this.closed = new Map(); // actor → verdict
    this.nodes = ids.map((id) => ({
      id,
      name: "ABCDEF"[id],
      part: P.emptyPartition(),
      config: 0,
      runs: 0,
      actor: 0,
      backups: [],
      ready: id < owners,
      levelledWith: new Set(),
      gone: false,
      reads: [],
    }));
    for (const node of this.nodes) this.newActor(node);
    this.clients = ["Ann", "Bob"].map((name) => ({
      name,
      token: { vector: new Map(), dots: new Map() },
      seen: new Map(),
    }));
  }

  // -------------------------------------------------------------- words

  dotName = (dot) => `${this.actors[P.actorOf(dot)]}.${P.seqOf(dot)}`;
  dotNames = (dots) => `{${[...dots].map(this.dotName).join(" ")}}`;
  entryNames = (entries) => this.dotNames(entries.map((e) => P.dotOf(e.actor, e.first)));
  vectorName = (v) => `{${[...v].map(([a, n]) => `${this.actors[a]}:${n === P.END ? "closed" : n}`).join(" ")}}`;
  rowName = (k, { live, stubs }) =>
    `k${k} ${this.dotNames(live.keys())}${stubs.size ? ` stubs ${this.dotNames(stubs)}` : ""}`;
  rowsName = (rows) => [...rows].map(([k, row]) => this.rowName(k, row)).join(", ") || "no rows";
  say(text) {
    this.trace?.push(text());
  }

  newActor(node) {
    node.actor = this.actors.length;
    node.runs += 1;
    this.actors.push(`${node.name.toLowerCase()}${node.runs}`);
  }

  get config() {
    return this.configs[this.configs.length - 1];
  }
  ownersSeenBy(node) {
    const { old, new: next } = this.configs[node.config];
    return [...new Set([...old, ...next])];
  }
  isOwner = (node) => this.ownersSeenBy(node).includes(node.id);
  get owners() {
    return [...new Set([...this.config.old, ...this.config.new])].filter((id) => !this.nodes[id].gone);
  }
  /** Levels that count are met in the old and in the new set. */
  isQuorum = (node, ids) =>
    ["old", "new"].every((set) => {
      const owners = this.configs[node.config][set];
      return owners.filter((id) => ids.includes(id)).length > owners.length / 2;
    });
  linked = (a, b) => !a.gone && !b.gone && !this.cutLinks.has(`${a.id}${b.id}`) && !this.cutLinks.has(`${b.id}${a.id}`);
  other = (node, y) => this.nodes[(node.id + 1 + (y % (this.nodes.length - 1))) % this.nodes.length];

  step([kind, a, b, c]) {
    const node = this.nodes[a % this.nodes.length];
    if (!node.gone) this[kind](node, b, c, this.other(node, b));
  }

  // -------------------------------------------------------------- clients

  drawWrite(b, c) {
    const key = b % this.keys;
    const op = ["put", "add", "add", "remove", "delete"][c % 5];
    const values = op === "put" ? [`v${c % 97}`] : op === "delete" ? [] : [["x"], ["y"], ["x", "y"]][(c >> 3) % 3];
    return { op, key, values };
  }

  commit(node, write, how) {
    if (node.part.damaged.has(P.leafOf(write.key))) return; // writes to it wait for healing or answer 503
    const entry = P.newEntry(node.part, node.actor, write);
    if (!entry.adds.length && !entry.removes.length) return;
    P.applyEntry(node.part, entry);
    this.oracle.acknowledged(entry);
    this.say(
      () =>
        `${node.name} ${how} ${write.op} k${write.key} ${write.values} = ${this.dotName(P.dotOf(entry.actor, entry.first))}, ` +
        `adds ${this.dotNames(entry.adds.map(([d]) => d))} removes ${this.dotNames(entry.removes)}`,
    );
    return entry;
  }

  write(node, b, c) {
    if (this.isOwner(node)) this.commit(node, this.drawWrite(b, c), "blind");
  }
  guestWrite(node, b, c) {
    if (!this.isOwner(node)) this.commit(node, this.drawWrite(b, c), "as guest, blind");
  }

  /** A client writes at any owner what it saw elsewhere. */
  context(node, b, c) {
    if (!this.isOwner(node)) return;
    const client = this.clients[c % 2];
    const seen = [...(client.seen.get(b % this.keys) ?? [])];
    if (seen.length) this.commit(node, { ...this.drawWrite(b, c), seen }, `${client.name} with context`);
  }

  answer(client, key, shown, vector, strays) {
    this.oracle.shown(client, key, shown, vector);
    P.raise(client.token.vector, vector);
    client.token.dots.set(key, new Set([...(client.token.dots.get(key) ?? []), ...strays]));
    client.seen.set(key, new Map(shown));
  }

  read(node, b, c) {
    const key = b % this.keys,
      client = this.clients[c % 2];
    if (!this.isOwner(node) || !mayAnswer(node.part, key, client.token)) return;
    const row = P.rowAt(node.part, key);
    this.say(() => `${client.name} reads k${key} at ${node.name}: ${this.dotNames(row.live.keys())}`);
    this.answer(client, key, row.live, node.part.vector, [...row.live.keys()]);
  }

  quorumRead(node, b, c) {
    const key = b % this.keys;
    if (!this.isOwner(node) || !node.ready || node.part.damaged.has(P.leafOf(key))) return;
    const row = P.copyRow(P.rowAt(node.part, key));
    this.readCount += 1;
    const id = this.readCount;
    node.reads.push({
      id,
      key,
      client: this.clients[c % 2],
      due: this.oracle.onQuorum(key),
      answers: [{ from: node.id, row, vector: new Map(node.part.vector) }],
    });
    for (const o of this.ownersSeenBy(node))
      if (o !== node.id) this.send(node, this.nodes[o], { type: "get", key, id });
    this.say(() => `${node.name} starts a quorum read of k${key}`);
    if (c % 3)
      this.hurry(
        this.inFlight.filter((m) => m.id === id),
        c,
      ); // else the answers take their time
  }
  /** Delivers these messages, and the answers to them, at once, beginning with any. */
  hurry(messages, c) {
    for (let i = 0; i < messages.length; i++) {
      const message = messages[(i + c) % messages.length];
      this.inFlight = this.inFlight.filter((m) => m !== message);
      if (!this.linked(this.nodes[message.from], this.nodes[message.to])) continue;
      const sent = this.inFlight.length;
      this.receive(message);
      if (this.inFlight.length > sent) this.receive(this.inFlight.pop());
    }
  }
  /** A write that asks owner after owner until a quorum has it. */
  quorumWrite(node, b, c) {
    const entry = this.isOwner(node) && this.commit(node, this.drawWrite(b, c), "at quorum, blind");
    const owners = this.ownersSeenBy(node);
    for (let i = 0; entry && i < owners.length && !this.oracle.quorum.has(entry); i++) {
      const peer = this.nodes[owners[(i + c) % owners.length]];
      if (peer === node || !this.linked(node, peer)) continue;
      for (const [from, to] of [
        [peer, node],
        [node, peer],
      ])
        this.exchange(from, b, 1, to);
    }
  }

  // -------------------------------------------------------------- messages

  send(from, to, message) {
    this.inFlight.push({ ...message, from: from.id, to: to.id, config: from.config, owner: this.isOwner(from) });
  }
  push(node, _b, c, to) {
    const entries = node.part.log.filter((e) => e.actor === node.actor).slice(-1 - (c % 3));
    if (!entries.length || !this.linked(node, to)) return;
    this.send(node, to, { type: "entries", entries });
    this.say(() => `${node.name} pushes ${this.entryNames(entries)} to ${to.name}`);
  }
  ask(node, _b, _c, to) {
    if (!this.linked(node, to)) return;
    this.send(node, to, { type: "ask", vector: new Map(node.part.vector) });
    this.say(() => `${node.name} shows ${to.name} its vector ${this.vectorName(node.part.vector)}`);
  }
  digest(node, _b, _c, to) {
    if (!this.linked(node, to) || !this.isOwner(node)) return;
    this.send(node, to, {
      type: "digest",
      digests: new Map(node.part.digests),
      damaged: [...node.part.damaged.keys()],
    });
    this.say(() => `${node.name} sends ${to.name} its digests`);
  }
  /** A whole conversation without delay. */
  exchange(node, b, c, to) {
    if (!this.linked(node, to)) return;
    const keep = this.inFlight;
    this.inFlight = [];
    if (c % 3) this.ask(node, b, c, to);
    else this.digest(node, b, c, to);
    for (let i = 0; this.inFlight.length && i < 20; i++) this.receive(this.inFlight.shift());
    this.inFlight = [...keep, ...this.inFlight];
  }
  deliver(_node, _b, c) {
    const i = c % Math.max(1, this.inFlight.length),
      message = this.inFlight[i];
    if (!message || (!this.linked(this.nodes[message.from], this.nodes[message.to]) && !this.nodes[message.from].gone))
      return;
    this.inFlight.splice(i, 1);
    this.receive(message);
  }
  lose(_node, _b, c) {
    this.inFlight.splice(c % Math.max(1, this.inFlight.length), 1);
  }
  duplicate(_node, _b, c) {
    if (this.inFlight.length) this.inFlight.push(this.inFlight[c % this.inFlight.length]);
  }
  cut(node, _b, _c, to) {
    this.cutLinks.add(`${node.id}${to.id}`);
    this.say(() => `the link ${node.name}–${to.name} is cut`);
  }
  healLinks() {
    this.cutLinks.clear();
    this.say(() => "all links heal");
  }

  /** The one door by which remote changes enter. */
  receive(message) {
    const node = this.nodes[message.to],
      from = this.nodes[message.from];
    if (node.gone) return;
    // A node that is behind pulls the configuration first.
    if (message.config > node.config) this.learnUpTo(node, message.config);
    this.say(() => `  ${node.name} gets ${message.type} from ${from.name}${this.details(message)}`);
    this[`on_${message.type}`](node, from, message);
    this.say(() => `    ${node.name}: ${this.vectorName(node.part.vector)} ${this.rowsName(node.part.rows)}`);
  }
  details({ entries, rows, vector }) {
    return (
      (entries ? ` ${this.entryNames(entries)}` : "") +
      (rows ? `: ${this.rowsName(rows)}` : "") +
      (vector ? ` at ${this.vectorName(vector)}` : "")
    );
  }
  applyAll(node, entries) {
    if (this.isOwner(node)) for (const entry of entries) P.applyEntry(node.part, entry);
  }
  acknowledge(node, from, { vector, owner }) {
    if (!owner) return;
    node.part.acks.set(from.id, vector);
    if (!this.isOwner(node)) return;
    const holders = (entry) => [
      node.id,
      ...[...node.part.acks].filter(([, v]) => P.includes(v, entry)).map(([id]) => id),
    ];
    for (const entry of node.part.log) // quorum: a majority of all owners
      if (entry.actor === node.actor && this.isQuorum(node, holders(entry))) this.oracle.quorumHas(entry);
  }

  on_entries(node, _from, { entries }) {
    this.applyAll(node, entries);
  }

  on_ask(node, from, message) {
    this.acknowledge(node, from, message);
    this.send(node, from, {
      type: "log",
      entries: P.entriesAbove(node.part, message.vector),
      vector: new Map(node.part.vector),
      floor: new Map(node.part.floor),
      ready: node.ready,
    });
  }
  on_log(node, from, message) {
    this.applyAll(node, message.entries);
    this.acknowledge(node, from, message);
    if (!this.isOwner(node)) return;
    if (!P.reaches(node.part.vector, message.floor)) this.send(node, from, { type: "askCopy" });
    else if (message.ready && P.reaches(node.part.vector, message.vector)) this.levelled(node, from);
  }
  /** Ready for reads: level with a majority of the owners, each as it was when this node came (back) or later. */
  levelled(node, from) {
    node.levelledWith.add(from.id);
    const others = this.configs[node.config].old.filter((id) => id !== node.id);
    if (others.filter((id) => node.levelledWith.has(id)).length > others.length / 2) node.ready = true;
  }
  on_askCopy(node, from) {
    P.scrub(node.part);
    const copy = P.makeCopy(node.part);
    if (copy) this.send(node, from, { type: "copy", ...copy });
  }
  /** A copy is made now; it may arrive after anything. */
  fetchCopy(node, _b, _c, to) {
    if (!this.linked(node, to)) return;
    this.send(node, to, { type: "askCopy" });
    this.receive(this.inFlight.pop());
  }
  on_copy(node, _from, copy) {
    if (this.isOwner(node)) P.adoptCopy(node.part, copy);
  }

  on_digest(node, from, { digests, damaged }) {
    const differ = [...Array(P.LEAVES).keys()].filter(
      (leaf) =>
        damaged.includes(leaf) ||
        node.part.damaged.has(leaf) ||
        (digests.get(leaf) ?? 0) !== (node.part.digests.get(leaf) ?? 0),
    );
    if (differ.length && (this.isOwner(node) || node.part.vector.size)) this.sendRows(node, from, differ, true);
  }
  sendRows(node, to, leaves, reply) {
    const sound = leaves.filter((leaf) => P.soundLeaf(node.part, leaf));
    const told = leaves.filter((leaf) => !node.part.damaged.has(leaf));
    const rows = new Map([...P.copyRows(node.part.rows)].filter(([key]) => told.includes(P.leafOf(key))));
    this.send(node, to, { type: "rows", rows, vector: new Map(node.part.vector), sound, reply: reply ? leaves : null });
  }
  on_rows(node, from, { rows, vector, sound, reply }) {
    if (!this.isOwner(node)) return;
    for (const leaf of sound) P.healLeaf(node.part, leaf, rows, vector);
    for (const [key, row] of rows) P.repairRow(node.part, key, row, vector);
    if (reply) this.sendRows(node, from, reply, false);
  }

  on_get(node, from, { key, id }) {
    if (!this.isOwner(node) || !node.ready || node.part.damaged.has(P.leafOf(key))) return;
    this.send(node, from, {
      type: "got",
      key,
      id,
      row: P.copyRow(P.rowAt(node.part, key)),
      vector: new Map(node.part.vector),
    });
  }
  on_got(node, from, { key, id, row, vector }) {
    if (this.isOwner(node)) P.repairRow(node.part, key, row, vector); // read repair
    const read = node.reads.find((r) => r.id === id && !r.answers.some((a) => a.from === from.id));
    if (!read) return;
    read.answers.push({ from: from.id, row, vector });
    if (
      !this.isQuorum(
        node,
        read.answers.map((a) => a.from),
      )
    )
      return;
    node.reads = node.reads.filter((r) => r !== read);
    const vector2 = new Map();
    for (const a of read.answers) P.raise(vector2, a.vector);
    const shown = joinAnswers(read.answers);
    this.oracle.quorumShown(read.due, shown, vector2);
    const known = (dot) =>
      P.covers(vector2, dot) || read.answers.some((a) => a.row.live.has(dot) || a.row.stubs.has(dot));
    if (!P.reaches(vector2, read.client.token.vector) || ![...(read.client.token.dots.get(key) ?? [])].every(known))
      return;
    this.say(() => `${read.client.name} gets k${key} from a quorum: ${this.dotNames(shown.keys())}`);
    this.answer(read.client, key, shown, vector2, [...shown.keys()]);
  }

  // -------------------------------------------------------------- faults of nodes and disks

  notReady(node) {
    node.ready = false;
    node.levelledWith = new Set();
  }
  restart(node) {
    this.newActor(node);
    node.part = P.copyPartition(node.part); // without what was in memory only
    node.reads = [];
    this.say(() => `${node.name} restarts as ${this.actors[node.actor]}`);
  }
  /** A backup is a copy: a damaged leaf serves no catch-up, and no backup. */
  backup(node) {
    if (!P.makeCopy(node.part)) return;
    node.backups = [...node.backups.slice(-1), { part: P.copyPartition(node.part), config: node.config }];
    this.say(() => `a backup of ${node.name} is made at ${this.vectorName(node.part.vector)}`);
  }
  restore(node, b, c) {
    const saved = node.backups[b % Math.max(1, node.backups.length)];
    if (!saved || !this.soundElsewhere(node)) return;
    this.oracle.whileDestroying(this.nodes, node, this.owners, () => {
      node.part = P.copyPartition(saved.part);
      node.config = saved.config;
      if (c % 3 === 0) {
        node.part.log = [];
        node.part.floor = new Map(node.part.vector);
      } // without its log
      this.restart(node);
      this.notReady(node);
    });
    this.say(
      () =>
        `  it was restored from a backup at ${this.vectorName(node.part.vector)}${c % 3 ? "" : ", without its log"}`,
    );
  }
  cutLog(node, b) {
    if (!this.isOwner(node)) return;
    P.scrub(node.part);
    const before = node.part.log;
    P.cutLog(node.part, node.id, this.ownersSeenBy(node), 1 + (b % 8));
    for (const entry of before) if (!node.part.log.includes(entry)) this.oracle.forgotten(this.nodes, entry, node, 1);
    this.say(() => `${node.name} cuts its log up to ${this.vectorName(node.part.floor)}`);
  }
  /** A schedule never spoils the last sound copy of a leaf: no rule could heal that. */
  soundElsewhere(node, leaf) {
    const others = this.nodes.filter((n) => n !== node && !n.gone);
    if (leaf === undefined) return !others.some((n) => n.part.damaged.size);
    const holdsAll = (n) => P.soundLeaf(n.part, leaf) && P.reaches(n.part.vector, node.part.vector);
    return (
      others.some((n) => this.config.new.includes(n.id) && holdsAll(n)) && !others.some((n) => n.part.damaged.has(leaf))
    );
  }
  damage(node, b) {
    const key = b % this.keys,
      leaf = P.leafOf(key);
    if (!node.part.rows.has(key) || !this.soundElsewhere(node, leaf)) return;
    this.oracle.whileDestroying(this.nodes, node, this.owners, () => node.part.rows.delete(key));
    P.quarantine(node.part, leaf);
    this.say(() => `the row k${key} of ${node.name} has a bad checksum: quarantined`);
  }
  loseRow(node, b) {
    const key = b % this.keys;
    if (!node.part.rows.has(key) || !this.soundElsewhere(node, P.leafOf(key))) return;
    this.oracle.whileDestroying(this.nodes, node, this.owners, () => node.part.rows.delete(key));
    this.say(() => `the row k${key} of ${node.name} vanishes without a trace`);
  }
  scrub(node) {
    P.scrub(node.part);
  }

  // -------------------------------------------------------------- configuration

  /** One configuration after the other. A node that was no owner in between is not ready, and its old
   *  acknowledgements are void. */
  learnUpTo(node, version) {
    while (node.config < version) {
      const before = this.ownersSeenBy(node);
      node.config += 1;
      if (this.isOwner(node) && !before.includes(node.id)) this.notReady(node);
      for (const id of before) if (!this.ownersSeenBy(node).includes(id)) node.part.acks.delete(id);
      this.say(() => `${node.name} learns configuration ${node.config}`);
    }
  }
  learn(node) {
    this.learnUpTo(node, this.configs.length - 1);
    if (!this.isOwner(node) && !node.part.vector.size) return;
    for (const [actor, verdict] of this.closed) P.close(node.part, actor, verdict);
  }
  commitConfig(old, next) {
    this.configs.push({ old, new: next });
    const names = (ids) => ids.map((id) => this.nodes[id].name).join("");
    this.say(() => `configuration ${this.configs.length - 1}: owners ${names(old)} → ${names(next)}`);
  }
  isJoint = () => this.config.old.join() !== this.config.new.join();
  change(node, b, c, to) {
    if (this.isJoint() || to.gone) return;
    const { new: now } = this.config,
      has = (n) => now.includes(n.id);
    if (has(node) && !has(to))
      this.commitConfig(
        now,
        now.map((id) => (id === node.id ? to.id : id)),
      ); // replaced
    else if (!has(node)) this.commitConfig(now, [...now, node.id]);
    else if (now.length > 2)
      this.commitConfig(
        now,
        now.filter((id) => id !== node.id),
      );
    if (c % 2) for (const n of this.nodes) if (!n.gone) this.learn(n);
    if (c % 4 !== 1) return; // else a move in a hurry: whoever is new asks one owner, and that should be it
    for (const id of this.config.new)
      if (!now.includes(id)) this.exchange(this.nodes[id], b, 1, this.nodes[now[b % now.length]]);
    this.finish();
  }
  /** Until the new ones have caught up … and every old owner runs under the joint configuration. */
  finish() {
    if (!this.isJoint()) return;
    const { old, new: next } = this.config,
      last = this.configs.length - 1;
    const caughtUp = next
      .filter((id) => !old.includes(id))
      .every((id) => this.nodes[id].ready && this.nodes[id].config === last);
    if (caughtUp && old.every((id) => this.nodes[id].gone || this.nodes[id].config === last))
      this.commitConfig(next, next);
  }
  /** A guest or a removed owner forgets. */
  drop(node, b, c) {
    if (this.isOwner(node)) return;
    if (c % 2) for (const id of this.ownersSeenBy(node)) this.exchange(node, b, 1, this.nodes[id]); // hands off first
    if (this.isOwner(node) || !node.part.vector.size || !P.mayDrop(node.part, this.ownersSeenBy(node))) return;
    for (const entry of this.oracle.heldBy(node))
      this.oracle.forgotten(this.nodes, entry, node, this.ownersSeenBy(node).length);
    this.oracle.remember(node);
    node.part = P.emptyPartition();
    this.newActor(node);
    this.say(() => `${node.name} drops the partition and takes actor ${this.actors[node.actor]}`);
  }
  /** Force removal of a node that won't come back. */
  remove(node) {
    const left = this.config.new.filter((id) => id !== node.id);
    if (this.nodes.some((n) => n.gone) || left.length < 2 || !this.soundElsewhere(node)) return;
    this.oracle.whileDestroying(
      this.nodes,
      node,
      this.owners,
      () => {
        node.gone = true;
      },
      (actor) => this.isRunOf(node, actor),
    );
    this.say(() => `${node.name} is dead for ever and removed by force`);
    this.commitConfig(
      this.config.old.filter((id) => id !== node.id),
      left,
    );
    this.close(node);
  }
  isRunOf = (node, actor) => this.actors[actor][0] === node.name.toLowerCase();
  /** The node's earlier runs are over; all of them, if the node is. */
  close(node) {
    for (const actor of this.actors.keys())
      if (this.isRunOf(node, actor) && (node.gone || actor !== node.actor)) this.closeActor(actor);
  }
  closeActor(actor) {
    const members = this.nodes.filter((n) => !n.gone);
    if (members.some((n) => P.seqIn(n.part.vector, actor) === P.END) && this.closed.has(actor)) return;
    const verdict = P.poolVerdict(members.map((n) => P.holdings(n.part, actor)));
    this.closed.set(actor, verdict);
    for (const n of members) if (this.isOwner(n) || n.part.vector.size) P.close(n.part, actor, verdict);
    this.say(() => `actor ${this.actors[actor]} is closed at ${verdict.upTo}, then ${this.entryNames(verdict.later)}`);
  }

  // -------------------------------------------------------------- the end

  /** Faults stop, links heal; the cluster must become quiet. */
  settle() {
    this.say(() => "--- faults stop");
    this.cutLinks.clear();
    let before = "",
      quiet = 0;
    for (let round = 0; round < 30 && quiet < 2; round++) {
      for (const a of this.nodes) {
        if (!a.gone) {
          this.learn(a);
          P.scrub(a.part);
        }
      }
      for (const a of this.nodes)
        for (const b of this.nodes) if (a !== b && !a.gone && !b.gone) this.exchange(a, 0, 1, b);
      for (const a of this.nodes)
        for (const b of this.nodes) if (a !== b && !a.gone && !b.gone) this.exchange(a, 0, 0, b);
      this.finish();
      for (const a of this.nodes) {
        if (!a.gone) this.drop(a);
        if (quiet) this.close(a);
      }
      const now = this.signature();
      quiet = now === before ? quiet + 1 : 0;
      before = now;
    }
    if (quiet < 2) this.oracle.violation("never quiet", "after 30 rounds");
  }
  signature = () =>
    this.configs.length +
    this.nodes
      .map(({ part, config }) =>
        [
          config,
          [...part.vector],
          [...part.rows].map(([k, r]) => [k, [...r.live.keys()].sort(), [...r.stubs]]),
          [...part.damaged.keys()],
        ].join("/"),
      )
      .join("|");
}

/** @returns {{violations: {kind: string, text: string}[], trace: string[] | null}} */
export function runSchedule(steps, options = {}) {
  const world = new World(options);
  for (const step of steps) world.step(step);
  world.settle();
  world.oracle.judge(world.nodes, world.owners);
  if (!world.oracle.violations.length && world.inFlight.length) {
    while (world.inFlight.length) world.receive(world.inFlight.shift()); // bodies read early arrive after everything
    world.settle();
    world.oracle.judge(world.nodes, world.owners);
  }
  return { violations: world.oracle.violations, trace: world.trace };
}
