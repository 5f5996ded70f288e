import { type ChildProcess, spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { ANSWER_MS, freePorts, until } from "./cluster.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

/** The first port of a row of this worker's ports that is free for a dev cluster. Each region takes ten. */
export async function freeBase(regions = 3): Promise<number> {
  const count = 10 * regions;
  for (let tries = 0; tries < 100; tries++) {
    const ports = await freePorts(count);
    const [first = 0] = ports;
    if (ports.at(-1) === first + count - 1) return first;
  }
  throw new Error(`no row of ${count} ports is free`);
}

export interface DevCluster {
  readonly child: ChildProcess;
  readonly urls: readonly string[];
  readonly redisUrls: readonly string[];
  readonly ended: Promise<number | null>;
}

/** Starts `starling dev`, however it is called, which never has certificates or tokens; resolves with its addresses when it says that it is ready. */
export async function startDev(command: string, args: readonly string[], cwd: string = ROOT): Promise<DevCluster> {
  const child = spawn(command, [...args, "--json"], { cwd, stdio: ["ignore", "pipe", "pipe"] });
  // npm exits at a signal while `dev` still stops its nodes. The pipes close only when `dev` has ended, too.
  const ended = new Promise<number | null>((resolve) => child.once("close", resolve));
  let output = "";
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (bytes: Buffer) => {
      output += bytes.toString();
    });
  const ready = (): string | undefined => output.split("\n").find((line) => line.startsWith('{"ready":true'));
  await until(
    "ready",
    async () => ready() !== undefined,
    ANSWER_MS,
    () => {
      if (child.exitCode !== null) throw new Error(`dev ended with ${child.exitCode}: ${output}`);
    },
  );
  const { nodes } = JSON.parse(ready() ?? "") as { nodes: readonly { url: string; redisUrl: string }[] };
  return { child, ended, urls: nodes.map(({ url }) => url), redisUrls: nodes.map(({ redisUrl }) => redisUrl) };
}
