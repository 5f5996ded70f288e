// Plausible wrong forms of what stands around the rules: the write path, replication, sessions, what a start reads. The
// simulator looks for them in whole clusters.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const BY_SIM = { sim: "drawn" } as const;
/** Seeds with disks that are damaged, rolled back or cut off. */
const BY_DISKS = { sim: ["crash", "damage", "rollback", "cut"] } as const;
/** Disks that keep a row in an old version. */
const BY_STALE_ROWS = { tests: "test/replica/stale-rows.test.ts", named: /./ } as const;

const byTest = (file: string, named: RegExp): Finder => ({ tests: `test/replica/${file}.test.ts`, named });

const pipeline = inFile("src/replica/write/pipeline.ts");
const jobLoop = inFile("src/replica/write/group-commit.ts");
const batch = inFile("src/replica/write/transaction.ts");
const rows = inFile("src/replica/write/row-cache.ts");
const partitions = inFile("src/replica/rows/partitions.ts");
const retention = inFile("src/replica/gc/log-retention.ts");
const adopting = inFile("src/replica/snapshot/install.ts");
const repair = inFile("src/replica/repair/merkle-repair.ts");
const answering = inFile("src/replica/repair/leaf-server.ts");
const waiting = inFile("src/replica/types/waiters.ts");
const peers = inFile("src/replica/peers/peers.ts");
const outgoing = inFile("src/replica/sync/outbound-peer.ts");
const session = inFile("gossip/antientropy/session.ts");

const ofTheWritePath: readonly Mutant[] = [
  jobLoop(
    "answers-before-commit",
    BY_SIM,
    ["        this.#deliverResults(answers);\n        return null;", "        return null;"],
    [
      "    this.#commitStartedMs = startedMs;\n",
      "    this.#commitStartedMs = startedMs;\n    this.#deliverResults(answers);\n",
    ],
  ),
  pipeline("shows-before-durable", { ...BY_SIM, seeds: [21] }, [
    "    this.rows.begin(batch.rows);\n",
    "    this.rows.begin(batch.rows);\n    for (const [id, state] of batch.states) this.partition(id).state = state;\n",
  ]),
  pipeline("sums-not-kept", BY_SIM, [
    "      sums.add(leaf, record.digestDelta, record.inventoryDelta, record.recordDelta);\n",
    "      if (record.recordDelta >= 0) sums.add(leaf, record.digestDelta, record.inventoryDelta, record.recordDelta);\n",
  ]),
  inFile("src/replica/peers/durability.ts")("quorum-of-the-later-owners-only", byTest("owners", /in flight/), [
    " && this.#isMet(level, responders(), atStart)",
    "",
  ]),
  rows("cache-not-renewed", BY_SIM, [
    "      else this.cache.putCommitted(id, working);",
    "      else if (working.beforeBytes === 0) this.cache.putCommitted(id, working);",
  ]),
  inFile("src/replica/write/run-actor.ts")("actor-used-again-after-a-restart", BY_SIM, [
    "makeActorId(this.#node, this.#start, this.#env.rng.u32())",
    "makeActorId(this.#node, 1, 1)",
  ]),
  batch("vectors-not-all-saved", BY_SIM, [
    "    for (const [partition, { vector }] of this.states) {",
    "    for (const [partition, { vector }] of [...this.states].slice(0, 1)) {",
  ]),
  batch("conflicts-not-indexed", BY_SIM, [
    "body, conflict: this.conflicts.isOpen(id) };",
    "body, conflict: this.conflicts.isOpen(id) && working.before.cells.size < 2 };",
  ]),
  inFile("src/replica/write/conflict-tracker.ts")("journal-with-gaps", BY_SIM, [
    "    if (body) this.#records.push(",
    "    if (body && before.cells.size < 2) this.#records.push(",
  ]),
  batch("records-counted-wrong", BY_SIM, [
    "Number(isPresent(working.row)) - Number(wasPresent),",
    "Number(isPresent(working.row) && !wasPresent),",
  ]),
];

const ofReplication: readonly Mutant[] = [
  inFile("src/replica/sync/delta-push.ts")("acknowledged-when-sent", BY_SIM, [
    "    link.request(ENTRIES.name, body, PUSH_TIMEOUT_MS).then(",
    "    this.#onResponse(records, { gaps: [] });\n    link.request(ENTRIES.name, body, PUSH_TIMEOUT_MS).then(",
  ]),
  session("differing-partitions-called-even", BY_SIM, [
    "      (isEven ? even : differing).push(partition);",
    "      (isEven || partition % 2 === 1 ? even : differing).push(partition);",
  ]),
  inFile("src/replica/sync/comparison.ts")("never-below-the-floor", BY_DISKS, [
    'return localVector.reaches(floor) ? "behind" : "below-floor";',
    'return floor.size >= 0 ? "behind" : "below-floor";',
  ]),
  peers("hands-over-nobody-elses", byTest("handing-over", /that it alone has/), [
    "up.every(({ node }) => this.#hasAll(node, upTo));",
    "up.every(({ node }) => this.unacknowledged(node) === 0);",
  ]),
  outgoing("acknowledged-is-had-for-ever", byTest("handing-over", /disk was emptied/), [
    "    this.#host.forgetAcknowledged(this.node);\n",
    "",
  ]),
  inFile("src/replica/sync/anti-entropy.ts")(
    "first-refusal-ends-the-round",
    byTest("refused-pulls", /continues with the other pulls/),
    ["          failures.push(error);\n", "          failures.push(error);\n          throw error;\n"],
  ),
  adopting("copy-without-its-vector", BY_DISKS, ["adoptVector(state, vector);", "delete state.ahead;"]),
  adopting("copy-keeps-what-it-lacks", { ...BY_DISKS, seeds: [12] }, [
    "  const rows = new Map([...localRows].map(",
    "  const rows = new Map([...localRows].slice(0, 0).map(",
  ]),
  inFile("src/replica/snapshot/fetch.ts")(
    "copy-of-what-its-peer-lost",
    byTest("copies", /lost a row of it without a trace/),
    ["if (staged.body.length > 0 && !equalBytes(staged.sum, sum)) await", "if (staged.body.length < 0) await"],
  ),
  repair("healed-without-new-sums", BY_DISKS, [
    "    for (const leaf of heals) resum(p, leaf, batch.rows.values());\n",
    "",
  ]),
  repair("heals-from-an-older-state", BY_DISKS, [
    "return damagedAt && mayHeal(stateOfLeaf(p.state, leaf), damagedAt.vector, remote.vector);",
    "return damagedAt !== undefined;",
  ]),
  answering("damaged-rows-told", BY_STALE_ROWS, ["    if (p.damaged.has(leaf) && !evenDamaged) continue;\n", ""]),
  repair("damaged-rows-believed", BY_STALE_ROWS, ["      if (!leaves.includes(place.leaf)) continue;\n", ""]),
  repair("damage-known-in-memory-only", BY_DISKS, ["    this.#options.pipeline.noteDamage(p.id, leaf, vector);\n", ""]),
  retention("cuts-what-nobody-acknowledged", { ...BY_DISKS, seeds: [21] }, [
    "atMs >= beforeMs || !mayCut(p.state, decodeEntry(body), acks);",
    "atMs >= beforeMs || (acks.length === 99 && !mayCut(p.state, decodeEntry(body), acks));",
  ]),
  retention("cuts-without-a-floor", BY_DISKS, ["floors: cuts.map(", "floors: cuts.slice(0, 0).map("]),
  partitions("sums-not-brought-up-to-date", BY_SIM, ["  await replaySums(store, partitions, layout);\n", ""]),
  partitions("damage-forgotten-at-a-start", { tests: "test/sim/scenarios/damage.test.ts", named: /after a restart/ }, [
    "    at(partition).damaged.set(leaf, { vector: VersionVector.decode(vector, actors), lack: null });",
    "    if (leaf < 0) at(partition).damaged.set(leaf, { vector: VersionVector.decode(vector, actors), lack: null });",
  ]),
];

const ofSessionsAndAnswers: readonly Mutant[] = [
  waiting("sessions-wait-for-nothing", { ...BY_SIM, seeds: [27] }, [
    "    if (missing.length === 0 || timeoutMs <= 0) return missing;",
    "    if (missing.length >= 0 || timeoutMs <= 0) return [];",
  ]),
  waiting(
    "waiters-woken-too-early",
    BY_SIM,
    ["?? []) if (waiter.isMet()) this.#end(waiter, true);", "?? []) this.#end(waiter, true);"],
    ["    return this.#missing(seen);", "    return [];"],
  ),
  inFile("src/db/consistency/session.ts")("sessions-forget-what-they-saw", BY_SIM, [
    "isFirst ? added : joinSeen([...kept, ...added]);",
    "isFirst ? added : joinSeen(kept.length > 99 ? kept : added);",
  ]),
  inFile("src/db/records/write-terms.ts")("context-of-a-write-ignored", BY_SIM, [
    'causalContext === undefined ? "blind" : local.tokens.contexts.open(options, causalContext);',
    'causalContext === undefined || local.tokens.contexts.open(options, causalContext) ? "blind" : { dots: [] };',
  ]),
  inFile("src/replica/read/reader.ts")(
    "damaged-rows-answer",
    { tests: "test/sim/scenarios/damage.test.ts", named: /shows no reader/ },
    ["    if (this.#isDamaged(partition, leaf)) return undefined;\n", ""],
  ),
];

export const ofTheNode: readonly Mutant[] = [...ofTheWritePath, ...ofReplication, ...ofSessionsAndAnswers];
