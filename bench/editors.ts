import { spawn } from "node:child_process";
import { cpus } from "node:os";
import { type Editor, openHocuspocus } from "./clients.ts";
import { installHocuspocus, startHocuspocus, startRedis } from "./hocuspocus.ts";
import { type Figure, machineLine, percentile, type Report } from "./machine.ts";
import { answers, type Member, sleep, somePort } from "./member.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";
import { Way } from "./way.ts";

// Question: how soon does an edit show at an editor in another region?
// Peer: two of Hocuspocus' own servers with Redis between them; the same provider as client.
// Two regions, 40 ms apart one way, and a bit, as timers are late: gossip's probes say how much. Redis is in the first one.
// Edits go back and forth, at each system in turn.
// Run: npm run -s bench -- editors [--edits 200]     needs redis-server

const SIZE = planOf("editors").sizes;
const ONE_WAY_MS = 40;
/** After the address of a node, and the bucket. */
const PATH = "/v1/hocuspocus/notes";

/** Idle processors of a virtual machine take a ms to wake, at each step of an edit. These keep them awake, and give way to all. */
function keepAwake(): () => void {
  const program = 'require("node:os").setPriority(19); for (;;);';
  const idlers = cpus().map(() => spawn(process.execPath, ["-e", program], { stdio: "ignore" }));
  const end = (): void => idlers.forEach((idler) => void idler.kill());
  process.once("exit", end);
  return end;
}

export async function run(): Promise<Report> {
  const { edits } = SIZE;
  progress("installing Hocuspocus, and starting the servers");
  const peer = installHocuspocus();
  const letSleep = keepAwake();
  const figures = await latencies(edits).finally(letSleep);
  return {
    bench: "editors",
    question: "how soon does an edit show at an editor in another region, 40 ms away?",
    machine: machineLine(),
    peers: [`${peer} with its Redis extension`],
    method: ["processors that are kept awake"],
    figures,
  };
}

async function latencies(edits: number): Promise<Figure[]> {
  const settings = (): string[] => ["--dev.enabled", "true"];
  const { seen, oneWayMs } = await withNodes(
    ["eu", "us"],
    async (nodes) => {
      for (const { url } of nodes) await delay(url);
      return withHocuspocus(async (servers) => {
        const starling = await Promise.all(nodes.map(({ url }) => openHocuspocus(socketOf(url) + PATH, "shared")));
        const hocuspocus = await Promise.all(servers.map(({ url }) => openHocuspocus(socketOf(url), "shared")));
        progress(`${edits} edits at each system`);
        const seen: [number[], number[]] = [[], []];
        for (let i = 0; i < edits; i++)
          for (const [k, editors] of [starling, hocuspocus].entries())
            seen[k]?.push(await showsAfterMs(i % 2 === 0 ? editors : editors.toReversed()));
        for (const editor of [...starling, ...hocuspocus]) editor.close();
        return { seen, oneWayMs: await oneWay(nodes[0]) };
      });
    },
    { settings },
  );
  const [ours, theirs] = seen;
  const figure = (name: string, values: readonly number[], p: number): Figure => ({
    name: `${name}: from one editor to the other, p${p}`,
    value: percentile(values, p / 100),
    unit: "ms",
  });
  return [
    { name: "the way from one region to the other", value: oneWayMs, unit: "ms" },
    { ...figure("Starling", ours, 50), aim: { atMost: Number((1.1 * oneWayMs + 5).toFixed(1)) } },
    figure("Starling", ours, 90),
    figure("Hocuspocus", theirs, 50),
    figure("Hocuspocus", theirs, 90),
  ];
}

async function oneWay(from: BenchNode | undefined): Promise<number> {
  const response = await fetch(`${from?.url}/cluster/rtt?to=us`);
  const { measuredMs } = (await response.json()) as { measuredMs: number | null };
  if (measuredMs === null) throw new Error("gossip has not probed the other region yet");
  return measuredMs / 2;
}

const socketOf = (url: string): string => url.replace("http", "ws");

async function delay(url: string): Promise<void> {
  const body = JSON.stringify({ delayMs: { "eu-us": ONE_WAY_MS } });
  const headers = { "content-type": "application/json" };
  const response = await fetch(`${url}/v1/dev/network`, { method: "PUT", headers, body });
  if (!response.ok) throw new Error(await response.text());
}

async function withHocuspocus<T>(run: (servers: readonly Member[]) => Promise<T>): Promise<T> {
  const port = somePort(14_000);
  const redis = startRedis(port);
  const way = await Way.open(port + 1, port, ONE_WAY_MS);
  const servers = [port, way.port].map((at, i) => startHocuspocus(`server ${i}`, { port: port + 2 + i, redis: at }));
  try {
    for (const { url } of servers) await answers(url);
    return await run(servers);
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
    way.close();
    await redis.stop();
  }
}

/** One types a letter, the other sees it. A pause before: nobody types without any. */
async function showsAfterMs([from, to]: readonly Editor[]): Promise<number> {
  if (!from || !to) throw new Error("two editors");
  await sleep(20 + 60 * Math.random());
  const { length } = to.text;
  const shown = new Promise<number>((resolve) => to.text.observe(() => resolve(performance.now())));
  const writtenMs = performance.now();
  from.text.insert(length, "x");
  return (await shown) - writtenMs;
}
