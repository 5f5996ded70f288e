import { present } from "../../src/kernel/assert.ts";
import { clientAt, numbered, puts, type Reply } from "../cluster/placement/records-kit.ts";
import { YjsClient } from "../replica/documents/yjs-client.ts";
import { bearer, type SimCluster } from "../sim/cluster.ts";
import { founded, nodesIn, setSecretHome, settled } from "../sim/homes.ts";

// What clients ask of a node that holds no shard, so that it makes each call between nodes. Buckets that begin with `b` live in a home of
// two shards.

export const ASKER = "ap1";
/** Holds both shards, as `us1` does. */
export const HOLDER = "eu1";
export const NODES = nodesIn({ eu: 1, us: 1, ap: 1 });

export async function foundHome(c: SimCluster): Promise<void> {
  await founded(c);
  // Nodes of two versions share only such homes.
  const regions = ["eu", "us"].map((region) => ({ region, copies: 1 }));
  await setSecretHome(c, "west", { buckets: ["b"], regions, shards: 2, outside: "send-on", together: null });
}

export interface Step {
  readonly name: string;
  /** Prepares the holders, without the asking node. */
  before?(c: SimCluster): Promise<unknown>;
  /** Resolves with a way to end a stream or a socket, if the step opens one. */
  ask(c: SimCluster): Promise<(() => void) | null>;
  /** What happens at a holder while that stream or socket is open. */
  meanwhile?(c: SimCluster): Promise<unknown>;
}

type Headers = Record<string, string>;
type Request = readonly [request: string, body?: unknown, headers?: Headers];

const KEYS = numbered(6, "dir/k");
const LINES = [
  { bucket: "b", key: "imported", value: 1 },
  { bucket: "b", key: "refused", type: "none" },
  { bucket: "b", key: "also", value: [2] },
]
  .map((line) => `${JSON.stringify(line)}\n`)
  .join("");

export function scenario(): Step[] {
  const replies = new Map<string, Reply>();
  const reply = (name: string): Reply => present(replies.get(name), `the step "${name}" came earlier`);
  const header = (name: string, field: string): string => present(reply(name).headers.get(field), `it has ${field}`);
  const step = (name: string, status: number, request: () => Request, before?: Step["before"]): Step => ({
    name,
    ...(before && { before }),
    async ask(c) {
      const answer = await clientAt(c, ASKER)(...request());
      if (answer.status !== status) throw new Error(`${name}: ${answer.status} ${answer.text}`);
      replies.set(name, answer);
      return null;
    },
  });
  const conflict = (): string => `/v1/conflicts/${reply("list conflicts").json.conflicts[0].id}`;
  let ruled: Headers = {};
  const grantByRule = async (c: SimCluster): Promise<void> => {
    ruled = bearer(await tokenFor(c, "ruled", [{ verb: "read", bucketPrefix: "b", keyPattern: "dir/" }]));
  };
  const items = [
    ...puts("b", KEYS),
    { action: "get", bucket: "b", key: "one" },
    { action: "get", bucket: "b", key: "none" },
  ];
  const named = { "idempotency-key": "once", "starling-reason": "why" };
  return [
    step("put", 204, () => ["PUT /v1/kv/b/one?w=all", { n: 1 }, named]),
    step("get", 200, () => ["GET /v1/kv/b/one?r=all"]),
    step("get a missing key", 404, () => ["GET /v1/kv/b/none"]),
    step("put on a false condition", 412, () => ["PUT /v1/kv/b/one", 2, { "if-none-match": "*" }]),
    step("increment", 200, () => ["POST /v1/ops/b/hits?w=all", { ops: [{ op: "increment", by: 2 }] }]),
    step("batch", 200, () => ["POST /v1/batch?w=all", { items }, { ...named, "idempotency-key": "batch" }]),
    step("atomic batch", 200, () => ["POST /v1/batch?atomic", { items: puts("b", ["atomic"]) }]),
    step("list keys", 200, () => ["GET /v1/kv/b?prefix=dir/&limit=2&r=all"]),
    step("list the next keys", 200, () => [
      `GET /v1/kv/b?prefix=dir/&limit=2&cursor=${reply("list keys").json.cursor}`,
    ]),
    step("list folders and values", 200, () => ["GET /v1/kv/b?delimiter=/&values"]),
    step("list buckets", 200, () => ["GET /v1/kv"]),
    step("list buckets by a rule", 200, () => ["GET /v1/kv", undefined, ruled], grantByRule),
    step("list keys by a rule", 200, () => ["GET /v1/kv/b", undefined, ruled]),
    step("export", 200, () => ["GET /v1/export?bucket=b&prefix=dir/"]),
    step("try an import", 200, () => ["POST /v1/import?dryRun", LINES]),
    step("import", 200, () => ["POST /v1/import", LINES, { "idempotency-key": "import" }]),
    step("try a deletion", 200, () => ["DELETE /v1/kv/b?prefix=dir/&dryRun"]),
    step("delete a range", 202, () => ["DELETE /v1/kv/b?prefix=dir/", undefined, { "starling-reason": "why" }]),
    step("watch the deletion", 200, () => [`GET ${header("delete a range", "location")}`]),
    step("delete again", 202, () => ["DELETE /v1/kv/b?prefix=none/"]),
    step("cancel it too late", 409, () => [`DELETE ${header("delete again", "location")}`]),
    step(
      "miss a level",
      504,
      () => ["PUT /v1/kv/b/late?w=all&timeoutMs=300", 1],
      async (c) => c.kernel.cut("eu1", "us1"),
    ),
    step("read the receipt", 200, () => [`GET /v1/receipts/${reply("miss a level").json.receipt}`], heal),
    step(
      "list conflicts",
      200,
      () => ["GET /v1/conflicts?bucket=b"],
      (c) => writeConcurrently(c, ["x", "y", "z"]),
    ),
    step("sum up conflicts", 200, () => ["GET /v1/conflicts/summary"]),
    step("get a conflict", 200, () => [`GET ${conflict()}`]),
    step("try a policy", 200, () => ["POST /v1/policies/b/simulate", { show: "region-order", regions: ["eu"] }]),
    step("resolve a conflict", 200, () => [`POST ${conflict()}/resolve`, { value: "both" }]),
    step("undo that", 200, () => [`POST ${conflict()}/undo`, {}]),
    step("resolve by a rule", 200, () => ["POST /v1/conflicts/resolve?bucket=b&prefix=z", { take: "shown" }]),
    stream("follow conflicts", "/v1/conflicts/events?bucket=b", {}, (c) => writeConcurrently(c, ["w"])),
    stream("follow changes as lines", "/v1/changes?bucket=b&prefix=o", { accept: "application/x-ndjson" }, overwrite),
    stream(
      "follow changes from now",
      "/v1/changes?bucket=b&prefix=o&since=now",
      { accept: "text/event-stream" },
      overwrite,
    ),
    // Automerge needs the machine's random numbers, which the simulator withholds: test/e2e/homes/streams.ts has its editors.
    editor("y-websocket"),
    editor("hocuspocus"),
  ];
}

const overwrite = (c: SimCluster): Promise<Reply> => clientAt(c, HOLDER)("PUT /v1/kv/b/one", { n: 3 });

async function tokenFor(c: SimCluster, role: string, grants: readonly object[]): Promise<string> {
  const ask = clientAt(c, HOLDER);
  await ask(`PUT /v1/roles/${role}`, { grants });
  return (await ask("POST /v1/tokens", { roles: [role] })).json.secret;
}

async function heal(c: SimCluster): Promise<void> {
  c.heal();
  await settled(c);
}

async function writeConcurrently(c: SimCluster, keys: readonly string[]): Promise<void> {
  c.kernel.cut("eu1", "us1");
  for (const node of ["eu1", "us1"])
    for (const key of keys) await clientAt(c, node)(`PUT /v1/kv/b/${key}`, `"${node}"`);
  await heal(c);
}

function stream(name: string, path: string, headers: Headers, meanwhile: NonNullable<Step["meanwhile"]>): Step {
  const ask = async (c: SimCluster): Promise<() => void> => {
    const { status, body } = await c.request(ASKER, { method: "GET", path, headers }, { timeoutMs: 600_000 });
    if (status !== 200 || !body) throw new Error(`${name}: ${status}`);
    const reader = body.getReader();
    const drain = async (): Promise<void> => {
      while (!(await reader.read()).done);
    };
    void drain();
    return () => void reader.cancel();
  };
  return { name, ask, meanwhile };
}

function editor(protocol: "y-websocket" | "hocuspocus"): Step {
  let token = "";
  const before = async (c: SimCluster): Promise<void> => {
    token = await tokenFor(c, protocol, [
      { verb: "write", bucketPrefix: "b" },
      { verb: "read", bucketPrefix: "b" },
    ]);
  };
  const ask = async (c: SimCluster): Promise<() => void> => {
    const client = new YjsClient(1, protocol, [protocol]);
    await client.connect(c, ASKER, token);
    await c.kernel.sleep(2_000);
    client.type(protocol, "text");
    return () => client.socket?.close();
  };
  return { name: `edit with ${protocol}`, before, ask };
}
