import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { until } from "./cluster.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

/** The example's own worker, as a process that can be killed. */
export class MailWorker {
  readonly #program: string;
  readonly #folder: string;
  readonly #nodes: readonly string[];
  #process: ChildProcess | null = null;
  #said = "";
  kills = 0;

  private constructor(dir: string, nodes: readonly string[]) {
    this.#program = join(dir, "booking.mjs");
    this.#folder = join(dir, "mails");
    this.#nodes = nodes;
  }

  static async make(dir: string, nodes: readonly string[]): Promise<MailWorker> {
    const worker = new MailWorker(dir, nodes);
    await build({
      cwd: ROOT,
      input: join(ROOT, "examples/booking/main.ts"),
      platform: "node",
      resolve: {
        alias: {
          "starlingdb/app": join(ROOT, "src/client/app/index.ts"),
          "starlingdb/client": join(ROOT, "src/client/index.ts"),
        },
      },
      output: { file: worker.#program, format: "esm" },
    });
    return worker;
  }

  mails(): string[] {
    return existsSync(this.#folder) ? readdirSync(this.#folder).filter((name) => name.endsWith(".txt")) : [];
  }

  /** Each time another node is its first. */
  start(): void {
    const at = this.kills % this.#nodes.length;
    const nodes = [...this.#nodes.slice(at), ...this.#nodes.slice(0, at)].join(",");
    const env = { ...process.env, STARLING_NODES: nodes };
    this.#process = spawn(process.execPath, [this.#program, "mail", this.#folder], {
      env,
      stdio: ["ignore", "ignore", "pipe"],
    });
    this.#process.stderr?.on("data", (bytes: Buffer) => {
      this.#said += bytes.toString();
    });
  }

  /** Once it has mailed something new, for one that did nothing could miss nothing; then another one goes on. */
  async killAtWork(withinMs: number): Promise<void> {
    const before = this.mails().length;
    await until(
      "the worker mails",
      async () => this.mails().length > before,
      withinMs,
      () => this.#mustLive(),
    );
    await this.kill();
    this.kills += 1;
    this.start();
  }

  async kill(): Promise<void> {
    const child = this.#process;
    if (!child || child.exitCode !== null) return;
    const gone = new Promise((resolve) => child.once("exit", resolve));
    child.kill("SIGKILL");
    await gone;
  }

  #mustLive(): void {
    if (this.#process?.exitCode !== null) throw new Error(`the worker has ended: ${this.#said}`);
  }
}
