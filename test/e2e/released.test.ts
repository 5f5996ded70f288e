import { execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import sqlite3 from "sqlite3";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { makeProgram } from "../../src/cli/program.ts";
import { connect } from "../../src/client/index.ts";
import { openOffline } from "../../src/client/offline/index.ts";
import { openSqlite } from "../../src/client/offline/sqlite/index.ts";
import { BASE_LEVEL, LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { ANSWER_MS, freePorts, json, MAIN, until } from "./cluster.ts";
import { type DevCluster, freeBase, startDev } from "./dev-cluster.ts";
import { RELEASES } from "./released/releases.ts";

// What users have from earlier releases continues to work (released/README.md). What is new beside it is fine.

const RELEASED = fileURLToPath(new URL("released", import.meta.url));

/** The listeners of the node in gateways.tar.gz, by the ports that it had. gateways.json names those ports. */
const LISTENERS = { 7401: "client", 7402: "gossip", 7403: "peer", 7405: "s3", 7406: "hkp", 7407: "consul" };

interface GatewayResponse {
  readonly url: string;
  readonly sha256: string;
  readonly notInBackup?: boolean;
}

interface Route {
  readonly parameters?: readonly { readonly in: string; readonly name: string }[];
  readonly requestBody?: { readonly content: object };
  readonly responses: object;
}

interface Api {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Route>>>>;
}

/** What a program that was written against a route relies on, a line each. */
function promisesOf({ paths }: Api): string[] {
  return Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).flatMap(([method, { parameters = [], requestBody, responses }]) => [
      `${method} ${path}`,
      ...parameters.map(({ in: place, name }) => `${method} ${path} takes ${place} ${name.toLowerCase()}`),
      ...Object.keys(requestBody?.content ?? {}).map((type) => `${method} ${path} takes ${type}`),
      ...goodAnswers(responses).map((status) => `${method} ${path} answers ${status}`),
    ]),
  );
}

const goodAnswers = (responses: object): string[] => Object.keys(responses).filter((status) => status < "400");

type Command = ReturnType<typeof makeProgram>;

/** Each command's path with its options' names, as typed: `kv ls --limit`. */
function commandLines(command: Command, path: readonly string[] = []): string[] {
  return [
    path.join(" "),
    ...command.options.map(({ long }) => [...path, long].join(" ")),
    ...command.commands.flatMap((child) => commandLines(child, [...path, child.name()])),
  ];
}

const never = (): never => {
  throw new Error("no command is run here");
};

const filesOf = (release: string): string[] => readdirSync(join(RELEASED, release));

/** The body of the first response that isn't 503. A node is ready before it has reached the holders of other homes, and
 *  before it has rebuilt its tables. */
async function bodyOf(url: string, request?: RequestInit): Promise<string> {
  let status = 0;
  let body = "";
  const isAvailable = async (): Promise<boolean> => {
    const response = await fetch(url, request);
    status = response.status;
    body = await response.text();
    return status !== 503 && !body.includes('"type":"no-holder"');
  };
  await until(`${url} is available`, isAvailable, ANSWER_MS);
  expect(status, `${url}: ${body}`).toBe(200);
  return body;
}

function recordsOf(ndjson: string): unknown[] {
  const lines = ndjson.trim().split("\n").sort();
  return lines.map((line) => JSON.parse(line) as unknown);
}

/** Starts a node with all gateways, until the test ends. @returns its ports, by the ports that it had */
async function startGateways(options: readonly string[]): Promise<Map<string, string>> {
  const listeners = Object.entries(LISTENERS);
  const free = await freePorts(listeners.length);
  const binds = listeners.flatMap(([, name], i) => [`--${name}.bind`, `127.0.0.1:${free[i]}`]);
  const child = spawn(process.execPath, [MAIN, "node", ...options, ...binds], { stdio: ["ignore", "pipe", "pipe"] });
  const ended = once(child, "close");
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await ended;
  });
  let output = "";
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (bytes: Buffer) => {
      output += bytes.toString();
    });
  const ports = new Map(listeners.map(([port], i) => [port, String(free[i])]));
  const isReady = async (): Promise<boolean> => (await fetch(`http://127.0.0.1:${ports.get("7401")}/health/ready`)).ok;
  await until("the node is ready", isReady, ANSWER_MS, () => {
    if (child.exitCode !== null) throw new Error(`the node ended with ${child.exitCode}: ${output}`);
  });
  return ports;
}

async function expectResponses(responses: readonly GatewayResponse[], ports: Map<string, string>): Promise<void> {
  for (const { url, sha256 } of responses) {
    const moved = new URL(url);
    moved.port = ports.get(moved.port) ?? expect.unreachable(`no listener had the port of ${url}`);
    const response = await fetch(moved);
    const body = Buffer.from(await response.arrayBuffer());
    expect([response.status, createHash("sha256").update(body).digest("hex")], url).toEqual([200, sha256]);
  }
}

it("each folder of a release is tested", () => {
  const folders = readdirSync(RELEASED, { withFileTypes: true }).filter((entry) => entry.isDirectory());
  expect(folders.map(({ name }) => name).sort()).toEqual([...RELEASES].sort());
});

/** Requested once, because a node takes long to generate its OpenAPI document. */
let routesToday: ReadonlySet<string> | undefined;

describe.each(RELEASES)("release %s", (release) => {
  const pathOf = (file: string): string => join(RELEASED, release, file);
  const textOf = (file: string): string => readFileSync(pathOf(file), "utf8");
  const jsonOf = <T>(file: string): T => JSON.parse(textOf(file)) as T;

  let dir = "";
  const unpack = (file: string): void => void execFileSync("tar", ["xzf", pathOf(file), "-C", dir]);
  beforeAll(() => {
    dir = mkdtempSync(join(tmpdir(), "starling-released-"));
  });
  afterAll(() => rmSync(dir, { recursive: true, force: true }));

  const tested = new Set(["data.tar.gz"]);
  /** Defines a test if this release has the files that the test reads. */
  function itWith(files: readonly string[], name: string, test: () => void | Promise<void>): void {
    if (!files.every((file) => filesOf(release).includes(file))) return;
    for (const file of files) tested.add(file);
    it(name, test);
  }

  it("a test reads each of its files, and it has all files that the release before it has", () => {
    expect(filesOf(release).sort()).toEqual([...tested].sort());
    const before = RELEASES[RELEASES.indexOf(release) - 1];
    expect([...tested]).toEqual(expect.arrayContaining(before ? filesOf(before) : ["expected.ndjson"]));
  });

  itWith(["cli.json"], "its commands exist with their options", () => {
    const parts = { main: MAIN, version: "0", runNode: never, waitFor: never, recover: never, openRestoring: never };
    const now = new Set(commandLines(makeProgram(parts)));
    const promised = jsonOf<{ command: string; options: string[] }[]>("cli.json").flatMap(({ command, options }) => [
      command,
      ...options.map((option) => `${command} ${option.split(" ")[0]}`.trim()),
    ]);
    expect(promised.length).toBeGreaterThan(100);
    expect(promised.filter((line) => !now.has(line))).toEqual([]);
  });

  describe("a cluster with its data", () => {
    let dev: DevCluster;
    let first = "";
    beforeAll(async () => {
      unpack("data.tar.gz");
      const ports = String(await freeBase());
      dev = await startDev(process.execPath, [MAIN, "dev", "--data", join(dir, "data"), "--ports", ports]);
      first = dev.urls[0] ?? "";
    });
    afterAll(async () => {
      dev?.child.kill("SIGTERM");
      await dev?.ended;
    });

    async function expectAllData(): Promise<void> {
      const { policies } = jsonOf<{ policies: object[] }>("policies.json");
      for (const url of dev.urls) {
        expect(recordsOf(await bodyOf(`${url}/v1/export`))).toMatchObject(recordsOf(textOf("expected.ndjson")));
        expect(JSON.parse(await bodyOf(`${url}/v1/conflicts`))).toMatchObject(jsonOf<object>("conflicts.json"));
        expect(JSON.parse(await bodyOf(`${url}/v1/policies`))).toMatchObject({ policies });
      }
    }

    async function levels(): Promise<number[]> {
      const bodies = await Promise.all(dev.urls.map((url) => bodyOf(`${url}/cluster/upgrade`)));
      return bodies.map((body) => (JSON.parse(body) as { featureLevel: number }).featureLevel);
    }

    const DATA = ["expected.ndjson", "conflicts.json", "policies.json"];
    itWith(DATA, "opens at the base level, with all records, conflicts and policies", async () => {
      expect(await levels()).toEqual(dev.urls.map(() => BASE_LEVEL));
      await expectAllData();
    });

    itWith(DATA, "has the same data after `finalize`", async () => {
      const finalize = async (): Promise<boolean> =>
        (await fetch(`${first}/cluster/upgrade/finalize`, json("POST", { level: LEVEL_KNOWN }))).ok;
      await until("all members support the newest level", finalize, ANSWER_MS);
      await expect.poll(levels).toEqual(dev.urls.map(() => LEVEL_KNOWN));
      await expectAllData();
    });

    itWith(["openapi.json"], "has its routes with their parameters and statuses", async () => {
      routesToday ??= new Set(promisesOf(JSON.parse(await bodyOf(`${first}/openapi.json`)) as Api));
      const promised = promisesOf(jsonOf<Api>("openapi.json"));
      expect(promised.length).toBeGreaterThan(100);
      expect(promised.filter((promise) => !routesToday?.has(promise))).toEqual([]);
    });

    itWith(["queries.json"], "gives the same results for SQL", async () => {
      for (const { sql, answer } of jsonOf<{ sql: string; answer: object }[]>("queries.json"))
        expect(JSON.parse(await bodyOf(`${first}/v1/query`, json("POST", { sql }))), sql).toMatchObject(answer);
    });

    itWith(["answers.json"], "has its bucket settings, roles, texts and records in homes", async () => {
      for (const { path, answer } of jsonOf<{ path: string; answer: unknown }[]>("answers.json")) {
        const body = await bodyOf(first + path);
        expect({ answer: typeof answer === "string" ? body : JSON.parse(body) }, path).toMatchObject({ answer });
      }
    });

    itWith(["metrics.json"], "has its metrics", async () => {
      const names = jsonOf<string[]>("metrics.json");
      // Only the leader has some of them, and there may be no leader yet.
      const missing = async (): Promise<string[]> => {
        const pages = await Promise.all(dev.urls.map((url) => bodyOf(`${url}/metrics`)));
        return names.filter((name) => !pages.some((page) => page.includes(`# TYPE ${name} `)));
      };
      await expect.poll(missing, { timeout: 3 * ANSWER_MS, interval: 500 }).toEqual([]);
    });

    // The next two tests write, so they come after those that compare the records.
    itWith(["redis.json"], "gives the same replies to Redis commands", async () => {
      const { hostname, port } = new URL(dev.redisUrls[0] ?? "");
      const socket = createConnection(Number(port), hostname).setEncoding("utf8");
      onTestFinished(() => void socket.destroy());
      for (const { command, reply } of jsonOf<{ command: string; reply: string }[]>("redis.json")) {
        const words = command.split(" ").map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`);
        socket.write(`*${words.length}\r\n${words.join("")}`);
        expect(await once(socket, "data"), command).toEqual([reply]);
      }
    });

    itWith(["device.db"], "accepts the unsent edits of its device", async () => {
      const file = join(dir, "device.db");
      copyFileSync(pathOf("device.db"), file);
      const storage = await openSqlite(new sqlite3.Database(file));
      const bucket = connect({ nodes: [first], timeoutMs: 3 * ANSWER_MS }).bucket("till");
      const device = await openOffline(bucket, { person: "till-1", storage });
      try {
        await device.arrived();
        expect([device.refused, device.unsent]).toEqual([[], []]);
      } finally {
        await device.close();
        await storage.close();
      }
      const entries: unknown[] = [];
      for await (const entry of bucket.entries("")) entries.push(entry);
      expect(entries).toEqual([
        ["note", "after"],
        ["sold", 17],
        ["tags", ["kept"]],
      ]);
    });
  });

  itWith(["gateways.tar.gz", "gateways.json"], "the gateways serve its data, also from its backup", async () => {
    unpack("gateways.tar.gz");
    const responses = jsonOf<GatewayResponse[]>("gateways.json");
    await expectResponses(responses, await startGateways(["--node.id", "one", "--node.data_dir", join(dir, "one")]));

    const restored = join(dir, "restored");
    const restore = ["restore", "--from", join(dir, "archive"), "--into", restored, "--cluster.name", "again"];
    execFileSync(process.execPath, [MAIN, ...restore], { stdio: "pipe" });
    const inBackup = responses.filter(({ notInBackup }) => !notInBackup);
    await expectResponses(inBackup, await startGateways(["--node.data_dir", restored]));
  });
});
