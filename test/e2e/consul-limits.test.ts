import { createSocket } from "node:dgram";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { Agent, createServer, request } from "node:http";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { OWNED_MAX } from "../../src/api/consul/agent.ts";
import { WATCHES_MAX } from "../../src/api/consul/blocking-queries.ts";
import { encodeName } from "../../src/api/consul/dns-wire.ts";
import { concatBytes, fromHex } from "../../src/kernel/bytes.ts";
import { freePorts, MAIN, RealCluster } from "./cluster.ts";

// One node with a heap of 512 MB. SERVICES_AT_LIMITS=1 is the acceptance run: it has the manual's limits, needs Linux and 11,000 open
// files, and judges the processor time of each turn of the event loop.

const IS_AT_LIMITS = process.env.SERVICES_AT_LIMITS === "1";
const [INSTANCES, WATCHERS] = IS_AT_LIMITS ? [OWNED_MAX, WATCHES_MAX] : [100, 100];
const TURN_MS_MAX = 100;
const WEB = "health/service/web?passing";
const PATIENT = { timeout: IS_AT_LIMITS ? 1_200_000 : 180_000 };

interface Reply {
  readonly status: number;
  readonly index: string;
  readonly bytes: number;
  /** Empty unless it was asked for. */
  readonly text: string;
}

/** Starts the node for one test. */
async function measuredNode() {
  const cluster = await RealCluster.make(["n"], { secured: false });
  const [port = 0, dnsPort = 0, appPort = 0] = await freePorts(3);
  const agent = new Agent({ keepAlive: true });
  const app = createServer((_, response) => response.end()).listen({
    host: "127.0.0.1",
    port: appPort,
    backlog: 2_048,
  });
  const socket = createSocket("udp4");
  onTestFinished(async () => {
    agent.destroy();
    socket.close();
    app.close().closeAllConnections();
    await cluster.stopAll();
  });
  const turns = join(cluster.dir, "turns");
  const meter = IS_AT_LIMITS ? `--import ${join(dirname(MAIN), "../test/e2e/turn-meter.child.js")}` : "";
  const start = (): Promise<unknown> =>
    cluster.start("n", {
      STARLING_CONSUL_BIND: `127.0.0.1:${port}`,
      STARLING_DNS_BIND: `127.0.0.1:${dnsPort}`,
      NODE_OPTIONS: `--max-old-space-size=512 ${meter}`,
      TURNS_FILE: turns,
    });
  await start();
  await cluster.founded();
  const ask = (method: string, path: string, body?: object, keepsText = true): Promise<Reply> =>
    new Promise((resolve, reject) => {
      const asked = request({ host: "127.0.0.1", port, method, path: `/v1/${path}`, agent }, (answer) => {
        let [bytes, text] = [0, ""];
        const [status, index] = [answer.statusCode ?? 0, String(answer.headers["x-consul-index"])];
        answer.on("data", (part: Buffer) => {
          bytes += part.length;
          if (keepsText) text += part;
        });
        answer.on("error", reject).on("end", () => resolve({ status, index, bytes, text }));
      });
      asked.on("error", reject).end(body && JSON.stringify(body));
    });
  const longestMs: Record<string, number> = {};
  const phase = async (name: string, work: () => Promise<void>): Promise<void> => {
    writeFileSync(turns, "");
    await work();
    await ask("GET", "status/leader");
    longestMs[name] = Math.max(...readFileSync(turns, "utf8").split(" ").map(Number));
    if (IS_AT_LIMITS) console.log(name, longestMs[name]);
  };
  /** Resolves with the number of SRV records. */
  const askDns = async (text: string): Promise<number> => {
    const name = encodeName(`${text}.service.consul`) as Uint8Array;
    socket.send(concatBytes([fromHex("123401000001000000000000"), name, fromHex("00210001")]), dnsPort, "127.0.0.1");
    return ((await once(socket, "message"))[0] as Buffer).readUInt16BE(6);
  };
  const judge = (): void => {
    if (!IS_AT_LIMITS) return;
    console.log("the longest turns, in ms of processor time (0: below 20):", longestMs);
    expect(Math.max(...Object.values(longestMs))).toBeLessThanOrEqual(TURN_MS_MAX);
  };
  return { cluster, appPort, start, ask, askDns, phase, judge };
}

test(`${WATCHERS} watchers of ${INSTANCES} instances with probes all hear of a change`, PATIENT, async () => {
  const { appPort, ask, askDns, phase, judge } = await measuredNode();

  await phase("registering", async () => {
    // This process also is the application, and later too busy with reading to answer more probes.
    const Checks = [{ HTTP: `http://127.0.0.1:${appPort}/`, Interval: "1h", Timeout: "5m" }];
    const register = (n: number): Promise<Reply> =>
      ask("PUT", "agent/service/register", {
        Name: "web",
        ID: `web-${n}`,
        Port: n,
        Tags: [`a${n}`, `b${n}`, `c${n}`],
        Checks,
      });
    for (let n = 0; n < INSTANCES; n += 100) await Promise.all(Array.from({ length: 100 }, (_, i) => register(n + i)));
    const count = async (): Promise<number> => JSON.parse((await ask("GET", WEB)).text).length;
    await expect.poll(count, { ...PATIENT, interval: 500 }).toBe(INSTANCES);
  });
  await phase("listing", async () => {
    const paths = ["catalog/services", "catalog/service/web", "catalog/node/n", "health/state/any", "agent/checks"];
    for (const { text } of await Promise.all(paths.map((path) => ask("GET", path))))
      expect(JSON.parse(text)).toBeTruthy();
    for (let n = 0; n < 100; n++) expect(await askDns("web")).toBeGreaterThan(0);
  });
  const watches: Promise<Reply>[] = [];
  await phase("opening watches", async () => {
    const { index } = await ask("GET", WEB);
    for (let n = 1; n <= WATCHERS; n++) {
      watches.push(ask("GET", `${WEB}&index=${index}`, undefined, false));
      if (n % 100 === 0) await ask("GET", "status/leader");
    }
  });
  await phase("answering them", async () => {
    await ask("PUT", "agent/service/maintenance/web-0?enable=true");
    const replies = await Promise.all(watches);
    const now = await ask("GET", WEB);
    expect(JSON.parse(now.text)).toHaveLength(INSTANCES - 1);
    expect(new Set(replies.map(({ status, bytes }) => `${status} ${bytes}`))).toEqual(new Set([`200 ${now.bytes}`]));
  });
  judge();
});

/** A registration of nearly 64 KiB. A letter outside Latin-1 doubles what a text takes in memory. */
function largest(n: number, round: number): object {
  const filled = (text: string, length: number): string => `Ж${text}-`.padEnd(length, "X");
  const list = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
  return {
    Name: "web",
    ID: `web-${n}`,
    Port: n,
    Tags: [`own${n}`, ...list(127, (i) => filled(`${round}-${n}-${i}`, 128))],
    Meta: Object.fromEntries(list(64, (i) => [filled(`${n}-${i}`, 128), filled(`${round}-${n}-${i}`, 512)])),
    Checks: list(8, (i) => ({ TTL: "1h", Status: "passing", Notes: filled(`${n}-${i}`, 512) })),
  };
}

const LARGE = IS_AT_LIMITS ? OWNED_MAX : 10;

test(`${LARGE} instances with the most tags, metadata and checks are listed, changed and loaded`, PATIENT, async () => {
  const { cluster, start, ask, askDns, phase, judge } = await measuredNode();
  const forAll = async (put: (n: number) => Promise<Reply>): Promise<void> => {
    for (let n = 0; n < LARGE; n += 100) {
      const replies = await Promise.all(Array.from({ length: Math.min(100, LARGE) }, (_, i) => put(n + i)));
      expect(new Set(replies.map(({ status, text }) => `${status} ${text}`))).toEqual(new Set(["200 "]));
    }
  };
  const register = (round: number) => forAll((n) => ask("PUT", "agent/service/register", largest(n, round)));
  const count = async (tag: string): Promise<number> => JSON.parse((await ask("GET", `${WEB}&tag=${tag}`)).text).length;
  await phase("registering", () => register(0));
  await phase("catalog/services", async () => {
    expect(JSON.parse((await ask("GET", "catalog/services")).text).web).toHaveLength(LARGE * 128);
  });
  for (const path of [WEB, "health/state/any", "catalog/node/n"])
    await phase(path, async () =>
      expect((await ask("GET", path, undefined, false)).bytes).toBeGreaterThan(LARGE * 50_000),
    );
  await phase("by tag", async () => expect([await count("OWN1"), await count("x".repeat(128))]).toEqual([1, 0]));
  await phase("DNS", async () => {
    expect(await askDns("web")).toBeGreaterThan(0);
    expect([await askDns("own1.web"), await askDns("none.web")]).toEqual([1, 0]);
  });
  await phase("the operators' list", async () => {
    const { instances } = (await (await fetch(`${cluster.node("n").url}/v1/services`)).json()) as {
      instances: unknown[];
    };
    expect(instances).toHaveLength(LARGE);
  });
  await phase("registering anew", async () => {
    await register(1);
    expect(await count("own2")).toBe(1);
  });
  await phase("failing", async () => {
    await forAll((n) => ask("PUT", `agent/check/fail/service:web-${n}:1`));
    expect(await count("own3")).toBe(0);
  });
  await cluster.kill("n");
  await start();
  await phase("loading", async () => {
    const found = async (): Promise<string> => (await ask("GET", "health/service/web?tag=own4")).text;
    await expect.poll(found, { ...PATIENT, interval: 200 }).toContain('"web-4"');
  });
  judge();
});
