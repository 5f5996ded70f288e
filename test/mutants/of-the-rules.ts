// Plausible wrong forms of the rules for one partition, and of the env where a rule lives there.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const rules = inFile("crdt/partition.ts");
const model = inFile("crdt/model-rules.test-kit.ts");
const host = inFile("test/crdt/partition-host.ts");
const env = inFile("test/crdt/partition-env.ts");
const faults = inFile("test/crdt/partition-faults.ts");
const BY_MAP: Finder = { laws: "map" };
const BY_PARTITION: Finder = { laws: "partition" };
const BY_ENV: Finder = { env: "all" };

/** The bugs that the executable model was checked with, by their names, in our code: in the rules, or where the rule lives in the env. */
export const ofTheModel: readonly Mutant[] = [
  rules("vector-after-repair", BY_MAP, [
    "  return lost.length;",
    "  p.vector.join(remote.vector);\n  return lost.length;",
  ]),
  rules("drop-at-repair", BY_MAP, [
    "  return lost.length;",
    "  adoptRow(p, row, remote, removedAbove);\n  return lost.length;",
  ]),
  env("body-without-senders-vector", BY_ENV, [
    "for (const [key, row] of rows) node.disk.repair(key, { row, vector });",
    "for (const [key, row] of rows) node.disk.repair(key, { row, vector: node.disk.state.vector.copy() });",
  ]),
  env("copy-with-a-later-vector", BY_ENV, [
    "node.disk.adopt(message.copy)",
    "node.disk.adopt({ ...message.copy, vector: from.disk.state.vector.copy() })",
  ]),
  rules("cut-unacknowledged", BY_ENV, ["return acknowledged && entry.removes", "return entry.removes"]),
  host("copy-without-leaf-check", { env: ["damage", "retention", "restore"], from: 12_367 }, [
    "if (!this.isSound() || this.adopting) return null;",
    "if (this.adopting) return null;",
  ]),
  host("cut-beside-damaged-rows", { env: ["traceless", "retention", "loss"] }, [
    "    if (!this.isSound()) return;\n",
    "",
  ]),
  rules(
    "stub-dropped-early",
    BY_MAP,
    ["if (p.vector.covers(dot)) row.stubs.delete(key);", "{ dot; row.stubs.delete(key); }"],
    ["return row.stubs.has(key) || p.awaited.has(key);", "return row.stubs.has(key);"],
  ),
  rules("fold-of-unknown-dots", BY_MAP, [
    "    if (row.cells.size > 0) row.cells.delete(dotKey(dot));\n",
    "    if (row.cells.size > 0) row.cells.delete(dotKey(dot));\n    p.vector.join(new VersionVector([[dot.actor, dot.seq]]));\n",
  ]),
  {
    name: "removal-without-own-dot",
    finder: BY_MAP,
    patches: [
      {
        file: "crdt/entry.ts",
        find: "entry.first + Math.max(0, entry.adds.length - 1)",
        replace: "entry.first + entry.adds.length - 1",
      },
      {
        file: "crdt/partition.ts",
        find: 'if (includes(p.vector, entry)) return "known";',
        replace: 'if (entry.adds.length > 0 && includes(p.vector, entry)) return "known";',
      },
      {
        file: "crdt/partition.ts",
        find: "  p.vector.rise(entry.actor, last);",
        replace: "  if (last > p.vector.seq(entry.actor)) p.vector.rise(entry.actor, last);",
      },
    ],
  },
  rules("gap-does-not-wait", BY_MAP, [
    "return !entry.group && entry.first === vector.seq(entry.actor) + 1 && hasBase(vector, entry);",
    "return entry.first > vector.seq(entry.actor) && hasBase(vector, entry);",
  ]),
  rules("lost-without-floor", BY_MAP, [
    "const reachesFloor = remote.vector.reaches(p.floor);",
    "const reachesFloor = true;",
  ]),
  rules("lost-without-log", BY_MAP, ["return reachesFloor && !removedAbove(cell.dot);", "return reachesFloor;"]),
  rules("never-takes-back", BY_MAP, ["return reachesFloor && !removedAbove(cell.dot);", "return false;"]),
  rules("copy-taken-unjudged", BY_MAP, [
    "  const take = judgeRow(p, row, remote, removedAbove);\n",
    "  const take = removedAbove ? [...remote.row.cells.values()] : [];\n",
  ]),
  rules("copy-without-stubs", BY_MAP, ["  for (const [key, dot] of remote.row.stubs) row.stubs.set(key, dot);\n", ""]),
  rules("copy-drops-nothing", BY_MAP, [
    "(remote.vector.covers(cell.dot) && !remote.row.cells.has(key))",
    "(cell === null)",
  ]),
  rules("floor-stays-after-copy", BY_MAP, ["  p.floor.join(vector.beyond(p.vector));\n", ""]),
  rules("floor-lowered-to-V", BY_MAP, [
    "  for (const [key, dot] of p.awaited) if",
    "  Object.assign(p, { floor: vector.copy() });\n  for (const [key, dot] of p.awaited) if",
  ]),
  rules("vector-lowered-to-V", BY_MAP, [
    "  for (const [key, dot] of p.awaited) if",
    "  Object.assign(p, { vector: vector.copy() });\n  for (const [key, dot] of p.awaited) if",
  ]),
  rules("heal-from-one-behind", BY_ENV, [
    "return vector.reaches(damagedAt) && vector.reaches(p.floor) && p.vector.reaches(vector);",
    "return vector.reaches(p.floor) && p.vector.reaches(vector);",
  ]),
  rules("heal-from-one-ahead", BY_PARTITION, [" && p.vector.reaches(vector);", ";"]),
  host("damage-remembered-once", { env: ["damage", "reads"], from: 5_655 }, [
    "    this.damaged.set(leaf, this.at(leaf).vector.copy());",
    "    if (!this.damaged.has(leaf)) this.damaged.set(leaf, this.at(leaf).vector.copy());",
  ]),
  inFile("crdt/digest.ts")("sum-without-stubs", { laws: "kernel" }, [
    "if (row.stubs.size === 0) return live;",
    "if (row) return live;",
  ]),
  faults("restart-keeps-actor", BY_ENV, [
    "  node.actor = env.newActor(node.name);\n  node.disk = node.disk.clone();",
    "  node.disk = node.disk.clone();",
  ]),
  model("guest-forgets-after-one-ack", BY_ENV, ["return ownersAcks.every(", "return ownersAcks.some("]),
  faults("removed-owner-drops-at-once", BY_ENV, [" || !node.disk.mayDrop(env.ownersSeenBy(node))", ""]),
  env("guest-serves-no-copy", BY_ENV, ["if (copy) this.send", "if (copy && this.isOwner(node)) this.send"]),
  faults("drop-keeps-actor", BY_ENV, [
    "  node.disk = new PartitionHost();\n  node.actor = env.newActor(node.name);",
    "  node.disk = new PartitionHost();",
  ]),
  inFile("test/crdt/partition-steps.ts")("token-ignored", { env: ["reads"] }, [
    " || !vector.reaches(client.token)",
    "",
  ]),
  env("token-ignored-by-quorum", { env: ["reads", "members", "restore"] }, [
    "if (known.reaches(read.client.token)) this",
    "this",
  ]),
  model("join-without-vectors", BY_MAP, [
    "(vector.covers(cell.dot) && !holders.some((holder) => holder.vector.reaches(vector)))",
    "(vector === null && holders.length === 0)",
  ]),
  host("close-without-buffers", { env: ["force", "loss"], from: 796 }, [
    "all.flatMap(({ waiting }) => waiting)",
    "all.flatMap(() => [])",
  ]),
  faults("close-asks-owners-only", { env: ["guests", "force", "members"], nodes: 4, from: 2_877 }, [
    "const members = env.nodes.filter((n) => !n.gone);",
    "const members = env.nodes.filter((n) => !n.gone && env.owners.includes(n.id));",
  ]),
  rules("senders-stubs-remove", BY_MAP, [
    "  return lost.length;",
    "  for (const [key, dot] of remote.row.stubs) if (row.cells.delete(key)) row.stubs.set(key, dot);\n  return lost.length;",
  ]),
  env("ready-after-one", { env: ["reads", "members"], from: 2_845 }, [
    "if (others.filter((id) => node.levelledWith.has(id)).length > others.length / 2) node.ready",
    "if (others.length >= 0) node.ready",
  ]),
  env("quorum-in-new-only", { env: ["reads", "members"], from: 31_127 }, [
    "[old, next].every(",
    "[next, old].slice(0, 1).every(",
  ]),
  faults("owner-again-is-ready", { env: ["reads", "members"], nodes: 4, from: 6_317 }, [
    "    if (env.isOwner(node) && !before.includes(node.id)) notReady(node);\n",
    "",
  ]),
  env("answer-to-another-read", { env: ["reads", "members"] }, [
    "r.id === id && !r.answers",
    "id > 0 && r.key === key && !r.answers",
  ]),
];

/** The model's mutants that this code can't express, and why. */
export const NOT_EXPRESSIBLE: Readonly<Record<string, string>> = {
  "stub-only-if-unknown": "a live dot is always covered by the vector, so a removed dot above it is never known here",
  "drop-with-strays": "no dot lives above a vector, so there are no strays to look for",
  "close-without-strays": "the same",
  "token-only-vector":
    "tokens hold no dots: a vector covers every dot that was shown (token-ignored is token-only-dots)",
};

/** One line of applying, judging or adopting left out, or the like. */
export const ofTheRules: readonly Mutant[] = [
  rules("apply-raises-no-vector", BY_MAP, ["  p.vector.rise(entry.actor, last);\n", ""]),
  rules("apply-removes-nothing", BY_MAP, ["    if (row.cells.size > 0) row.cells.delete(dotKey(dot));\n", ""]),
  rules("apply-leaves-no-stub", BY_MAP, ["      row.stubs.set(dotKey(dot), dot);\n      p.awaited", "      p.awaited"]),
  rules("apply-awaits-nothing", BY_MAP, ["      p.awaited.set(dotKey(dot), dot);\n", ""]),
  rules("apply-stubs-covered-dots", BY_MAP, [
    "    if (!known.vector.covers(dot)) {",
    "    if (known.vector.covers(dot)) {",
  ]),
  rules("apply-adds-nothing", BY_MAP, ["    if (!isAwaited(p, row, key)) takeCell(row, key, cell);\n", ""]),
  rules("apply-adds-awaited", BY_MAP, ["if (!isAwaited(p, row, key)) takeCell", "takeCell"]),
  rules("apply-awaits-for-ever", BY_MAP, [
    "  if (p.awaited.size > 0)\n    for (let seq = entry.first; seq <= last; seq++) p.awaited.delete(dotKey({ actor: entry.actor, seq }));\n",
    "",
  ]),
  rules("apply-awaits-last-for-ever", BY_MAP, ["seq <= last; seq++) p.awaited", "seq < last; seq++) p.awaited"]),
  rules("apply-folds-nothing", BY_MAP, [
    "  foldStubs(known, row);\n}\n\nfunction isAwaited",
    "}\n\nfunction isAwaited",
  ]),
  rules(
    "apply-twice",
    BY_PARTITION,
    ['  assert(p.vector.seq(entry.actor) < entry.first, "an entry is applied once");\n', ""],
    [
      "  p.vector.rise(entry.actor, last);\n",
      "  if (last > p.vector.seq(entry.actor)) p.vector.rise(entry.actor, last);\n",
    ],
  ),
  rules("apply-to-first-only", BY_MAP, [
    "  p.vector.rise(entry.actor, last);\n",
    "  p.vector.rise(entry.actor, entry.first);\n",
  ]),
  rules("a-lost-stub-is-lost", BY_MAP, [
    "return row.stubs.has(key) || p.awaited.has(key);",
    "return row.stubs.has(key);",
  ]),
  rules("stubs-of-copies-forgotten", BY_MAP, [
    "return row.stubs.has(key) || p.awaited.has(key);",
    "return p.awaited.has(key);",
  ]),
  rules("fold-nothing", BY_MAP, [
    "if (p.vector.covers(dot)) row.stubs.delete(key);",
    "if (!dot) row.stubs.delete(key);",
  ]),
  rules("judge-takes-what-is-here", BY_MAP, ["    if (local.cells.has(key)) return false;\n", ""]),
  rules("judge-ignores-my-vector", BY_MAP, [
    "    if (p.vector.covers(cell.dot)) return reachesFloor && !removedAbove(cell.dot);\n",
    "    if (!reachesFloor && removedAbove(cell.dot)) return false;\n",
  ]),
  rules("judge-ignores-what-is-awaited", BY_MAP, ["    return !isAwaited(p, local, key);", "    return true;"]),
  rules("judge-takes-nothing-new", BY_MAP, ["    return !isAwaited(p, local, key);", "    return false;"]),
  rules("repair-brings-new-dots", BY_MAP, [".filter((cell) => p.vector.covers(cell.dot));", ";"]),
  rules("repair-puts-nothing", BY_MAP, ["  for (const cell of lost) row.cells.set(dotKey(cell.dot), cell);\n", ""]),
  rules("adopt-ignores-their-stubs", BY_MAP, ["if (remote.row.stubs.has(key) || (remote.vector", "if ((remote.vector"]),
  rules("adopt-drops-nothing", BY_MAP, [
    "      row.cells.delete(key);\n  for (const cell of take)",
    "      row.cells.has(key);\n  for (const cell of take)",
  ]),
  rules("adopt-takes-nothing", BY_MAP, [
    "  for (const cell of take) row.cells.set(dotKey(cell.dot), cell);\n",
    "  take;\n",
  ]),
  rules("adopt-drops-what-they-have", BY_MAP, [" && !remote.row.cells.has(key))", ")"]),
  rules("adopt-raises-no-vector", BY_MAP, ["  p.vector.join(vector);\n", ""]),
  rules("adopt-awaits-for-ever", BY_MAP, [
    "  for (const [key, dot] of p.awaited) if (p.vector.covers(dot)) p.awaited.delete(key);\n",
    "",
  ]),
  rules("adopted-leaf-takes-entries-again", { env: ["loss", "cuts", "retention", "restart", "reads"] }, [
    "if (!ahead || !includes(ahead, entry)) applyToRow",
    "if (!ahead || entry) applyToRow",
  ]),
  rules("unsent-leaf-taken-as-it-is-now", BY_PARTITION, ["=> requestedAt.covers(dot))", "=> dot && requestedAt)"]),
  rules("copy-always-wanted", BY_PARTITION, [
    "return !p.vector.reaches(floorOfSnapshot);",
    "return p !== null || floorOfSnapshot;",
  ]),
  rules("copy-never-wanted", BY_PARTITION, [
    "return !p.vector.reaches(floorOfSnapshot);",
    "return p === null || !floorOfSnapshot;",
  ]),
  rules("copy-heals-from-one-behind", BY_PARTITION, [
    "  return vector.reaches(damagedAt) && vector.reaches(p.floor);\n",
    "  return vector.reaches(p.floor) || !damagedAt;\n",
  ]),
  rules("copy-heals-below-floor", BY_PARTITION, [
    "  return vector.reaches(damagedAt) && vector.reaches(p.floor);\n",
    "  return vector.reaches(damagedAt) || !p;\n",
  ]),
  rules("heal-below-floor", BY_PARTITION, [
    "vector.reaches(damagedAt) && vector.reaches(p.floor) && p",
    "vector.reaches(damagedAt) && p",
  ]),
  rules("cut-what-a-stub-needs", BY_PARTITION, [
    "  return acknowledged && entry.removes.every((dot) => p.vector.covers(dot));",
    "  return acknowledged || !p;",
  ]),
  rules("cut-needs-all-acks", BY_PARTITION, ["othersAcks.some((ack) =>", "othersAcks.every((ack) =>"]),
  rules("admit-without-vector", BY_MAP, ['  if (includes(p.vector, entry)) return "known";\n', ""]),
  rules("early-held-twice", BY_PARTITION, [
    "  if (p.early.some((held) => held.first === entry.first && held.actor === entry.actor)) return true;\n",
    "",
  ]),
  rules("early-without-bound", BY_PARTITION, [
    "  while (placesTaken(p) + placesOf(entry) > MAX_EARLY) if (!entry.group || !evictLater(p, entry)) return false;\n",
    "",
  ]),
  rules("early-bound-off-by-one", BY_PARTITION, ["placesOf(entry) > MAX_EARLY", "placesOf(entry) > MAX_EARLY + 1"]),
  rules("early-never-ready", BY_PARTITION, ["isNext(p, entry));\n  if (next)", "entry.first < 1);\n  if (next)"]),
  rules("early-stays-when-known", BY_PARTITION, ["  dropBuffered(p, (entry) => includes(p.vector, entry));\n", ""]),
  rules("early-stays-after-a-copy", BY_PARTITION, ["  dropBuffered(p, (held) => includes(p.vector, held));\n", ""]),
  rules("early-holds-what-removes-much", BY_PARTITION, [
    "  if (!entry.group && placesOf(entry) > 1) return false;\n",
    "",
  ]),
  model("join-forgets-stubs", BY_MAP, ["(row.stubs.has(key) || (vector.covers", "(vector === null || (vector.covers"]),
  model("join-believes-any-absence", { env: ["reads", "traceless"] }, [
    " && !holders.some((holder) => holder.vector.reaches(vector))",
    " && holders.length >= 0",
  ]),
];
