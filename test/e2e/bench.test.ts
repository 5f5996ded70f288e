import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterAll, describe, expect, it } from "vitest";
import { connect } from "../../src/client/index.ts";
import { codeOnly, ROOT, readTree } from "../tidy/tree.ts";

// What can be known about the benchmarks without running them. They import code of the tests, so this file loads their build.

const built = (name: string) => import(pathToFileURL(join(ROOT, `dist/bench/${name}.js`)).href);
const { CATALOG } = (await built("catalog")) as { CATALOG: Record<string, { sizes: Record<string, number[]> }> };
const { planOf } = await built("plan");
const { scriptOf } = await built("workloads");

const KEY = "0123456789abcdef";
const sources = readTree(join(ROOT, "bench")).filter(({ path }) => path.endsWith(".ts"));
const dir = mkdtempSync(join(tmpdir(), "starling-bench-test-"));
afterAll(() => rmSync(dir, { recursive: true }));

function bench(args: readonly string[], env = process.env): { status: number | null; stdout: string; stderr: string } {
  return spawnSync(process.execPath, [join(ROOT, "dist/bench/main.js"), ...args], { encoding: "utf8", env });
}

describe("each benchmark", () => {
  it("is in the catalog and in the manual", () => {
    const runnable = sources.filter(({ text }) => /^export (?:async )?function run\(/m.test(text));
    expect(runnable.map(({ path }) => path.replace(".ts", "")).sort()).toEqual(Object.keys(CATALOG).sort());
    const manual = readFileSync(join(ROOT, "docs/reference/benchmarks.md"), "utf8");
    expect(Object.keys(CATALOG).filter((name) => !new RegExp(`\`${name}[ \`]`).test(manual))).toEqual([]);
  });

  it.each(Object.keys(CATALOG))("%s is smaller with --quick, reads all its sizes, and shows its progress", (name) => {
    const [full, quick] = [planOf(name, []).sizes, planOf(name, ["--quick"]).sizes];
    const sizes = Object.keys(full);
    expect(sizes.filter((size) => quick[size] > full[size])).toEqual([]);
    expect(sizes.filter((size) => quick[size] <= full[size] / 2)).not.toEqual([]);
    const own = sources.filter(({ path }) => path === `${name}.ts` || path.startsWith(`${name}/`));
    const text = own.map((file) => file.text).join("\n");
    expect(text).toContain(`planOf("${name}")`);
    const isRead = (size: string): boolean =>
      new RegExp(`\\b(?:SIZE|size)\\.${size}\\b|\\b${size}\\b[\\w\\s,]*\\}(?: = SIZE| = size|: Size)`).test(text);
    expect(sizes.filter((size) => !isRead(size))).toEqual([]);
    expect(codeOnly(text)).toMatch(/\bprogress\(/);
  });

  it("leaves the command line and the output to the files that all share", () => {
    const others = sources.filter(({ path }) => path.replace(/\.ts$|\/.*/, "") in CATALOG);
    const direct = /\bconsole\.|process\.(?:argv|stdout|stderr|env\.(?!PATH))/;
    expect(others.filter(({ text }) => direct.test(codeOnly(text))).map(({ path }) => path)).toEqual([]);
  });
});

describe("the command", () => {
  it("prints only JSON, its progress apart, and says that a quick run has too few samples", () => {
    const { status, stdout, stderr } = bench(["storage", "--quick", "--json", "--rows", "10"]);
    expect(stderr).toMatch(/^\[\d+:\d\d\] round 1 of 1$/m);
    expect(JSON.parse(stdout)).toMatchObject({ bench: "storage", warning: expect.stringContaining("too few samples") });
    expect(status).toBe(0);
  });

  it.each([
    [["http", "--quik"], /'--quik'.*http takes .*--quick.*--stored/],
    [["http", "--stored", "2M"], /--stored takes a whole number/],
    [["http", "--stored", "99"], /--stored must be at least 100/],
    [["join", "--data", "no-such"], /there is no no-such.data.db/],
    [["http", "homes"], /Unexpected argument 'homes'/],
    [["before", "--workload", "cold"], /--workload takes one of new, hot, mixed/],
    [["wan", "--quick", "--publish"], /--publish needs a full run/],
    [["figures", "--quick"], /needs full runs/],
    [["figures", "flood"], /'flood' has no table in the manual/],
    [["scaling", "--nodes", "3"], /--nodes must be more than 3/],
    [["toString"], /usage: /],
    [["chart", "no-such.json"], /no-such.json is no report/],
  ])("refuses %j", (args, message) => {
    expect(bench(args)).toMatchObject({ status: 2, stdout: "", stderr: expect.stringMatching(message) });
  });

  it("names a peer that is missing", () => {
    const stderr = expect.stringContaining("needs `etcd`");
    expect(bench(["http", "--quick"], { PATH: dir })).toMatchObject({ status: 2, stdout: "", stderr });
  });
});

describe("chart", () => {
  const names = ["Starling", "PostgreSQL", "etcd"];
  const outcomes = [1.5, 1, 3].map((p50Ms, i) => {
    const generatorBusy = i === 1 ? 0.95 : 0.2;
    return { name: names[i], processorUs: 100, diskBytes: 2_500, perSecond: 1_234, p50Ms, p99Ms: 5, generatorBusy };
  });
  const atRest = { processorMsPerSecond: 1, residentBytes: 2e6, openFiles: 3, firstDayBytes: 800, laterBytes: 300 };
  const rest = names.map((name) => ({ name, ...atRest }));
  const results = { stored: 10, records: 20, loads: { "PUT, one client": outcomes }, rest };
  const report = { machine: "a & b", commit: "c0ffee", peers: [], figures: [{ name: "a", value: 12, unit: "ms" }] };
  const MANUAL = "docs/reference/benchmarks.md";
  const root = join(dir, "root");
  const page = (path: string): string => readFileSync(join(root, path), "utf8");

  function fileOf(bench: string, more: object = {}): string {
    const file = join(dir, `${bench}.json`);
    writeFileSync(file, JSON.stringify({ bench, ...report, ...more }));
    return file;
  }

  it("rewrites the manual, draws bars in proportion, and marks a rate that the load generator limits", () => {
    mkdirSync(join(root, "docs/images"), { recursive: true });
    cpSync(join(ROOT, MANUAL), join(root, MANUAL));
    expect(bench(["chart", fileOf("http", { results }), fileOf("large"), "--root", root]).status).toBe(0);
    expect(page(MANUAL)).toContain("| PUT, one client | Starling | 100 | 1.5 | 5 | 1,234 | 2.5 | 20 % |");
    expect(page(MANUAL)).toContain("| PostgreSQL | 100 | 1 | 5 | at least 1,234 | 2.5 | 95 % |");
    expect(page(MANUAL)).toContain("| a | 12 ms |\n\nMeasured at commit c0ffee on a & b.\n<!-- end -->");
    const svg = page("docs/images/requests.svg");
    const widths = [...svg.matchAll(/width="(\d+)" height="20"/g)].map(([, width]) => Number(width));
    expect(widths.slice(0, 3)).toEqual([55, 37, 110]);
    expect(svg).toContain("a &amp; b");
  });

  it.each([
    ["a quick run", "large", { warning: "too few samples" }, "too few samples"],
    ["a benchmark that has no place in the manual", "flood", {}, "has no comments <!-- flood -->"],
  ])("refuses %s", (_, name, more, message) => {
    expect(bench(["chart", fileOf(name, more)])).toMatchObject({ status: 2, stderr: expect.stringContaining(message) });
  });
});

interface Seen {
  /** The request without what differs from one to the next. */
  readonly shape: string;
  readonly url: string;
  readonly idempotencyKey: unknown;
  readonly body: string;
}

async function seenOf(request: IncomingMessage): Promise<Seen> {
  const { method, url = "", headers } = request;
  const names = Object.keys(headers).filter((name) => name !== "content-length");
  return {
    shape: `${method} ${url.replace(/[\da-f]{16}/, "KEY").replace(/\?$/, "")} ${headers["content-type"]} ${names.sort()}`,
    url,
    idempotencyKey: headers["idempotency-key"],
    body: (await request.toArray()).join(""),
  };
}

/** Returns the requests that reach a server which answers like a node. */
async function recorded(send: (url: string) => Promise<unknown>): Promise<Seen[]> {
  const seen: Seen[] = [];
  const server = createServer((request, response) => {
    const answer = (one: Seen): void => {
      seen.push(one);
      const headers = { "starling-node": "a", "starling-session": "token", "content-type": "application/json" };
      response.writeHead(request.method === "GET" ? 200 : 204, headers).end("1");
    };
    seenOf(request).then(answer, () => {}); // wrk ends in the middle of a request
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  await send(`http://127.0.0.1:${(server.address() as AddressInfo).port}`).finally(() => server.close());
  server.closeAllConnections();
  return seen;
}

/** The shapes of a first PUT, and of a PUT, a GET and a DELETE with a session. */
async function shapesOfLibrary(): Promise<string[]> {
  const seen = await recorded(async (url) => {
    const record = connect({ nodes: [url] })
      .bucket("bench")
      .at(KEY);
    await record.set("first");
    await record.set("with a session");
    await record.get();
    await record.delete();
  });
  return seen.map(({ shape }) => shape);
}

it("the load generator of `http` sends what the client library sends", async () => {
  const { connectStarling } = await built("starling");
  const seen = await recorded(async (url) => {
    const client = await connectStarling(url);
    await client.put(KEY, "1");
    await client.put(KEY, "2");
    await client.get(KEY);
  });
  expect(seen.map(({ shape }) => shape)).toEqual((await shapesOfLibrary()).slice(0, 3));
});

const HAS_WRK = (process.env.PATH ?? "").split(":").some((folder) => existsSync(join(folder, "wrk")));

describe.skipIf(!HAS_WRK)("the workloads (skipped without wrk)", () => {
  it("send what the client library sends, and repeat no key, value or Idempotency-Key in a second run", async () => {
    const { wrk } = await built("wrk");
    const ofWrk = await recorded(async (url) => {
      const load = wrk(url, scriptOf("mixed", "bench", { stored: 100 }), 4);
      for (let requests = 0, runs = 0; runs < 2 || requests < 1_000; runs++)
        requests = (await load(1 + (runs >> 1))).requests;
    });
    const shapes = new Set(ofWrk.map(({ shape }) => shape));
    const [, ...withSession] = await shapesOfLibrary();
    expect(withSession.map((shape) => shapes.has(shape) || shape)).toEqual([true, true, true]);
    expect(ofWrk.some(({ url }) => url.startsWith("/v1/kv/bench?values&"))).toBe(true);
    const puts = ofWrk.filter(({ shape }) => shape.startsWith("PUT"));
    for (const part of ["url", "body", "idempotencyKey"] as const)
      expect(new Set(puts.map((put) => put[part])).size, part).toBe(puts.length);
    expect(new Set(puts.map(({ body }) => JSON.stringify(JSON.parse(body)).length))).toEqual(new Set([100]));
  });
});
