import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { onTestFinished } from "vitest";
import { ensurePlan } from "../../../../src/cli/demo/dev-plan.ts";
import { Operator, type Run, tempFolder } from "../../../cli/apply/kit.ts";
import { ANSWER_MS, MAIN } from "../../cluster.ts";
import { starlingWith } from "../../command.ts";
import { freeBase } from "../../dev-cluster.ts";
import { HARMLESS, type PartialRun, type Removal, type Row, type Rows } from "../row.ts";

// The commands that run nodes, and those that change or observe the cluster's members.

/** The JSON for each request, by its method and path. A problem has a `status`. `at` is the server's own address. */
type Script = (at: string, requestBody: string) => Readonly<Record<string, object>>;

/** Stands in for a node in a state that takes a real cluster long to reach. A request that the script doesn't have gets 400. */
async function scripted(script: Script): Promise<{ calls: string[]; run(...words: string[]): Promise<Run> }> {
  const calls: string[] = [];
  const server = createServer(async (request, response) => {
    const call = `${request.method} ${request.url}`;
    calls.push(call);
    const body = script(at, await text(request))[call];
    const { status = 200 }: { status?: number } = body ?? { status: 400 };
    response.writeHead(status).end(JSON.stringify(body ?? {}));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const at: string = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const run = async (...words: string[]): Promise<Run> => {
    const args = words.map((word) => (word === "ADDRESS" ? at : word));
    const { code, stdout, stderr } = await starlingWith({ STARLING_NODE: `http://${at}` }, args, ANSWER_MS);
    return { code: code ?? -1, out: stdout, err: stderr };
  };
  return { calls, run };
}

function partial(line: string, script: Script): PartialRun {
  return async () => (await scripted(script)).run(...line.split(" "), "--json");
}

/** A command that previews its change with `?dryRun=true`. */
function previewed(line: string, path: string, result: object): () => Promise<Removal> {
  return async () => {
    const change = `POST ${path}?dryRun=false`;
    const { calls, run } = await scripted(() => ({
      [`POST ${path}?dryRun=true`]: { ...result, dryRun: true },
      [change]: { ...result, dryRun: false },
    }));
    return { run: (...more) => run(...line.split(" "), ...more), isIntact: async () => !calls.includes(change) };
  };
}

function member(id: string, client: string, more: object = {}): object {
  return { id, region: id, owner: true, state: "alive", memberState: "active", addresses: { client }, ...more };
}

const NONE = { count: 0, records: [] };
const LOSS = { leaves: 0, lost: NONE, fromPeers: NONE, unnamed: 0, buckets: [], shards: ["eu.0"], problems: [] };
const DRAINING = { id: "drain-us", state: "running", version: 7 };
const FAILED_DRAIN = { "GET /v1/operations/drain-us": { ...DRAINING, state: "failed", problems: ["us was removed"] } };

/** `dev --fresh` runs until it is stopped, so this stops it as soon as it is ready. */
async function freshDevCluster(): Promise<Removal> {
  const data = tempFolder();
  ensurePlan(data, await freeBase());
  const files = ["data.db", "old-file"].map((name) => join(data, "eu", name));
  mkdirSync(join(data, "eu"));
  for (const file of files) writeFileSync(file, "");
  const run = async (...more: string[]): Promise<Run> => {
    const args = [MAIN, "dev", "--fresh", "--json", "--data", data, ...more];
    const child = spawn(process.execPath, args, { cwd: data, stdio: ["ignore", "pipe", "pipe"] });
    onTestFinished(() => void child.kill());
    let err = "";
    child.stderr.on("data", (bytes) => {
      err += bytes;
    });
    child.stdout.once("data", () => child.kill());
    const [code] = await once(child, "close");
    return { code, out: "", err };
  };
  return { run, isIntact: async () => files.every((file) => existsSync(file)) };
}

/** The second owner has the address of a node that isn't in dev mode. */
function networkChange(line: string): Row {
  const run: PartialRun = async () => {
    const outsider = createServer((_, response) => response.writeHead(404).end());
    await once(outsider.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => void outsider.close());
    const other = `127.0.0.1:${(outsider.address() as AddressInfo).port}`;
    return partial(line, (at) => ({
      "GET /cluster/nodes": { nodes: [member("eu", at), member("us", other)] },
      "GET /v1/dev/network": { cut: [] },
      "PUT /v1/dev/network": { cut: [] },
    }))();
  };
  return { removes: "nothing", does: { "a node doesn't get the change": run } };
}

/** The member that is replaced has the last copy of a shard. */
function replacement(...command: string[]): Row["removes"] {
  const prepare = async (): Promise<Removal> => {
    const welcome = { cluster: { id: "c", name: "birds", salt: "00".repeat(16) }, seeds: [], version: 7 };
    const refusal = { status: 409, type: "too-few-copies", title: "us has the last copy of eu.0" };
    const { run } = await scripted((_, body) => ({
      "POST /cluster/join": body.includes('"acceptLoss":true') ? welcome : refusal,
    }));
    const dataDir = join(tempFolder(), "data");
    const words = [...command, "ADDRESS", "--token", "abcd.secret", "--replace", "us", "--node.data_dir", dataDir];
    return {
      run: (...more) => run(...words, ...more),
      isIntact: async () => !existsSync(join(dataDir, "cluster.json")),
    };
  };
  return { "--replace": prepare };
}

function departure(mode: "drain" | "decommission", options = ""): Row {
  const script = () => ({ [`POST /cluster/nodes/us/${mode}`]: DRAINING, ...FAILED_DRAIN });
  // The node hands over its data before it leaves.
  return { removes: "nothing", does: { "the handover fails": partial(`${mode} us --wait${options}`, script) } };
}

export const NODES: Rows = {
  new: HARMLESS,
  dev: { removes: { "--fresh": freshDevCluster }, does: "all or nothing" },
  "dev cut": networkChange("dev cut eu"),
  "dev heal": networkChange("dev heal"),
  tour: {
    // It runs only on a dev cluster, and replaces only the example records that it writes itself.
    removes: "nothing",
    does: {
      "a step fails": partial("tour --limit 1", (at) => ({
        "GET /cluster/nodes": { nodes: ["eu", "us", "ap"].map((id) => member(id, at)) },
        "GET /v1/dev/network": { cut: [] },
        "PUT /v1/dev/network": { cut: [] },
      })),
    },
  },
  version: HARMLESS,
  node: HARMLESS,
  "alarms rules": HARMLESS,
  "alarms dashboard": HARMLESS,
  status: HARMLESS,
  health: HARMLESS,
  wait: HARMLESS,
  members: HARMLESS,
  rtt: HARMLESS,
  reach: HARMLESS,
  sync: {
    removes: "nothing",
    does: {
      "one of two peers is unreachable": partial("sync", () => {
        const peers = (lastSync: string) => [
          { node: "us", lastSync },
          { node: "ap", lastSync: "earlier" },
        ];
        return {
          "GET /cluster/sync/status": { peers: peers("earlier") },
          "POST /cluster/sync": { peers: peers("now") },
        };
      }),
    },
  },
  repair: {
    removes: { "--accept": previewed("repair --accept", "/cluster/repair/accept", LOSS) },
    does: {
      "a leaf stays damaged": partial("repair", () => ({
        "POST /cluster/repair": { state: "done", progress: {}, problems: ["no peer has the leaf"] },
      })),
      "--accept leaves a shard unavailable": partial("repair --accept --yes", () => ({
        "POST /cluster/repair/accept?dryRun=false": { ...LOSS, problems: ["a holder of eu.1 is unreachable"] },
      })),
    },
  },
  "stock reclaim": {
    removes: { "lost shares": previewed("stock reclaim", "/cluster/stock/reclaim", { count: 1, counters: [] }) },
    does: "all or nothing",
  },
  init: HARMLESS,
  join: { removes: replacement("join"), does: "all or nothing" },
  leave: HARMLESS,
  drain: departure("drain"),
  decommission: departure("decommission", " --cluster birds"),
  "maintenance on": HARMLESS,
  "maintenance off": HARMLESS,
  // It can lose changes of the configuration, but no data, and needs the cluster's name.
  recover: HARMLESS,
  "cluster status": { sameAs: "status" },
  "cluster health": { sameAs: "health" },
  "cluster list": { sameAs: "members" },
  "cluster nodes": { sameAs: "members" },
  "cluster drain": { sameAs: "drain" },
  "cluster decommission": { sameAs: "decommission" },
  "cluster maintenance on": { sameAs: "maintenance on" },
  "cluster maintenance off": { sameAs: "maintenance off" },
  "cluster recover": { sameAs: "recover" },
  "cluster peers": HARMLESS,
  "cluster leader": HARMLESS,
  "cluster consensus": HARMLESS,
  "cluster snapshot": HARMLESS,
  "cluster join": {
    removes: replacement("cluster", "join"),
    does: {
      "the node doesn't become active": partial("cluster join us ADDRESS --timeout 0s", (at) => ({
        "GET /cluster/nodes": { nodes: [member("us", at, { memberState: "joining" })] },
      })),
    },
  },
  "cluster leave": {
    removes: "nothing",
    does: {
      "the handover fails": partial("cluster leave us", (at) => ({
        "GET /cluster/status": { cluster: { name: "birds" }, nodes: [member("eu", at), member("us", at)] },
        "POST /cluster/leave": DRAINING,
        ...FAILED_DRAIN,
      })),
    },
  },
  "cluster remove": {
    removes: {
      "the data that only the node has": async () => {
        const change = "POST /cluster/nodes/us/remove";
        const removed = { version: 7, mayBeLost: { sentence: "" } };
        const { calls, run } = await scripted(() => ({ [change]: removed, [`${change}?`]: removed }));
        return {
          run: (...more) => run("cluster", "remove", "us", ...more),
          isIntact: async () => !calls.some((call) => call.startsWith(change)),
          consent: ["--cluster", "birds"],
        };
      },
    },
    does: "all or nothing",
  },
  "upgrade run": {
    removes: "nothing",
    does: {
      "the command fails for a node": async () => {
        const operator = await Operator.start();
        return operator.run("upgrade", "run", "--with", "exit 7", "--pause", "0s", "--json");
      },
    },
  },
  "upgrade check": HARMLESS,
  "upgrade finalize": HARMLESS,
  "debug bundle": {
    // It refuses to overwrite a file.
    removes: "nothing",
    does: {
      "a node is unreachable": async () => {
        const operator = await Operator.start();
        operator.onRequest = (_method, path) =>
          /^\/cluster\/debug(?:\/eu1)?$/.test(path) ? new Response("{}", { status: 503 }) : undefined;
        return operator.run("debug", "bundle", "--out", join(tempFolder(), "bundle.gz"), "--json");
      },
    },
  },
};
