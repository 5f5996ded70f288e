import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { BASE_LEVEL, LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { ANSWER_MS, json, MAIN, until } from "./cluster.ts";
import { starlingWith } from "./command.ts";
import { freeBase, startDev } from "./dev-cluster.ts";
import { earlierRelease, whyNotBuildable } from "./earlier-release.ts";
import { NEWEST_RELEASE } from "./released/releases.ts";

// Each earlier release is killed during a network partition, with entries on both sides that the other side hasn't received. This release
// then starts on the same directories. The expected values follow from the requests that the old nodes have acknowledged.

const RELEASES = [
  { commit: "c681ab2", level: 1 },
  { commit: "3cde86f", level: 2 },
  { commit: "09f2954", level: 3 },
  { commit: "f0dddec", level: 4 },
  { commit: "ac4463c", level: 5 },
  { commit: NEWEST_RELEASE, level: 6 },
];
const NODES = ["eu", "us", "ap"] as const;
type Node = (typeof NODES)[number];
const HOUR_MS = 3_600_000;

interface Reply {
  readonly status: number;
  readonly text: string;
  readonly headers: Headers;
}

/** The nodes of a dev cluster, each started by itself. */
class Nodes {
  readonly #folder = mkdtempSync(join(tmpdir(), "starling-stopped-"));
  readonly #running = new Map<Node, ChildProcess>();
  #urls: readonly string[] = [];

  /** Lets the release make the cluster, and starts its nodes again. */
  async create(main: string): Promise<void> {
    onTestFinished(async () => {
      await this.kill(...NODES);
      rmSync(this.#folder, { recursive: true, force: true });
    });
    const dev = await startDev(process.execPath, [
      main,
      "dev",
      "--data",
      this.#folder,
      "--ports",
      `${await freeBase()}`,
    ]);
    this.#urls = dev.urls;
    dev.child.kill("SIGTERM");
    await dev.ended;
    await this.start(main, ...NODES);
  }

  url(node: Node): string {
    return this.#urls[NODES.indexOf(node)] ?? "";
  }

  async start(main: string, ...nodes: Node[]): Promise<void> {
    for (const node of nodes) {
      const args = [main, "node", "--config", join(this.#folder, node, "node.toml")];
      this.#running.set(node, spawn(process.execPath, args, { stdio: ["ignore", "ignore", "ignore", "ipc"] }));
    }
    for (const node of nodes) await this.untilOk(node, "/health/live");
  }

  async kill(...nodes: Node[]): Promise<void> {
    const children = nodes.flatMap((node) => this.#running.get(node) ?? []).filter(({ exitCode }) => exitCode === null);
    const ended = children.map((child) => once(child, "exit"));
    for (const child of children) child.kill("SIGKILL");
    for (const node of nodes) this.#running.delete(node);
    await Promise.all(ended);
  }

  async ask(node: Node, path: string, request?: RequestInit): Promise<Reply> {
    const response = await fetch(this.url(node) + path, request);
    return { status: response.status, text: await response.text(), headers: response.headers };
  }

  /** Sends the request once, and expects it to succeed. */
  async ok(node: Node, path: string, request?: RequestInit): Promise<Reply> {
    const reply = await this.ask(node, path, request);
    expect(reply.status, `${node} ${path}: ${reply.text}`).toBeLessThan(300);
    return reply;
  }

  untilOk(node: Node, path: string, request?: RequestInit): Promise<void> {
    return until(`${node} ${path}`, async () => (await this.ask(node, path, request)).status < 300, ANSWER_MS);
  }

  async level(node: Node): Promise<number | undefined> {
    return JSON.parse((await this.ask(node, "/cluster/upgrade")).text).featureLevel;
  }
}

const op = (body: object, key?: string): RequestInit =>
  json("POST", { ops: [body] }, key === undefined ? {} : { "idempotency-key": key });
const SALE = op({ op: "decrement", by: 2 }, "sale");
const VISIT = op({ op: "increment", by: 10 }, "visit");

/** Writes with what the level has, before and during a network partition that cuts off `us`.
 *  @returns the value of each key after the two sides have merged */
async function writeApart(nodes: Nodes, level: number): Promise<Record<string, unknown>> {
  for (const node of NODES) {
    await nodes.untilOk(node, "/health/ready");
    await expect.poll(() => nodes.level(node)).toBe(level);
  }
  await nodes.ok("eu", "/v1/kv/b/gone", json("PUT", 1));
  await nodes.ok("eu", "/v1/kv/moving/k", json("PUT", "before"));
  if (level >= 2) {
    await nodes.ok("eu", "/v1/ops/b/session?ttl=1h&w=all", op({ op: "increment", by: 1 }));
    await nodes.untilOk("eu", "/v1/ops/b/stock?w=all", op({ op: "bound", value: 100, min: 0 }, "stock"));
    // This gets `us` a share of the stock.
    await nodes.untilOk("us", "/v1/ops/b/stock?w=all", op({ op: "decrement", by: 1 }, "first"));
  }
  const home = { regions: { eu: 1, us: 1 }, buckets: ["near-"], shards: 1 };
  if (level >= 3) await nodes.untilOk("eu", "/cluster/homes/near?timeoutMs=20000", json("PUT", home));
  for (const node of NODES) for (const key of ["b/gone", "moving/k"]) await nodes.untilOk(node, `/v1/kv/${key}`);

  const cut = [
    ["us", "eu"],
    ["us", "ap"],
  ];
  for (const node of NODES) await nodes.ok(node, "/v1/dev/network", json("PUT", { cut }));
  await nodes.ok("us", "/v1/kv/b/gone", { method: "DELETE" });
  for (const [node, ttl] of [
    ["eu", "2h"],
    ["us", "3h"],
  ] as const) {
    await nodes.ok(node, `/v1/kv/b/${node}`, json("PUT", node));
    await nodes.ok(node, "/v1/kv/b/both", json("PUT", node));
    await nodes.ok(node, "/v1/ops/b/visits", op({ op: "increment", by: 1 }));
    if (level < 2) continue;
    await nodes.ok(node, "/v1/ops/b/visits", VISIT);
    await nodes.ok(node, "/v1/ops/b/stock", SALE);
    await nodes.ok(node, `/v1/ops/b/session?ttl=${ttl}`, op({ op: "increment", by: 1 }));
  }
  // The move can't end while a holder is cut off.
  if (level >= 3) await nodes.untilOk("eu", "/v1/buckets/moving/move", json("POST", { to: "near" }));
  expect((await nodes.ask("eu", "/v1/kv/b/us")).status).toBe(404);
  const always = { "b/gone": null, "b/eu": "eu", "b/us": "us", "b/both": "us", "moving/k": "before" };
  return level < 2 ? { ...always, "b/visits": 2 } : { ...always, "b/visits": 12, "b/stock": 97, "b/session": 3 };
}

async function expectValues(nodes: Nodes, at: readonly Node[], expected: Record<string, unknown>): Promise<void> {
  for (const node of at) {
    const read = async (key: string): Promise<[string, unknown]> => {
      const { status, text } = await nodes.ask(node, `/v1/kv/${key}`);
      return [key, status === 404 ? null : JSON.parse(text)];
    };
    await expect
      .poll(async () => Object.fromEntries(await Promise.all(Object.keys(expected).map(read))))
      .toEqual(expected);
    const { conflicts } = JSON.parse((await nodes.ok(node, "/v1/conflicts?bucket=b")).text);
    expect(conflicts.map(({ key }: { key: string }) => key)).toEqual(["both"]);
  }
}

/** While an old member runs, new nodes serve nothing and name that member. */
async function expectToWaitFor(nodes: Nodes, old: Node, at: readonly Node[]): Promise<void> {
  for (const node of at) {
    await expect.poll(async () => (await nodes.ask(node, "/health/ready")).text).toContain(`It waits for ${old}:`);
    for (const request of [undefined, json("PUT", "too early")])
      expect(await nodes.ask(node, "/v1/kv/b/eu", request)).toMatchObject({
        status: 503,
        text: expect.stringContaining("serves no data until"),
      });
  }
}

test.for(RELEASES)(
  "the unsent writes of $commit merge, also if a node is killed during the opening",
  async ({ commit, level }, { skip }) => {
    const why = whyNotBuildable(commit);
    if (why !== null) skip(`no upgrade from ${commit} is tried: ${why}`);
    const released = await earlierRelease(commit);
    const nodes = new Nodes();
    await nodes.create(released);
    const expected = await writeApart(nodes, level);
    await nodes.kill(...NODES);

    await Promise.all([nodes.start(MAIN, "eu", "us"), nodes.start(released, "ap")]);
    if (level < BASE_LEVEL) {
      await expectToWaitFor(nodes, "ap", ["eu", "us"]);
      const run = await starlingWith(
        { STARLING_NODE: nodes.url("ap") },
        ["upgrade", "run", "--with", "true"],
        ANSWER_MS,
      );
      expect(run).toMatchObject({ code: 1, stderr: expect.stringContaining("stop all nodes") });
      expect((await nodes.ask("ap", "/v1/kv/b/us")).status).not.toBe(200);
    }
    await nodes.kill("ap");
    await nodes.start(MAIN, "ap");
    // `us` is the only node with some of the writes.
    await until("the cluster opens", async () => (await nodes.level("us")) === BASE_LEVEL, ANSWER_MS);
    await nodes.kill("us");
    await nodes.start(MAIN, "us");
    await expectValues(nodes, NODES, expected);

    if (level >= 2) {
      const expires = Date.parse((await nodes.ok("eu", "/v1/kv/b/session")).headers.get("starling-expires") ?? "");
      expect(Math.round((expires - Date.now()) / HOUR_MS)).toBe(3);
      // The receipts of the old release still answer retries.
      await nodes.ok("ap", "/v1/ops/b/visits?w=all", VISIT);
      await nodes.ok("ap", "/v1/ops/b/stock?w=all", SALE);
    }
    if (level >= 3)
      await expect
        .poll(async () => JSON.parse((await nodes.ask("eu", "/v1/buckets/moving/move")).text))
        .toMatchObject({ to: "near", state: "done" });
    await nodes.untilOk("eu", "/cluster/upgrade/finalize", json("POST", { level: LEVEL_KNOWN }));
    for (const node of NODES) await expect.poll(() => nodes.level(node)).toBe(LEVEL_KNOWN);
    await expectValues(nodes, NODES, expected);
  },
);

test("a cluster opens once its lost member is removed", async ({ skip }) => {
  const why = whyNotBuildable("3cde86f");
  if (why !== null) skip(`no upgrade from 3cde86f is tried: ${why}`);
  const nodes = new Nodes();
  await nodes.create(await earlierRelease("3cde86f"));
  const expected = await writeApart(nodes, 2);
  await nodes.kill(...NODES);
  await nodes.start(MAIN, "eu", "us");
  await expectToWaitFor(nodes, "ap", ["eu", "us"]);
  const remove = ["cluster", "remove", "ap", "--cluster", "dev"];
  await expect
    .poll(() => starlingWith({ STARLING_NODE: nodes.url("eu") }, remove, ANSWER_MS), { interval: 1_000 })
    .toMatchObject({ code: 0 });
  await expectValues(nodes, ["eu", "us"], expected);
});
