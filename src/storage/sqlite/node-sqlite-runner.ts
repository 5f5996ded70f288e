import type { EventEmitter } from "node:events";
import { NotPreparedError } from "./engine.ts";
import type { Job, WorkerReply } from "./node-sqlite.worker.ts";
import type { MemoryReport } from "./node-sqlite-alone.worker.ts";

// The RPC client of the worker that runs `node:sqlite`.

/** A thread or a process in which node-sqlite.worker.ts runs. */
export interface Machine {
  /** Emits `message`, `error` and `exit`. */
  readonly events: EventEmitter;
  post(job: Job): void;
  /** While it is held, it keeps this process alive. */
  hold(isHeld: boolean): void;
  end(): Promise<void>;
}

interface Waiting {
  readonly job: Job;
  resolve(value: unknown): void;
  reject(error: Error): void;
}

/** Owns one database file, and does one job after another with it. */
export class Runner {
  readonly #machine: Machine;
  #waiting: Waiting | undefined;
  /** Why it is no more. */
  #ended: Error | undefined;
  /** The memory that the running statement uses, if the machine reports it. */
  heldBytes = 0;
  onHeld: () => void = () => {};

  constructor(machine: Machine) {
    this.#machine = machine;
    machine.hold(false);
    machine.events.on("message", (answer: WorkerReply | MemoryReport) => this.#take(answer));
    machine.events.on("error", (error) => this.#lose(error instanceof Error ? error : new Error(String(error))));
    machine.events.on("exit", () => this.#lose(new Error("what ran SQLite for this database file has ended")));
  }

  get hasEnded(): boolean {
    return this.#ended !== undefined;
  }

  async ask<T>(job: Job): Promise<T> {
    if (this.#ended) throw this.#ended;
    const answered = new Promise<unknown>((resolve, reject) => {
      this.#waiting = { job, resolve, reject };
    });
    this.#machine.hold(true);
    this.#machine.post(job);
    try {
      return (await answered) as T;
    } finally {
      this.#machine.hold(false);
    }
  }

  /** @param why the error for the running job, if there is one */
  async end(why?: Error): Promise<void> {
    if (why) this.#lose(why);
    await this.#machine.end();
  }

  #take(answer: WorkerReply | MemoryReport): void {
    if ("heldBytes" in answer) {
      this.heldBytes = answer.heldBytes;
      this.onHeld();
      return;
    }
    this.heldBytes = 0;
    const waiting = this.#waiting;
    this.#waiting = undefined;
    if (answer.ok) waiting?.resolve(answer.value);
    else {
      const error = Object.assign(new Error(answer.message), answer.errno !== null && { errno: answer.errno });
      const { job } = waiting ?? {};
      waiting?.reject(answer.prepared || !job || !("sql" in job) ? error : new NotPreparedError(job.sql, error));
    }
  }

  #lose(error: Error): void {
    this.#ended ??= error;
    this.heldBytes = 0;
    this.#waiting?.reject(this.#ended);
    this.#waiting = undefined;
  }
}
