import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished, vi } from "vitest";
import { runProgram } from "../../../src/cli/run.ts";
import { DISK_TOKEN, SimCluster, type SimClusterOptions } from "../../sim/cluster.ts";
import { founded, newestState, nodesIn } from "../../sim/homes.ts";

// Runs the real commands in this process, against whole nodes in the simulator.

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};
const PARTS = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };

export interface Run {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

export class Operator {
  readonly cluster: SimCluster;
  token = DISK_TOKEN;
  /** Called before each request. It may throw, as `fetch` does when a node is down, or return an error response in place of the node's. */
  onRequest: (method: string, path: string) => unknown = () => {};

  private constructor(cluster: SimCluster) {
    this.cluster = cluster;
  }

  /** A cluster of eu1 and us1 that asks for tokens. Commands talk to us1. */
  static async start(options: Pick<SimClusterOptions, "tables" | "config"> = {}): Promise<Operator> {
    const config = <C>(given: C): C => ({ ...given, clients: "tokens" });
    const cluster = new SimCluster({ seed: 1, nodes: nodesIn({ eu: 1, us: 1 }), secured: true, config, ...options });
    await cluster.kernel.run(() => founded(cluster));
    // The second node joins the Raft group meanwhile. Commands would wait for that in real time.
    await cluster.kernel.runFor(5_000);
    return new Operator(cluster);
  }

  /** Grows with each change of the configuration. */
  get version(): number {
    return newestState(this.cluster).version;
  }

  /** Virtual time passes only during a request. */
  async request(
    method: string,
    path: string,
    body?: string | Uint8Array<ArrayBuffer>,
    headers: object = { "content-type": "application/json" },
  ): Promise<Response> {
    const { cluster } = this;
    const { text, ...head } = await cluster.kernel.run(async () => {
      // A command pauses in real time while it follows a deletion.
      if (path.startsWith("/v1/operations/delete-")) await cluster.kernel.sleep(2_000);
      const response = await cluster.request("us1", {
        method,
        path,
        headers: { ...headers },
        ...(body !== undefined && { body }),
      });
      return { status: response.status, headers: [...response.headers], text: await response.text() };
    });
    return new Response(text || null, head);
  }

  async run(...words: string[]): Promise<Run> {
    const printed = { stdout: "", stderr: "" };
    let last: Promise<unknown> = Promise.resolve();
    vi.stubEnv("STARLING_TOKEN", this.token);
    vi.stubGlobal(
      "fetch",
      (url: string, { method, body, headers }: { method: string; body?: string; headers: object }) => {
        const { pathname, search } = new URL(url);
        // The simulator runs one request at a time.
        const response = last
          .then(() => this.onRequest(method, pathname))
          .then((own) =>
            own instanceof Response && !own.ok ? own : this.request(method, pathname + search, body, headers),
          );
        last = response.catch(() => {});
        return response;
      },
    );
    const spies = (["stdout", "stderr"] as const).map((stream) =>
      vi.spyOn(process[stream], "write").mockImplementation((text) => {
        printed[stream] += Buffer.from(text).toString();
        return true;
      }),
    );
    try {
      const code = await runProgram([process.execPath, "starling", ...words], PARTS);
      return { code, out: printed.stdout, err: printed.stderr };
    } finally {
      for (const spy of spies) spy.mockRestore();
      vi.unstubAllGlobals();
      vi.unstubAllEnvs();
    }
  }

  /** Runs a command whose words have no spaces, and returns its output. */
  async must(line: string): Promise<string> {
    const { code, out, err } = await this.run(...line.split(" "));
    if (code !== 0) throw new Error(`${line}: ${err}`);
    return out;
  }

  apply(yaml: string, ...options: string[]): Promise<Run> {
    return this.run("apply", fileWith(yaml), ...options);
  }
}

export function tempFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "starling-apply-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

export function fileWith(content: string | Uint8Array, name = "c.yaml"): string {
  const file = join(tempFolder(), name);
  writeFileSync(file, content);
  return file;
}
