// The test's side of the channel to its supervisor (supervisor.ts).

import { type ChildProcess, spawn } from "node:child_process";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";
import { HIDDEN_CHILD } from "../platform.ts";
import type { ApplyRequest, Report, Started } from "./supervisor.ts";

/** This path is also right in the package, where this code is in exports/testing.js. */
const SUPERVISOR = new URL(`../testing/supervisor${extname(import.meta.url)}`, import.meta.url);

export class Processes {
  /** Describes each process that has ended by itself. */
  readonly exits: string[] = [];
  readonly started: Promise<Started>;
  readonly #supervisor: ChildProcess;
  readonly #ended: Promise<void>;
  #waiting: { resolve(result: Started | null): void; reject(error: Error): void } | undefined;

  constructor() {
    // In a process group of its own, it survives the signal that ends the test's group, and can clean up.
    this.#supervisor = spawn(process.execPath, [fileURLToPath(SUPERVISOR)], {
      stdio: ["ignore", "ignore", "pipe", "ipc"],
      detached: true,
      ...HIDDEN_CHILD,
    });
    let printed = "";
    this.#supervisor.stderr?.on("data", (bytes) => {
      printed += bytes;
    });
    this.#supervisor.on("message", (report: Report) => {
      if ("exit" in report) this.exits.push(report.exit);
      else if ("warning" in report) process.emitWarning(report.warning, "StarlingWarning");
      else if ("error" in report) this.#waiting?.reject(new Error(report.error));
      else this.#waiting?.resolve(report.result);
    });
    this.#ended = new Promise<unknown>((resolve) => {
      this.#supervisor.once("exit", (code, signal) => resolve(signal ?? `exit code ${code}`)).on("error", resolve);
    }).then((why) => {
      const exit = `the cluster has ended (${why}) ${printed}`.trim();
      this.exits.push(exit);
      this.#waiting?.reject(new Error(exit));
    });
    this.started = this.#response() as Promise<Started>;
  }

  /** Takes one request at a time. */
  async apply(request: ApplyRequest): Promise<void> {
    this.#supervisor.send(request);
    await this.#response();
  }

  /** Resolves when the nodes have ended, and their data is deleted. */
  stop(): Promise<void> {
    if (this.#supervisor.connected) this.#supervisor.disconnect();
    return this.#ended;
  }

  #response(): Promise<Started | null> {
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
    });
  }
}
