// Plausible wrong forms of what stands around the Raft core: its disk, its messages, its promises.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const loop = inFile("src/cluster/raft-driver/ready-loop.ts");
const host = inFile("src/cluster/raft-driver/host.ts");
const run = inFile("src/cluster/raft-driver/raft-node.ts");
const core = inFile("src/core/raft/raft.ts");
const pool = inFile("src/runtime/transport/pool.ts");
const asks = inFile("src/cluster/raft-driver/rpc.ts");
const proposals = inFile("src/cluster/raft-driver/proposals.ts");
const reads = inFile("src/cluster/raft-driver/linearizable-reads.ts");
const ticker = inFile("src/cluster/raft-driver/ticker.ts");
const links = inFile("src/cluster/raft-driver/links.ts");
const wire = inFile("src/cluster/raft-driver/wire.ts");
const records = inFile("src/storage/raft-records.ts");
const sqlite = inFile("src/storage/sqlite/raft-store.ts");
const save = inFile("src/storage/sqlite/raft-store.ts");

const sender = inFile("src/cluster/raft-driver/sender.ts");

const BY_GROUP: Finder = { tests: "test/cluster/raft-driver/driver.test.ts", named: /./ };
const BY_MEMBER: Finder = { tests: "test/cluster/raft-driver/driver-member.test.ts", named: /./ };
const BY_SEAT: Finder = { tests: "test/cluster/raft-driver/driver-seat.test.ts", named: /./ };
const BY_LOST: Finder = { tests: "test/cluster/raft-driver/lost-log.test.ts", named: /./ };
const BY_LINKS: Finder = { tests: "test/cluster/raft-driver/links.test.ts", named: /./ };
const BY_WIRE: Finder = { tests: "test/cluster/raft-driver/wire.test.ts", named: /./ };
const BY_JOINS: Finder = { tests: "test/cluster/raft-driver/coalesce.test.ts", named: /./ };
const BY_WORD: Finder = { tests: "test/cluster/raft-driver/sender.test.ts", named: /./ };
const BY_STORE: Finder = { tests: "test/storage/raft-store.test.ts", named: /./ };

export const ofTheDriver: readonly Mutant[] = [
  loop("driver-promises-before-the-write", BY_GROUP, [
    "    const saving = this.#save(ready);\n",
    "    this.sender.send(ready.afterDurable.filter((message) => message.to !== raft.id));\n    const saving = this.#save(ready);\n",
  ]),
  loop("driver-forgets-its-vote", BY_GROUP, [
    "    if (!isTermOrVoteChanged && snapshot === null && entries.length === 0 && !isGroupChange) {",
    "    if ((!isTermOrVoteChanged || entries.length === 0) && snapshot === null && entries.length === 0 && !isGroupChange) {",
  ]),
  loop("driver-forgets-who-votes", { tests: "test/cluster/raft-driver/driver.test.ts", named: /that came to vote/ }, [
    "newest !== null && changesGroup(ready)",
    "newest !== null && newest.term < 0",
  ]),
  loop(
    "driver-forgets-what-is-committed",
    { tests: "test/cluster/raft-driver/driver.test.ts", named: /has moved alone/ },
    [
      "    const newest = hardState ?? this.#unsaved;\n",
      "    const newest = hardState ?? (snapshot ? this.#unsaved : null);\n",
    ],
  ),
  loop("driver-goes-on-after-a-failed-write", BY_MEMBER, ["      onFailure(error);", "      void [error, onFailure];"]),
  loop("driver-tells-no-leader", BY_GROUP, ["      onLeader(leader, term);".trim(), "void onLeader;"]),
  loop("driver-never-compacts", BY_GROUP, [
    "applied + 1 - first >= settings.compactEntries || ",
    "applied + 1 - first >= 1e9 || ",
  ]),
  loop("driver-writes-any-state", BY_MEMBER, [
    "data.length > settings.snapshotBytesMax ? data.length : null",
    "data.length > 1e9 ? data.length : null",
  ]),
  loop("driver-writes-each-alone", BY_GROUP, ["    await nextTurn(env.timers);\n", "    void env;\n"]),
  sender("driver-joins-over-a-gap", BY_JOINS, ["after.prevIndex !== last.index || ", ""]),
  sender("driver-joins-refusals", BY_JOINS, ["before.accepted && after.accepted && ", ""]),
  sender("driver-lets-who-waits-wait", BY_WORD, [
    "if (awaited === undefined) return true;",
    "if (awaited !== 0) return true;",
  ]),
  sender("driver-forgets-the-word", BY_WORD, ["this.#timer = null;\n", "this.#timer ??= null;\n"]),
  run("driver-starts-without-its-snapshot", BY_GROUP, [
    "if (snapshot) machine.restore(snapshot.data, snapshot.index);",
    "if (snapshot && life < 2) machine.restore(snapshot.data, snapshot.index);",
  ]),
  host("driver-runs-anothers-log", BY_MEMBER, ["identity.node !== node || ", ""]),
  run("driver-hears-anybody", BY_MEMBER, ["if (!isMember && !allow(from))", "if (!isMember && from === '')"]),
  run("driver-hears-forgeries", BY_MEMBER, ["if (message.from !== from)", "if (message.from === '')"]),
  run("driver-forwards-anything", BY_MEMBER, ['if (message.type === "propose")\n', "if (message.term === -1)\n"]),
  host("driver-founds-twice", BY_MEMBER, [
    'if (this.#state === "running" || this.#state === "aside")',
    'if (this.#state === "aside")',
  ]),
  run("driver-keeps-them-waiting-at-its-end", BY_GROUP, ["    this.proposals.end();\n", ""]),
  proposals("driver-takes-anothers-entry", BY_GROUP, ["if (id?.node !== this.#node || id.log", "if (!id || id.log"]),
  proposals("driver-waits-for-ever", BY_GROUP, [
    "    this.#stats.counts.proposalsUnknown += 1;\n",
    "    if (this.#max > 0) return;\n    this.#stats.counts.proposalsUnknown += 1;\n",
  ]),
  proposals("driver-takes-any-number", BY_GROUP, ["this.#waiting.size >= this.#max", "this.#waiting.size >= 1e9"]),
  reads("driver-reads-before-applying", BY_MEMBER, [
    "if (index === null || index > applied) continue;",
    "if (index === null) continue;",
  ]),
  reads("driver-reads-of-another-life", BY_MEMBER, [
    "this.#nextId = (runNumber % RUNS_MAX) * IDS_PER_RUN + 1;",
    "this.#nextId = runNumber * 0 + 1;",
  ]),
  reads("driver-never-asks-again", BY_GROUP, ["      waiting.age = 0;\n", "      if (waiting.age >= 0) continue;\n"]),
  ticker("driver-catches-up-ticks", BY_MEMBER, [
    "    this.#tick();\n",
    "    for (let i = 0; i < (this.#stats.counts.stalls % 2 === 1 ? 30 : 1); i++) this.#tick();\n",
  ]),
  links("driver-snapshot-without-end", BY_LINKS, [
    "this.#isStopped || this.#options.snapshotEnded(this.#node, arrived)",
    "this.#isStopped || !arrived || this.#options.snapshotEnded(this.#node, arrived)",
  ]),
  links("driver-never-redials", BY_LINKS, [
    "        this.#isDialing = false;\n        this.#down(",
    "        this.#down(",
  ]),
  links("driver-holds-any-number", BY_LINKS, ["this.#waiting.length > WAITING_MAX || ", ""]),
  links("driver-sends-to-the-stalled", BY_LINKS, ["link.queuedBytes > QUEUED_BYTES_MAX", "link.queuedBytes > 1e12"]),
  links("driver-redials-at-once", BY_LINKS, [
    "    this.#retryMs = Math.min(MAX_RETRY_MS, this.#retryMs * 1.6);\n",
    "    this.#retryMs = 1;\n",
  ]),
  wire("driver-terms-go-back", BY_WIRE, ["if (term < previousTerm || term > head.term", "if (term > head.term"]),
  records("driver-log-may-end-early", BY_STORE, ["if (endIndex !== lastIndex)", "if (endIndex > lastIndex)"]),
  records("driver-checksum-without-place", BY_STORE, [
    "  const body = verifiedBody(checksummed, [name, position]);",
    "  const body = verifiedBody(checksummed, [name, position]) ?? checksummed.subarray(CHECKSUM_BYTES);",
  ]),
  records("driver-compact-forgets-commit", BY_STORE, [
    "const committed = Math.max(state.hardState.committed, index);",
    "const committed = Math.max(state.hardState.committed, index * 0);",
  ]),
  save("driver-keeps-the-contradicted", BY_STORE, [
    "DELETE FROM entries WHERE id >= iif(",
    "DELETE FROM entries WHERE id = iif(",
  ]),
  sqlite("driver-misses-no-write", BY_STORE, [
    "if (generation !== null && generation > loaded.generation)",
    "if (generation === -1)",
  ]),
  core("driver-lost-log-taken-for-impossible", BY_SEAT, [
    "    if (committed > lastIndex)\n",
    "    if (committed < 0)\n",
  ]),
  core("driver-lost-log-noticed-in-its-term-only", BY_LOST, [
    "message.term >= core.term) this.#checkEnd",
    "message.term === core.term) this.#checkEnd",
  ]),
  run("driver-lost-log-stops-the-node", BY_SEAT, [
    "if (error instanceof LostLogError) this",
    "if (error === null) this",
  ]),
  host("driver-lost-log-not-given-up", BY_SEAT, [
    "          await store.giveUp(message);\n",
    "          void store;\n",
  ]),
  host("driver-gives-up-only-with-room", BY_SEAT, [
    "for (let isDone = false; !isDone && !this.#hasEnded;) {",
    "for (let isDone = false, tries = 0; !isDone && !this.#hasEnded && tries < 1; tries++) {",
  ]),
  host("driver-gives-up-in-the-midst-of-a-write", BY_SEAT, ["      await this.#run?.loop.idle();\n", ""]),
  host("driver-takes-part-unasked", BY_SEAT, ["    if (verdict === true) {\n", "    if (verdict !== '') {\n"]),
  host("driver-aside-in-name-only", BY_SEAT, ["    if (wasRunning) this.#run?.end();\n", ""]),
  host("driver-aside-still-answers", BY_SEAT, [
    '    if (this.#state !== "running") throw this.#notRunning();\n    return present',
    '    if (this.#state !== "running" && !this.#run) throw this.#notRunning();\n    return present',
  ]),
  host("driver-same-life-after-aside", BY_SEAT, [
    "    await this.#changeLog(() => this.#load());\n",
    "    await this.#withStore(async () => {});\n    this.#setState('running', null);\n",
  ]),
  host("driver-runs-what-is-being-replaced", BY_SEAT, ["        this.#loaded = null;\n        try {", "        try {"]),
  host("driver-replaces-what-runs", BY_SEAT, [
    '      if (this.#state === "running")\n        throw new RaftRefusal("raft-running"',
    '      if (this.#state === "waiting")\n        throw new RaftRefusal("raft-running"',
  ]),
  records("driver-giving-up-is-forgotten", BY_STORE, [
    "if (state.givenUp !== null) throw",
    "if (state.givenUp === '') throw",
  ]),
  records("driver-log-without-instance", BY_STORE, [
    "  if (!INSTANCE.test(identity.instance))\n",
    "  if (VERSION < 0)\n",
  ]),
  sqlite("driver-new-log-counts-from-one", BY_STORE, [
    "Math.max(this.#counter.generation ?? 0, this.#state?.generation ?? 0)",
    "this.#state ? 0 : 0",
  ]),
  sqlite("driver-new-log-reads-the-old-wal", BY_STORE, ["    await removePath(wal);\n", ""]),
  sqlite("driver-old-log-goes-first", BY_STORE, [
    "      await writeDraft(draft, state, saved);\n",
    "      await rm(this.#file, { force: true });\n      await writeDraft(draft, state, saved);\n",
  ]),
  sqlite("driver-old-log-put-back", BY_STORE, [
    "      this.#counter.write(state.generation);\n    } catch (error) {\n      throw this.#fail(error);\n    }\n    this.#state = null;",
    "    } catch (error) {\n      throw this.#fail(error);\n    }\n    this.#state = null;",
  ]),
  sqlite("driver-giving-up-not-written", BY_STORE, [
    "    await this.#runExclusive(() => this.#writeSave(state, NO_CHANGE));\n    this.#state = null;",
    "    await this.#runExclusive(async () => void state);\n    this.#state = null;",
  ]),
  links("driver-any-incarnation", BY_LINKS, ["  if (epoch !== ownEpoch)\n", "  if (epoch < 0)\n"]),
  links("driver-opens-links-of-no-incarnation", BY_LINKS, ['traffic: "control", epoch }', 'traffic: "control" }']),
  links("driver-reopens-nothing", BY_LINKS, ["    link?.close(REOPENED);\n", "    this.#link = link;\n"]),
  links("driver-keeps-what-was-being-opened", BY_LINKS, [
    "    if (epoch !== this.#options.epoch()) {\n",
    "    if (epoch < 0) {\n",
  ]),
  asks("driver-asks-without-bound", BY_LINKS, ["inFlight >= IN_FLIGHT_MAX", "inFlight >= 1e9"]),
  asks("driver-asks-for-ever", BY_LINKS, ["Math.max(1, untilMs - clock.monotonicMs())", "Math.max(9e9, untilMs)"]),
  asks("driver-asks-wait-for-links-for-ever", BY_LINKS, [
    "withTimeout(timers, timeoutMs,",
    "withTimeout(timers, 9e8 + timeoutMs,",
  ]),
  pool("driver-question-links-stay", BY_LINKS, ['entry.link.close("it is not needed any more")', "void entry"]),
  pool("driver-asks-on-a-dead-link", BY_LINKS, ["      this.#open.delete(node);\n", ""]),
  save("driver-half-a-save", BY_STORE, [
    "  await connection.run(\n",
    '  await connection.run("INSERT OR REPLACE INTO state VALUES (0, ?1)", encodeStateRecord(state));\n  await connection.run(\n',
  ]),
];
