// Where a node outside a home answers otherwise than the tests of test/api/http expect.

/** These files are about members, health and figures of the node. A home changes those, and test/cluster/placement has the tests for that. */
export const WITHOUT_HOME: readonly string[] = [
  "all-metrics",
  "cluster",
  "control",
  "every-route",
  "leaving",
  "metrics",
];

export interface Exception {
  readonly reason: string;
  /** By file: a part of each test's name. */
  readonly tests: Readonly<Record<string, readonly string[]>>;
  /** True if the tests pass in a home of one shard. */
  readonly needsSeveral?: true;
  /** True if the tests would wait for ever, so they are skipped. */
  readonly neverEnds?: true;
}

export const EXCEPTIONS: readonly Exception[] = [
  {
    reason: "an atomic batch with keys in several shards gets 400 `apart`",
    needsSeveral: true,
    tests: {
      atomic: [
        "is refused whole",
        "is written whole",
        "has as many writes",
        "counts once under an Idempotency-Key",
        "is refused under its Idempotency-Key",
      ],
    },
  },
  {
    reason: "the reader waits for an atomic batch that gets 400 `apart`",
    needsSeveral: true,
    neverEnds: true,
    tests: { atomic: ["a reader of changes gets what was written together"] },
  },
  {
    reason: "the id of a conflict begins with the name of its shard",
    tests: { batch: ["items carry contexts"], operations: ["a write with a context replaces what its reader saw"] },
  },
  {
    reason: "the list of buckets names the home",
    tests: { buckets: ["a change leaves the other settings alone"] },
  },
  {
    reason: "a hold and its counter may be in different shards, and the home needs the node that the test drains",
    tests: { openapi: ["what routes answer is as their types say"] },
  },
  {
    reason: "each shard has its own pages, its own room for values in an answer, and its own waiting readers",
    needsSeveral: true,
    tests: {
      batch: ["an answer holds some MiB of values"],
      export: ["pages are read as the client takes them"],
      session: ["requests at once lose nothing"],
    },
  },
  {
    reason: "where a shard ends its page early, the merged listing asks again, until the page is full",
    tests: { ttl: ["where very many are over at once"], documents: ["a listing with many documents"] },
  },
  {
    reason: "a holder deletes its first page while its answer travels, so the test begins to count too late",
    tests: { deleting: ["it can be cancelled"] },
  },
  {
    reason: "the node that sends a body on reads ahead: a channel's window, or a batch of lines for each shard",
    tests: { "bad-input": ["an endless value is dropped"], import: ["memory stays flat"] },
  },
  {
    reason:
      "a body of up to 1 MiB is read before it is sent on, and this one is shorter than announced, which HTTP forbids",
    tests: { "bad-input": ["a value announced over the limit"] },
  },
  {
    reason:
      "a body of up to 1 MiB is read before it is sent on, and this one is longer than announced, which HTTP forbids",
    neverEnds: true,
    tests: { "bad-input": ["a value that announces too much"] },
  },
  {
    reason:
      "another holder answers for one that lags or lacks a record, and this kit has only one (see test/cluster/placement)",
    tests: {
      access: ["what goes over all buckets"],
      "catching-up": ["reads are answered by a node that is ready", "where none can be reached"],
      "feed-token": ["a node with old data refuses readers"],
      settling: ["a node that has no record of it asks another one"],
    },
  },
];
