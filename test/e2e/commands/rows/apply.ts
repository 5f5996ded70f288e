import { expect, vi } from "vitest";
import { CliError, EXIT } from "../../../../src/cli/framework/exit.ts";
import { NodeClient } from "../../../../src/cli/framework/http-client.ts";
import { Owner } from "../../../api/hkp/owner.ts";
import { fileWith, Operator, type Run } from "../../../cli/apply/kit.ts";
import { HARMLESS, type PartialRun, type Removal, type Row, type Rows } from "../row.ts";

// The commands apply, config, reload, schema, doc, pgp, services and lock.

const NAMED: Row = { removes: "what it names", does: "all or nothing" };

/** The data is intact while the cluster doesn't have the second configuration. */
async function applying(operator: Operator, before: string, after: string, ...options: string[]): Promise<Removal> {
  expect(await operator.apply(before)).toMatchObject({ code: 0 });
  const exported = await operator.must("config export");
  return {
    run: (...more) => operator.apply(after, ...options, ...more),
    isIntact: async () => (await operator.must("config export")) === exported,
  };
}

async function withConflict(): Promise<Operator> {
  const operator = await Operator.start();
  const { cluster } = operator;
  cluster.cutRegion("eu");
  for (const node of ["eu1", "us1"]) {
    const headers = { authorization: `Bearer ${operator.token}`, "content-type": "text/plain" };
    await cluster.kernel.run(() => cluster.request(node, { method: "PUT", path: "/v1/kv/b/a/k", headers, body: node }));
  }
  cluster.heal();
  await cluster.kernel.runFor(10_000);
  return operator;
}

/** Its cluster gets no request, so scenarios can share it. */
let withoutRequests: Operator | undefined;

/** Runs a command whose requests get these responses, in this order. Further requests find no node. */
async function runWith(responses: readonly object[], ...words: string[]): Promise<Run> {
  withoutRequests ??= await Operator.start();
  const left = [...responses];
  const request = vi.spyOn(NodeClient.prototype, "request").mockImplementation(async () => {
    if (left.length === 0) throw new CliError(EXIT.unreachable, "cannot reach the node");
    return Response.json(left.shift());
  });
  return withoutRequests.run(...words, "--json").finally(() => request.mockRestore());
}

function scanning(words: () => string[]): Record<string, PartialRun> {
  const invalid = { bucket: "b", key: "k", schema: "b", detail: "" };
  return {
    "a shard is unreachable": () => runWith([{ items: [], checked: 1, missing: ["eu/0"] }], ...words()),
    "a home is served only in other regions": () => runWith([{ items: [], checked: 1, leftOut: ["eu"] }], ...words()),
    "it stops at its limit": () =>
      runWith([{ items: Array(100).fill(invalid), checked: 100, cursor: "c" }], ...words()),
  };
}

const schemaFile = (): string => fileWith("false", "s.json");
const UPLOADED = { inserted: ["a"], updated: [], unchanged: [], refused: [] };

function keyring(): string {
  const ann = new Owner("ann");
  return fileWith(ann.certificate(ann.name("Ann <ann@example.org>")), "keyring.gpg");
}

export const APPLY: Rows = {
  apply: {
    removes: {
      "a home leaves a region": async () =>
        applying(
          await Operator.start(),
          "homes: { h: { regions: [eu=1, us=1], shards: 1 } }",
          "homes: { h: { regions: [us=1] } }",
        ),
      "--prune removes the home of a prefix": async () =>
        applying(await Operator.start(), "homes: { h: { regions: [us=1], buckets: [x], shards: 1 } }", "{}", "--prune"),
      "history gets shorter": async () =>
        applying(await Operator.start(), "buckets: { b: { history: 30d } }", "buckets: { b: { history: 2d } }"),
      "--prune removes a bucket's history": async () =>
        applying(await Operator.start(), "buckets: { b: { history: 30d } }", "{}", "--prune"),
      "a policy resolves open conflicts": async () =>
        applying(await withConflict(), "{}", "buckets: { b: { policies: { a/: { policy: lww, settle: true } } } }"),
    },
    does: {
      "a node fails after the first change": async () => {
        const operator = await Operator.start();
        operator.onRequest = (method, path) =>
          method === "PUT" && path === "/v1/roles/m" && Promise.reject(new TypeError("fetch failed"));
        return operator.apply("buckets: { b: { ttl: 1h } }\nroles: { m: [read] }", "--json");
      },
    },
  },
  "config check": HARMLESS,
  "config get": HARMLESS,
  "config export": HARMLESS,
  "config declared-buckets-only": HARMLESS,
  "config text ls": HARMLESS,
  "config text get": HARMLESS,
  "config text set": NAMED,
  "config text rm": NAMED,
  "config text history": HARMLESS,
  "config text watch": HARMLESS,
  reload: {
    removes: "nothing",
    does: {
      "a setting needs a restart": () =>
        runWith([{ node: "us1", changed: [], waiting: [{ name: "node.zone", before: "", after: "b" }] }], "reload"),
    },
  },
  "schema ls": HARMLESS,
  "schema get": HARMLESS,
  "schema set": { removes: "nothing", does: scanning(() => ["schema", "set", "b", schemaFile(), "--dry-run"]) },
  "schema try": { removes: "nothing", does: scanning(() => ["schema", "try", "b", schemaFile()]) },
  "schema invalid": { removes: "nothing", does: scanning(() => ["schema", "invalid"]) },
  "schema rm": HARMLESS,
  "schema history": HARMLESS,
  "doc get": HARMLESS,
  "doc put": NAMED,
  "doc history": HARMLESS,
  "doc undo": {
    removes: "what it names",
    does: {
      "the period begins before the history": async () => {
        const known = "2026-01-02T00:00:00.000Z";
        const undone = { author: "ann", from: known, to: known, edits: 1, shown: {} };
        const undo = (from: string): Promise<Run> =>
          runWith([{}, undone], "doc", "undo", "notes", "today", "--author", "ann", "--from", from);
        expect(await undo(known)).toMatchObject({ code: 0 });
        return undo("2026-01-01T00:00:00Z");
      },
    },
  },
  "doc watch": HARMLESS,
  "pgp import": {
    removes: "nothing",
    does: {
      "a certificate is refused": () =>
        runWith(
          [{ ...UPLOADED, refused: [{ certificate: 1, status: 410, detail: "forgotten" }] }],
          "pgp",
          "import",
          keyring(),
        ),
      "the key server fails after the first file": () => runWith([UPLOADED], "pgp", "import", keyring(), keyring()),
      "the second file is damaged": () => runWith([UPLOADED], "pgp", "import", keyring(), fileWith("text", "b.gpg")),
    },
  },
  "pgp forget": NAMED,
  "pgp confirm": HARMLESS,
  "services ls": HARMLESS,
  "services table": HARMLESS,
  lock: HARMLESS,
};
