import { Agent, get } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { warmUp } from "./load.ts";
import { type Figure, latencyFigures, machineLine, type Report } from "./machine.ts";
import { type Member, somePort, until } from "./member.ts";
import { residentBytesOf } from "./memory.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { nth, planOf, progress } from "./plan.ts";
import { wrk } from "./wrk.ts";

// Question: how soon do clients of the service registry hear of a change and of a dead node, and what do heartbeats and watches cost?
// Peer: none. Consul doesn't come as a package.
// Run: npm run -s bench -- gateways   (needs Debian's wrk)

const SIZE = planOf("gateways").sizes;

const BASE_PORT = somePort(24_000);
const NAMES = ["a", "b", "c"];
const bindOf = (name: string): string => `127.0.0.1:${BASE_PORT + NAMES.indexOf(name)}`;
const urlOf = (name: string, path: string): string => `http://${bindOf(name)}${path}`;

async function register(name: string, service: object): Promise<void> {
  const answer = await fetch(urlOf(name, "/v1/agent/service/register"), {
    method: "PUT",
    body: JSON.stringify(service),
  });
  if (!answer.ok) throw new Error(await answer.text());
}

async function indexOf(url: string): Promise<string> {
  const answer = await fetch(url);
  await answer.arrayBuffer();
  return answer.headers.get("x-consul-index") ?? "";
}

async function acrossRegions(): Promise<Figure[]> {
  progress("watches in another region");
  const web = urlOf("c", "/v1/health/service/web?dc=a");
  const ms: number[] = [];
  for (let port = 1, index = await indexOf(web); port <= SIZE.changes; port++) {
    const watch = indexOf(`${web}&index=${index}`);
    await sleep(10);
    const startedMs = performance.now();
    [index] = await Promise.all([watch, register("a", { Name: "web", Port: port })]);
    ms.push(performance.now() - startedMs);
  }
  return latencyFigures("from a registration to a watch in another region", ms, 100);
}

const megabytesOf = (node: Member): number => residentBytesOf(node) / 1e6;

async function watches(node: Member): Promise<Figure> {
  progress("open watches");
  const [before, agent] = [megabytesOf(node), new Agent()];
  for (let n = 0; n < SIZE.watches; n++) {
    const url = urlOf(node.name, `/v1/health/service/s${n}`);
    get(`${url}?index=${await indexOf(url)}`, { agent }).on("error", () => {});
  }
  await sleep(1_000);
  const value = megabytesOf(node) - before;
  agent.destroy();
  return { name: `memory for ${SIZE.watches} open watches`, value, unit: "MB", aim: { atMost: 100 } };
}

async function heartbeats(node: Member): Promise<Figure[]> {
  progress("heartbeats");
  for (let n = 0; n < 100; n++) await register(node.name, { Name: `s${n}`, Check: { TTL: "10m", Status: "passing" } });
  const writes = async (): Promise<number> =>
    Number(/^starling_writes_total (\d+)/m.exec(await (await fetch(`${node.url}/metrics`)).text())?.[1]);
  const before = await writes();
  const script = `local n = 0\nrequest = function() n = n + 1; return wrk.format("PUT", "/v1/agent/check/pass/service:s" .. (n % 100)) end`;
  const load = wrk(urlOf(node.name, ""), script);
  await warmUp(load, SIZE.warmUp);
  const { perSecond } = await load(SIZE.seconds);
  return [
    { name: "heartbeats", value: perSecond, unit: "req/s", aim: { atLeast: 10_000 } },
    { name: "writes because of them", value: (await writes()) - before, unit: "", aim: { atMost: 0 } },
  ];
}

async function deaths([node]: readonly BenchNode[]): Promise<Figure> {
  const isEverywhere = (count: number) => async (): Promise<boolean> => {
    const ask = async (name: string): Promise<unknown[]> =>
      (await fetch(urlOf(name, "/v1/health/service/web?passing"))).json() as Promise<unknown[]>;
    return (await Promise.all(["b", "c"].map(ask))).every(({ length }) => length === count);
  };
  for (const [i, name] of NAMES.entries()) await register(name, { Name: "web", Port: i + 1 });
  const ms: number[] = [];
  for (let round = 0; round < SIZE.kills; round++) {
    progress(nth("kill", round, SIZE.kills));
    await until("all instances pass", isEverywhere(3), 30_000);
    await sleep(2_000);
    await node?.kill();
    const killedMs = performance.now();
    await until("the dead node's instance has left", isEverywhere(2), 30_000);
    ms.push(performance.now() - killedMs);
    node?.startAgain();
  }
  const note = `in each round ${ms.map(Math.round).join(", ")}`;
  return {
    name: "from kill -9 until no other node lists the instance, longest",
    value: Math.max(...ms),
    unit: "ms",
    aim: { atMost: 5_000 },
    note,
  };
}

export async function run(): Promise<Report> {
  const settings = (name: string): string[] => ["--consul.bind", bindOf(name)];
  const ofRegions = async ([node]: BenchNode[]): Promise<Figure[]> => [
    ...(await acrossRegions()),
    await watches(node as Member),
    ...(await heartbeats(node as Member)),
  ];
  return {
    bench: "gateways",
    question: "how soon does the service registry tell of changes?",
    machine: machineLine(),
    peers: [],
    figures: [
      ...(await withNodes(NAMES, ofRegions, { settings })),
      await withNodes(NAMES, deaths, { settings, region: "eu" }),
    ],
  };
}
