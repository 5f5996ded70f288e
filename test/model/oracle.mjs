// The naive truth outside the system: every acknowledged write, and exactly what it removed.
// It looks into disks only to excuse, exactly: a write whose last copy was on a disk that the schedule destroyed.

import { includes, mayCut, reaches, rowAt } from "./partition.mjs";

/** @typedef {import('./partition.mjs').Entry} Entry */

export class Oracle {
  constructor(name) {
    this.name = name; // dot → text
    this.writes = /** @type {Entry[]} */ ([]);
    this.values = new Map(); // dot → value
    this.writeOf = new Map(); // dot → its write
    this.removers = new Map(); // dot → the writes that removed it
    this.excusedAdds = new Set(); // dots that may be gone
    this.lostEntries = new Set(); // writes that nobody applied or logged any more: their removals may be gone
    this.heldOnce = new Map(); // write → owners that held it and were rolled back since
    this.quorum = new Set(); // writes that were acknowledged at level quorum
    this.wentBack = new Set(); // writes that some disk held and lost
    this.violations = [];
  }

  violation(kind, text) {
    if (this.violations.length < 20) this.violations.push({ kind, text });
  }

  acknowledged(entry) {
    this.writes.push(entry);
    for (const [dot, value] of entry.adds) {
      if (this.values.has(dot)) this.violation("dot with two values", this.name(dot));
      this.values.set(dot, value);
      this.writeOf.set(dot, entry);
    }
    for (const dot of entry.removes) this.removers.set(dot, [...(this.removers.get(dot) ?? []), entry]);
  }

  // -------------------------------------------------------------- excuses

  /** Where is each write now? Taken before and after a disk is destroyed. A stray dot in a row is a copy; an entry in a
   *  log is one while somebody's vector is still below it. A guest's copy is none once every owner has held the write:
   *  the guest was told so and may forget it at any moment. Early buffers are no disk; only the pool for a node removed
   *  by force promises to look there. */
  copies(nodes, owners, pooled = () => false) {
    const adds = new Set(),
      removals = new Set();
    for (const entry of this.writes) {
      const heldBy = (n) => includes(n.part.vector, entry) || this.heldOnce.get(entry)?.has(n.id);
      const released = owners.every((id) => nodes[id].gone || heldBy(nodes[id]));
      const keepers = nodes.filter((n) => !n.gone && (!released || owners.includes(n.id)));
      const someoneBelow = nodes.some((n) => !n.gone && owners.includes(n.id) && !includes(n.part.vector, entry));
      for (const { part } of keepers) {
        const asEntry = part.log.includes(entry) || (pooled(entry.actor) && part.early.includes(entry));
        if (includes(part.vector, entry) || asEntry) removals.add(entry);
        for (const [dot] of entry.adds)
          if (rowAt(part, entry.key).live.has(dot) || (asEntry && someoneBelow)) adds.add(dot);
      }
    }
    return { adds, removals };
  }

  /** This node is about to lose what it held, by a fault or by right. */
  remember(node) {
    for (const entry of this.writes)
      if (includes(node.part.vector, entry)) this.heldOnce.set(entry, new Set(this.heldOnce.get(entry)).add(node.id));
  }

  /** What is in a node's log or lives in its rows. */
  heldBy({ part }) {
    const dots = [...part.rows.values()].flatMap((row) => [...row.live.keys()]);
    return new Set([...part.log, ...dots.map((dot) => this.writeOf.get(dot))]);
  }

  /** An entry left a log: that many other nodes must have held it. */
  forgotten(nodes, entry, node, needed) {
    const name = entry.actor * 1000 + entry.first;
    entry = this.writeOf.get(name) ?? entry; // a pool may have made it anew
    const holders = nodes.filter(
      (n) => n !== node && (n.gone || includes(n.part.vector, entry) || this.heldOnce.get(entry)?.has(n.id)),
    );
    if (holders.length < needed) this.violation("forgotten too early", `${this.name(name)} at ${node.name}`);
  }

  /** Runs `destroy` on a node's disk and excuses what had its last copy there. */
  whileDestroying(nodes, node, owners, destroy, pooled) {
    const before = this.copies(nodes, owners, pooled);
    this.remember(node);
    for (const entry of this.writes) if (includes(node.part.vector, entry)) this.wentBack.add(entry);
    destroy();
    const after = this.copies(nodes, owners, pooled);
    for (const dot of before.adds) if (!after.adds.has(dot)) this.excusedAdds.add(dot);
    for (const entry of before.removals) if (!after.removals.has(entry)) this.lostEntries.add(entry);
  }

  // -------------------------------------------------------------- sessions

  /** A client with a token is shown `shown` at a place that knows `vector`. */
  shown(client, key, shown, vector) {
    for (const dot of client.seen.get(key)?.keys() ?? []) {
      if (shown.has(dot) || this.excusedAdds.has(dot)) continue;
      const removers = this.removers.get(dot) ?? [];
      const known = removers.some((entry) => includes(vector, entry)); // at the place that answers
      // It lived on in rows only, and was removed there.
      const stray = removers.length && this.lostEntries.has(this.writeOf.get(dot));
      if (!known && !stray)
        this.violation("session", `${this.name(dot)} was shown to ${client.name} before and is missing now`);
    }
    for (const dot of shown.keys())
      for (const entry of this.removers.get(dot) ?? [])
        if (includes(client.token.vector, entry) && !this.lostEntries.has(entry))
          this.violation("session", `${client.name} knew that ${this.name(dot)} was removed and is shown it again`);
  }

  /** The coordinator of a write learned that a quorum has it. A disk that went back voids that (heldOnce). */
  quorumHas(entry) {
    this.quorum.add(entry);
  }
  onQuorum(key) {
    return [...this.quorum].filter((entry) => entry.key === key);
  }
  quorumShown(due, shown, vector) {
    for (const entry of due)
      if (!includes(vector, entry) && !this.wentBack.has(entry) && !entry.adds.every(([dot]) => shown.has(dot)))
        this.violation(
          "quorum",
          `${this.name(entry.actor * 1000 + entry.first)} was on a quorum; a quorum read misses it`,
        );
  }

  // -------------------------------------------------------------- at the end

  mustBeGone = (dot) => (this.removers.get(dot) ?? []).some((entry) => !this.lostEntries.has(entry));
  mayBeGone = (dot) => this.excusedAdds.has(dot) || this.removers.has(dot);

  /** After healing and settling, every owner shows exactly the values that no write named. */
  judge(nodes, owners) {
    const all = owners.map((id) => nodes[id]);
    const [first] = all;
    for (const n of all) {
      if (!reaches(n.part.vector, first.part.vector) || !reaches(first.part.vector, n.part.vector))
        this.violation("stuck vector", `${n.name} and ${first.name}`);
      if (n.part.damaged.size) this.violation("damage that never heals", n.name);
      this.judgeRows(n);
      this.sameAs(n, first);
      for (const entry of n.part.log)
        if (!mayCut(n.part, entry, n.id, owners))
          this.violation("log that can never be cut", `${this.name(entry.actor * 1000 + entry.first)} at ${n.name}`);
      for (const [key, row] of n.part.rows)
        if (row.stubs.size) this.violation("stub that never goes", `k${key} at ${n.name}`);
    }
    for (const n of nodes)
      if (!n.gone && !owners.includes(n.id) && n.part.vector.size) this.violation("guest that never forgets", n.name);
  }

  judgeRows(n) {
    for (const [dot] of this.values) {
      const { key } = this.writeOf.get(dot);
      const live = rowAt(n.part, key).live.has(dot);
      if (live && this.mustBeGone(dot)) this.violation("resurrected", `${this.name(dot)} at ${n.name}, k${key}`);
      if (!live && !this.mayBeGone(dot)) this.violation("lost write", `${this.name(dot)} at ${n.name}, k${key}`);
      if (live && rowAt(n.part, key).live.get(dot) !== this.values.get(dot))
        this.violation("dot with two values", this.name(dot));
    }
  }

  sameAs(n, first) {
    const keys = new Set([...n.part.rows.keys(), ...first.part.rows.keys()]);
    const differs = [...keys].some((key) => {
      const a = rowAt(n.part, key).live,
        b = rowAt(first.part, key).live;
      return a.size !== b.size || [...a.keys()].some((dot) => !b.has(dot));
    });
    const leaves = [...new Set([...n.part.digests.keys(), ...first.part.digests.keys()])];
    const equalSums = leaves.every((leaf) => (n.part.digests.get(leaf) ?? 0) === (first.part.digests.get(leaf) ?? 0));
    if (differs && equalSums) this.violation("divergence with equal digests", `${n.name} and ${first.name}`);
    if (!equalSums) this.violation("digest mismatch that never ends", `${n.name} and ${first.name}`);
  }
}
