import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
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
    [["http", "homes"], /Unexpected argument 'homes'/],
    [["before", "--workload", "cold"], /--workload takes one of new, hot, mixed/],
    [["toString"], /usage: /],
    [["chart", "no-such.json"], /no-such.json is no report/],
  ])("refuses %j", (args, message) => {
    expect(bench(args)).toMatchObject({ status: 2, stdout: "", stderr: expect.stringMatching(message) });
  });

  it("names a peer that is missing", () => {
    // Any program that answers `--version` stands in for wrk.
    symlinkSync(process.execPath, join(dir, "wrk"));
    const stderr = expect.stringContaining("needs `etcd`");
    expect(bench(["http", "--quick"], { PATH: dir })).toMatchObject({ status: 2, stdout: "", stderr });
  });
});

describe("the chart", () => {
  const cost = (name: string, processorUs: number) => ({
    name,
    processorUs,
    perSecond: 1_234,
    p99Ms: 5,
    diskBytes: 2_500,
  });
  const writes = [cost("Starling", 150), cost("PostgreSQL", 100), cost("etcd", 300)];
  const results = { stored: 10, writes, writesOfThree: [], loads: [], reads: writes, loopDelayMs: 1 };
  const file = join(dir, "http.json");

  it("has bars in proportion, and its tables say which aim was missed", () => {
    writeFileSync(file, JSON.stringify({ bench: "http", machine: "a & b", results }));
    const { stdout } = bench(["chart", file, join(dir, "chart.svg")]);
    expect(stdout).toContain("| PostgreSQL | 100 | 1,234 | 5.0 | 2.5 | 1.50 × (aim 1.2: **missed**) |");
    expect(stdout).toContain("| etcd | 300 | 1,234 | 5.0 | 2.5 | 0.50 × (aim 0.65) |");
    const svg = readFileSync(join(dir, "chart.svg"), "utf8");
    const widths = [...svg.matchAll(/width="(\d+)" height="20"/g)].map(([, width]) => Number(width));
    expect(widths.slice(0, 3)).toEqual([55, 37, 110]);
    expect(svg).toContain("a &amp; b");
  });

  it("of a quick run is kept out of the manual", () => {
    writeFileSync(file, JSON.stringify({ bench: "http", machine: "", warning: "too few samples", results }));
    expect(bench(["chart", file])).toMatchObject({ status: 2, stderr: expect.stringContaining("too few samples") });
  });
});

const HAS_WRK = (process.env.PATH ?? "").split(":").some((folder) => existsSync(join(folder, "wrk")));

describe.skipIf(!HAS_WRK)("the workloads (skipped without wrk)", () => {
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

  it("send what the client library sends, and repeat no key, value or Idempotency-Key in a second run", async () => {
    const ofLibrary = await recorded(async (url) => {
      const record = connect({ nodes: [url] })
        .bucket("b")
        .at("0123456789abcdef");
      await record.set("first");
      await record.set("with a session");
      await record.get();
      await record.delete();
    });
    const { wrk } = await built("wrk");
    const ofWrk = await recorded(async (url) => {
      const load = wrk(url, scriptOf("mixed", "b", { stored: 100 }), 4);
      for (let requests = 0, runs = 0; runs < 2 || requests < 1_000; runs++)
        requests = (await load(1 + (runs >> 1))).requests;
    });
    const shapes = new Set(ofWrk.map(({ shape }) => shape));
    const [, ...withSession] = ofLibrary.map(({ shape }) => shape);
    expect(withSession.map((shape) => shapes.has(shape) || shape)).toEqual([true, true, true]);
    expect(ofWrk.some(({ url }) => url.startsWith("/v1/kv/b?values&"))).toBe(true);
    const puts = ofWrk.filter(({ shape }) => shape.startsWith("PUT"));
    for (const part of ["url", "body", "idempotencyKey"] as const)
      expect(new Set(puts.map((put) => put[part])).size, part).toBe(puts.length);
    expect(new Set(puts.map(({ body }) => JSON.stringify(JSON.parse(body)).length))).toEqual(new Set([100]));
  });
});
