// Keeps a session's overlapping writes in the order of their calls. An upload, a retry or another connection may delay a write, which would
// then replace the value of a later call. Each record, and each of its fields, has a lock. Writes that commute share the lock.

import { COUNTER_OPS, type Op } from "./op.ts";
import type { Place } from "./routes.ts";

const COMMUTING_OPS: ReadonlySet<string> = new Set([...COUNTER_OPS, "add", "enable"]);

/** Without operations, the write replaces or deletes its whole record. */
export interface Written extends Place {
  readonly ops?: readonly Op[];
  readonly ttl?: string | undefined;
  readonly ifMatch?: string;
  readonly ifNoneMatch?: string;
}

/** Successive writes with the same mode share a lock. Null means exclusive. */
type Mode = string | null;

/** `before` resolves when the writes ahead of the latest group with the same mode have ended, and `all` when all writes have ended. */
interface Lock {
  readonly mode: Mode;
  readonly before: Promise<void> | undefined;
  readonly all: Promise<void>;
}

export class WriteOrder {
  readonly #locks = new Map<string, Lock>();

  /** @param write is called at once, with promises for the earlier writes that it must wait for. These promises never reject */
  async run<T>(items: readonly Written[], write: (earlier: Promise<void>[]) => Promise<T>): Promise<T> {
    let end = (): void => {};
    const ended = new Promise<void>((resolve) => {
      end = resolve;
    });
    const earlier = [...locksOf(items)].flatMap(([name, mode]) => {
      const last = this.#locks.get(name);
      const all: Promise<void> = Promise.all([last?.all, ended]).then(() => {
        if (this.#locks.get(name)?.all === all) this.#locks.delete(name);
      });
      const before = mode !== null && mode === last?.mode ? last.before : last?.all;
      this.#locks.set(name, { mode, before, all });
      return before ?? [];
    });
    return await write(earlier).finally(end);
  }
}

/** Returns the mode of each lock, by name. */
function locksOf(items: readonly Written[]): Map<string, Mode> {
  const locks = new Map<string, Mode>();
  const note = (op: Op, above: string, mode: Mode = ""): void => {
    const name = op.field === undefined ? above : above + JSON.stringify(op.field);
    if (!locks.has(above)) locks.set(above, mode);
    if (op.op === "update") for (const inside of op.ops as Op[]) note(inside, name);
    else if (!COMMUTING_OPS.has(op.op)) locks.set(name, null);
  };
  for (const { bucket, key, ops = [{ op: "delete" }], ttl, ifMatch, ifNoneMatch } of items) {
    // A TTL and a condition concern the whole record. Only the first of two writes can match an ETag, or find no record.
    const mode = ifNoneMatch || (ifMatch ?? "*") !== "*" ? null : `${ttl} ${ifMatch}`;
    for (const op of ops) note(op, JSON.stringify([bucket, key]), mode);
  }
  return locks;
}
