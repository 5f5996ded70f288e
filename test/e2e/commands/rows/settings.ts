import { vi } from "vitest";
import { Operator, type Run } from "../../../cli/apply/kit.ts";
import { newestState } from "../../../sim/homes.ts";
import { HARMLESS, type Removal, type Rows } from "../row.ts";

// The commands issuer, limits, policy, bucket, home, move, rebalance, table and query.

const HOME = "home set eu --regions eu=1 --buckets eu- --shards 1";

async function after(...lines: string[]): Promise<Operator> {
  const operator = await Operator.start();
  for (const line of lines) await operator.must(line);
  return operator;
}

/** A change that takes effect through the configuration, so that the data is intact while the configuration is. */
async function change(line: string, ...before: string[]): Promise<Removal> {
  const operator = await after(...before);
  const stateOf = (): string => {
    const { homes, buckets, moves, pins } = newestState(operator.cluster);
    return JSON.stringify([...homes, ...buckets, ...moves, ...pins]);
  };
  const prepared = stateOf();
  return { run: (...more) => operator.run(...line.split(" "), ...more), isIntact: async () => stateOf() === prepared };
}

/** Changes the node's responses to one kind of request, for states that a simulated cluster of two nodes doesn't reach. */
function amend(operator: Operator, request: RegExp, members: object): void {
  const send = operator.request.bind(operator);
  vi.spyOn(operator, "request").mockImplementation(async (method, path, ...rest) => {
    const response = await send(method, path, ...rest);
    if (!request.test(`${method} ${path}`)) return response;
    return Response.json({ ...((await response.json()) as object), ...members });
  });
}

async function amended(line: string, request: RegExp, members: object, ...before: string[]): Promise<Run> {
  const operator = await after(...before);
  amend(operator, request, members);
  return operator.run(...line.split(" "), "--json");
}

/** The node stops responding while the command waits for the change that it has begun. */
async function interrupted(line: string, poll: RegExp, ...before: string[]): Promise<Run> {
  const operator = await after(...before);
  operator.onRequest = (method, path) => method === "GET" && poll.test(path) && new Response(null, { status: 503 });
  return operator.run(...line.split(" "), "--json");
}

async function settling(line: string, ...before: string[]): Promise<Removal> {
  const operator = await after(...before);
  const { cluster } = operator;
  const headers = { "content-type": "application/json", authorization: `Bearer ${operator.token}` };
  const put = (node: string): Promise<unknown> =>
    cluster.request(node, { method: "PUT", path: "/v1/kv/carts/a/1", headers, body: JSON.stringify(node) });
  await cluster.kernel.run(() => Promise.all([put("eu1"), put("us1")]));
  await cluster.kernel.runFor(2_000);
  return {
    run: (...more) => operator.run(...line.split(" "), ...more),
    isIntact: async () => {
      await cluster.kernel.runFor(20_000);
      return JSON.parse(await operator.must("policy simulate carts lww --prefix a/ --json")).open.conflicts === 1;
    },
  };
}

async function dropping(): Promise<Removal> {
  const operator = await after("kv put drafts k 1");
  return {
    run: (...more) => operator.run("bucket", "drop", "drafts", "--no-wait", ...more),
    isIntact: async () => {
      await operator.cluster.kernel.runFor(20_000);
      return (await operator.run("kv", "get", "drafts", "k")).code === 0;
    },
    consent: ["--confirm", "drafts"],
  };
}

/** The simulated nodes have no key file, so this stands in for the node's response. */
async function destroyingKey(state: string): Promise<Removal> {
  const operator = await Operator.start();
  let isIntact = true;
  vi.spyOn(operator, "request").mockImplementation(async (method) => {
    if (method === "DELETE") isIntact = false;
    return Response.json({ nodes: [{ node: "eu1", state, keyIsLeft: null, plainIsLeft: false }] });
  });
  return {
    run: (...more) => operator.run("bucket", "destroy-key", "patients", ...more),
    isIntact: async () => isIntact,
    consent: ["--confirm", "patients"],
  };
}

async function sharingBackups(): Promise<Removal> {
  const operator = await Operator.start();
  amend(operator, /^PUT .*dryRun/, { warnings: ["the backups don't stay inside"] });
  return {
    run: (...more) => operator.run(...HOME.split(" "), ...more),
    isIntact: async () => newestState(operator.cluster).homes.size === 0,
  };
}

const DROP = "bucket drop drafts --confirm drafts";
const DRAFT = "kv put drafts k 1";

const harmless = (...commands: string[]): Rows => Object.fromEntries(commands.map((command) => [command, HARMLESS]));

export const SETTINGS: Rows = {
  ...harmless("issuer ls", "issuer set", "issuer rm", "issuer trial", "limits ls", "limits set", "limits rm"),
  ...harmless("policy ls", "policy get", "policy history"),
  ...harmless("bucket create", "bucket ls", "bucket encrypt", "bucket rewrap", "home ls", "home load"),
  // A cancelled move or transfer removes only its own copy.
  ...harmless("move status", "move pause", "move resume", "move cancel"),
  ...harmless(
    "rebalance",
    "rebalance status",
    "rebalance move",
    "rebalance pause",
    "rebalance resume",
    "rebalance cancel",
  ),
  // A table is derived from records. A node refuses a query whose result is too large, or for which a shard is missing.
  ...harmless("table set", "table ls", "table show", "table drop", "query"),
  "policy set": {
    removes: {
      "the losing values of open conflicts": () => settling("policy set carts lww --settle"),
      "the same, by an inherited policy": () =>
        settling(
          "policy set carts default --prefix a/",
          "policy set carts lww --settle",
          "policy set carts lww --prefix a/",
        ),
    },
    does: "all or nothing",
  },
  "policy simulate": {
    removes: "nothing",
    does: {
      "there are too many conflicts": () =>
        amended("policy simulate carts max", /simulate/, { open: { conflicts: 1, changes: 0, complete: false } }),
    },
  },
  "bucket set": {
    removes: { "older history": () => change("bucket set b --history 1d", "bucket set b --history 30d") },
    does: "all or nothing",
  },
  "bucket list": {
    removes: "nothing",
    does: {
      "a home refuses this region": async () =>
        (await after(`${HOME} --outside refuse`)).run("bucket", "list", "--json"),
      "no holder of a shard responds": () => amended("bucket list", /buckets/, { missing: ["eu.0"] }),
    },
  },
  "bucket drop": {
    removes: { "all records": dropping },
    does: {
      "the node stops responding": () => interrupted(DROP, /drop$/, DRAFT),
      "somebody cancels the drop": () => amended(DROP, /^POST .*drop$/, { state: "cancelled" }, DRAFT),
      "a follower is cut off": async () => {
        const operator = await after(DRAFT);
        const send = operator.request.bind(operator);
        vi.spyOn(operator, "request").mockImplementation(async (method, path, ...rest) => {
          if (path === "/cluster/status")
            return Response.json({ nodes: [], followers: [{ id: "shop", linked: false }] });
          await operator.cluster.kernel.runFor(20_000);
          return send(method, path, ...rest);
        });
        return operator.run(...DROP.split(" "), "--json");
      },
    },
  },
  "bucket destroy-key": {
    removes: { "all values": () => destroyingKey("destroyed") },
    does: {
      "a node keeps the key": async () => (await destroyingKey("encrypted")).run("--confirm", "patients", "--json"),
    },
  },
  "home set": {
    removes: {
      "records leave a region": () => change("home set eu --regions eu=1,us=1", HOME),
      "backups may leave a region": sharingBackups,
    },
    does: {
      "a node is not ready": () => amended(HOME, /^PUT/, { waitingFor: ["eu1"] }),
      "the node stops responding during a resharding": () =>
        interrupted("home set eu --shards 2", /homes\/eu$/, HOME, "kv put eu-shop k 1"),
    },
  },
  "home rm": { removes: { "later writes leave a region": () => change("home rm eu", HOME) }, does: "all or nothing" },
  "move start": {
    removes: {
      "records leave a region": () =>
        change("move start eu-shop --to everywhere --no-wait", HOME, "kv put eu-shop k 1"),
    },
    does: {
      "the node stops responding": () => interrupted("move start drafts --to eu", /move$/, HOME, DRAFT),
      "somebody cancels the move": () =>
        amended("move start drafts --to eu", /^GET .*move$/, { state: "cancelled", phase: null }, HOME, DRAFT),
    },
  },
};
