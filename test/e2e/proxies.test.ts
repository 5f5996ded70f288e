import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { json, RealCluster, until } from "./cluster.ts";
import { KINDS, ProxyProcess, programOf } from "./proxy-programs.ts";

// What stands between clients and nodes elsewhere, as it is installed. Each request may come to another node.

const ANSWER_MS = 30_000;
/** nginx names its upstream in `Host`. */
const SETTINGS = { STARLING_CLIENT_NAMES: "starling", STARLING_LIMITS_IDLE_TIMEOUT: "620s" };

let cluster: RealCluster;

beforeAll(async () => {
  // These proxies speak HTTP to the nodes behind them.
  cluster = await RealCluster.make(["eu", "us", "ap"], { secured: false });
  // Three at once take a busy machine longer than one of them may.
  for (const { name } of cluster.nodes) await cluster.start(name, SETTINGS);
  const isReady = async ({ url }: { readonly url: string }): Promise<boolean> =>
    (await fetch(`${url}/health/ready`)).ok;
  await until("all ready", async () => (await Promise.all(cluster.nodes.map(isReady))).every(Boolean), 60_000);
});

afterAll(() => cluster?.stopAll());

it("a connection is kept for as long as the node is told", async () => {
  const { headers } = await fetch(`${cluster.node("eu").url}/v1/kv/b/none`);
  expect(headers.get("keep-alive")).toBe("timeout=620");
});

for (const kind of KINDS)
  describe.skipIf(programOf(kind) === null)(`behind ${kind.name} (skipped without it)`, { timeout: 120_000 }, () => {
    let proxy: ProxyProcess;
    const at = (path: string, init?: RequestInit): Promise<Response> => fetch(`${proxy.url}${path}`, init);
    const bucket = `/v1/kv/${kind.name}`;

    beforeAll(async () => {
      proxy = await ProxyProcess.start(kind, cluster.nodes);
    });

    afterAll(() => proxy?.stop());

    it("what was missing or old before a write is not answered after it", async () => {
      expect((await at(`${bucket}/k`)).status).toBe(404);
      for (const value of ["first", "second"]) {
        const written = await at(`${bucket}/k`, json("PUT", value));
        expect(written.status).toBe(204);
        const headers = { "starling-session": written.headers.get("starling-session") ?? "" };
        const read = await at(`${bucket}/k?r=session&timeoutMs=30000`, { headers });
        expect([read.status, await read.json()]).toEqual([200, value]);
        // Asked as everybody asks: nothing that was kept on the way comes back.
        await until("all nodes answer it", async () => (await (await at(`${bucket}/k`)).json()) === value, ANSWER_MS);
      }
    });

    it("events arrive as they happen", async () => {
      const { version } = (await (await at("/v1/config")).json()) as { version: number };
      const ended = new AbortController();
      const streams = ["/cluster/events", `/v1/config?watch&since=${version}`].map((path) =>
        at(path, { signal: ended.signal }),
      );
      const heard = streams.map(async (opening) => {
        const reader = (await opening).body?.pipeThrough(new TextDecoderStream()).getReader();
        for (let text = ""; ;) {
          text += (await reader?.read())?.value ?? "";
          if (text.includes("set-policy")) return true;
        }
      });
      await Promise.all(streams);
      expect((await at(`/v1/policies/${kind.name}`, json("PUT", { show: "siblings" }))).status).toBe(200);
      expect(await Promise.all(heard)).toEqual([true, true]);
      ended.abort();
    });

    it("a value of the largest size passes both ways, byte by byte", async () => {
      const body = randomBytes(2 ** 20);
      const written = await at(`${bucket}/large`, { method: "PUT", body });
      expect(written.status).toBe(204);
      const headers = { "starling-session": written.headers.get("starling-session") ?? "" };
      const read = await at(`${bucket}/large?r=session&timeoutMs=30000`, { headers });
      expect(Buffer.from(await read.arrayBuffer()).equals(body)).toBe(true);
    });

    it("tags hold: one that was made weak on the way is named, and good again without its W/", async () => {
      const page = { method: "PUT", headers: { "content-type": "text/html" }, body: "<p>text</p>".repeat(1_000) };
      expect((await at(`${bucket}/page`, page)).status).toBe(204);
      await cluster.converged();
      const tag = (await at(`${bucket}/page`)).headers.get("etag") ?? "";
      expect((await at(`${bucket}/page`, { headers: { "if-none-match": tag } })).status).toBe(304);
      expect(tag.startsWith("W/")).toBe(kind.name === "nginx");
      const replace = (ifMatch: string): Promise<Response> =>
        at(`${bucket}/page`, { ...page, headers: { ...page.headers, "if-match": ifMatch } });
      if (tag.startsWith("W/")) {
        const refused = await replace(tag);
        const { detail } = (await refused.json()) as { detail: string };
        expect([refused.status, detail]).toEqual([412, expect.stringContaining(tag)]);
      }
      expect((await replace(tag.replace("W/", ""))).status).toBe(204);
    });

    if (kind.name === "haproxy")
      it("its checks take out the node that is down, and no other", async () => {
        await cluster.kill("ap");
        await until("ap is out", async () => proxy.said.includes("starling/ap is DOWN"), 60_000);
        expect(proxy.said).not.toMatch(/starling\/(?:eu|us) is DOWN/);
        const answers = await Promise.all(Array.from({ length: 10 }, () => at("/v1/kv/haproxy/k")));
        expect(new Set(answers.map(({ status }) => status))).toEqual(new Set([200]));
        await cluster.start("ap", SETTINGS);
        await until("ap is back", async () => proxy.said.includes("starling/ap is UP"), 60_000);
      });
  });
