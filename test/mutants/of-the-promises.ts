// Broken promises of the manual, as small patches: what customers of simulated runs (test/sim/customers.ts) find.

import { inFile, type Mutant, type SimFinder } from "./mutant.ts";

/** Seeds as they are drawn; this one found it before. */
const drawn = (seed: number): SimFinder => ({ sim: "drawn", seeds: [seed] });

const copies = inFile("crdt/duplicates/duplicates.ts");
const sure = inFile("src/replica/expiry/expiry-horizon.ts");
const keeper = inFile("src/db/sql/materializer.ts");
const changedKeys = inFile("src/replica/read/changed-keys.ts");
const changes = inFile("src/db/changes/changes.ts");

const ofEnds: readonly Mutant[] = [
  inFile("src/replica/write/timestamps.ts")("promise-clock-ahead-removes", drawn(150), [
    "return aheadMs === null ? Number.NEGATIVE_INFINITY : now.wallMs - aheadMs;",
    "return aheadMs === null ? now.wallMs : now.wallMs;",
  ]),
  sure("promise-prolonged-is-removed", drawn(292), [
    "return nowMs - (env.clock.monotonicMs() - Math.max(shownMs, p?.stable?.completeMs ?? NEVER)) - 2 * maxDriftMs;",
    "return nowMs;",
  ]),
  keeper("promise-table-lacks-rows-after-a-wrong-clock", drawn(52), [
    "return tableRow(",
    "return (found.expiresMs ?? Number.POSITIVE_INFINITY) < this.#parts.env.clock.wallMs() ? null : tableRow(",
  ]),
  inFile("src/db/conflicts/undo.ts")(
    "promise-undo-forgets-ends",
    drawn(1373),
    ["?? Number.POSITIVE_INFINITY) > nowMs);", "?? Number.POSITIVE_INFINITY) > 0 * nowMs);"],
    ["untilMs === undefined ? null : { untilMs }", "null"],
  ),
];

const ofRequests: readonly Mutant[] = [
  copies(
    "promise-removed-copy-returns",
    drawn(16),
    ["[{ dots, isOver: true, stands: false }]", "[{ ...value, dots }]"],
    ["isOver: dots.length < taken.length,", "isOver: false,"],
  ),
  inFile("src/replica/idempotency/deduplication.ts")("promise-doubled-increment-counts", drawn(56), [
    "if (stretches.length > 1) noteCounts",
    "if (stretches.length > 99) noteCounts",
  ]),
  inFile("src/replica/snapshot/idempotent-leaves.ts")("promise-copy-without-receipts", drawn(80), [
    "if ((actors.get(actor) ?? 0) < last) actors.set(actor, last);",
    "if ((actors.get(actor) ?? 0) > last) actors.set(actor, last);",
  ]),
  inFile("src/replica/write/client-plan.ts")(
    "promise-rights-before-all-have-heard",
    { tests: "test/sim/scenarios/repeated-bounds.test.ts", named: /is sold once: a delivery/ },
    ["(dot) => isStable(place.partition, dot)", "(dot) => isStable(place.partition, dot) || true"],
  ),
  inFile("src/db/records/derived-write.ts")("promise-patch-ignores-its-name", drawn(1818), [
    "const idempotencyKey = local.idempotency.keyOf(",
    "const idempotencyKey = undefined && local.idempotency.keyOf(",
  ]),
];

/** A token covers what the reader had at another node, and nothing waits for that here. */
const movedReaders: Mutant = {
  name: "promise-reader-that-moves-keeps-old-values",
  finder: { tests: "test/sim/scenarios/feed-moves.test.ts", named: /move at random/ },
  patches: [
    {
      file: "src/replica/read/changed-keys.ts",
      find: "    this.#reported = now;\n",
      replace:
        "    for (const [i, vector] of this.#reported.entries()) now[i]?.join(vector);\n    this.#reported = now;\n",
    },
    { file: "src/db/changes/feed.ts", find: "await this.#awaitSeenValues();", replace: "void this.#awaitSeenValues;" },
  ],
};

const ofReaders: readonly Mutant[] = [
  movedReaders,
  changedKeys("promise-reader-misses-an-end", drawn(34), [
    "if (this.#wants(key)) changed.set(rowId(key), key);",
    "if (nowMs < 0 && this.#wants(key)) changed.set(rowId(key), key);",
  ]),
  inFile("src/db/changes/feed.ts")("promise-reader-misses-a-policy", drawn(160), [
    "this.#policies = from ? from.policies : this.#policiesNow;",
    "this.#policies = this.#policiesNow;",
  ]),
  // A page of a simulated run is one record.
  keeper(
    "promise-table-shows-half-a-batch",
    drawn(1787),
    ["const PAGE = { limit: 500,", "const PAGE = { limit: 1,"],
    ["if (batch.size < BATCH_SIZE_MAX) continue;", "if (batch.size === 0) continue;"],
    ["        this.isReady = false;\n        await", "        await"],
  ),
  changes("promise-returning-node-tells-old-records", drawn(28), [
    "await prepareWhileReadable(local,",
    "await ((_, prepare) => prepare())(local,",
  ]),
  inFile("src/api/http/documents/routes.ts")("promise-returning-node-shows-old-documents", drawn(1097), [
    "GET: read(respond(getDocument)),",
    "GET: respond(getDocument),",
  ]),
  inFile("src/replica/peers/durability.ts")(
    "promise-quorum-counts-emptied-disks",
    drawn(136),
    ["if (isCaughtUp) return vectors;", "if (isCaughtUp || vectors) return vectors;"],
    ["...(peers.countsIn(partitions) ? [this.#self] : []),", "this.#self,"],
  ),
];

/** No simulated run has these: the client library is outside, buckets have no keys of their own there, and nobody takes holds. */
const outside: readonly Mutant[] = [
  inFile("src/client/transport.ts")(
    "promise-busy-node-refuses",
    { tests: "test/client/client.test.ts", named: /is still busy with/ },
    ['const isInProgress = type === "in-progress";', "const isInProgress = type === null;"],
  ),
  inFile("src/db/records/write.ts")(
    "promise-destroyed-key-shows-a-value",
    { tests: "test/api/http/destroyed.test.ts", named: /whose key was destroyed/ },
    ["local.replica.owners.mustServe(write.bucket);", "local.replica.owners.mustServe();"],
  ),
  inFile("crdt/duplicates/duplicate-shares.ts")(
    "promise-kept-hold-is-given-back",
    { tests: "test/sim/scenarios/holds.test.ts", named: /the other side gave it back/ },
    ["addedBy(b) < addedBy(a) ? b : a", "a"],
  ),
  inFile("src/replica/escrow/hold.ts")(
    "promise-hold-comes-back-twice",
    { tests: "test/sim/scenarios/holds.test.ts", named: /what a hold took comes back once/ },
    [
      "const named = { idempotencyKey: idempotencyKeyOf(id, sha256), hasWaited: true };",
      "const named = { hasWaited: true };",
    ],
  ),
];

const ofRules: readonly Mutant[] = [
  inFile("src/db/ranges/scan.ts")("promise-listing-ignores-rules", drawn(3), [
    'scanning(local.replica, context.caller.keyRanges("read", bucket));',
    "scanning(local.replica, null);",
  ]),
  changes("promise-copy-keeps-withdrawn-records", drawn(15), [
    '{ start: "snapshot", beforeSnapshot: position.reached }',
    "{ start: position }",
  ]),
];

export const ofThePromises: readonly Mutant[] = [...ofEnds, ...ofRequests, ...ofReaders, ...ofRules, ...outside];
