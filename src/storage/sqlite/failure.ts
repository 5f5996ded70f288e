import { damagedFile, unknownState, unreadable } from "../store-errors.ts";
import { sqliteCode } from "./connection.ts";
import { TableDamagedError } from "./indexes.ts";

// The fail-stop latch of a store: after a failure it stays failed, and never answers from doubt.

/** Whether a store has failed, and why (I13). */
export class Failure {
  /** Why the state of the file is unknown. */
  #cause: unknown;
  /** Why the file can't be read: more than `#cause`, after which what was durable is still there. */
  #damage: Error | undefined;
  #tell: (error: Error) => void = () => {};
  readonly told = new Promise<Error>((resolve) => {
    this.#tell = resolve;
  });

  get hasHappened(): boolean {
    return this.#cause !== undefined;
  }

  /** For a failed commit, whose caller hears of it. */
  noteCommit(error: unknown): void {
    this.#cause ??= error;
  }

  /** For a write that nobody waits for. */
  fail(error: unknown): void {
    this.#cause ??= error;
    this.#tell(this.#damage ?? unknownState(error));
  }

  /** Returns the error for the caller of a read that failed. The store fails if the error concerns the whole file. */
  ofRead(error: unknown): unknown {
    const code = sqliteCode(error);
    const isBroken = code === "SQLITE_CORRUPT" || code === "SQLITE_NOTADB" || error instanceof TableDamagedError;
    if (isBroken) this.#damage ??= damagedFile(error);
    else if (code === "SQLITE_IOERR") this.#damage ??= unreadable(error);
    else return error;
    this.fail(error);
    return this.#damage;
  }

  throwIfUnreadable(): void {
    if (this.#damage) throw this.#damage;
  }

  // After a failed fsync the kernel may hold lost pages for clean: neither a retry nor a read proves anything.
  throwIfUnwritable(): void {
    if (this.hasHappened) throw this.#damage ?? unknownState(this.#cause);
  }
}
