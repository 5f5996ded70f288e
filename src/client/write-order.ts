// Keeps a session's overlapping writes in the order of their calls. An upload, a retry or another connection may hold one up, and it would
// then replace the value of a later call. Each record, and each of its fields, has a readers-writer lock: writes that commute share it.

import type { Op } from "./op.ts";
import type { Place } from "./routes.ts";

/** Without operations, the write replaces or deletes its whole record. */
export interface Written extends Place {
  readonly ops?: readonly Op[];
  readonly ttl?: string | undefined;
}

/** When the writes that have asked for a lock will have ended: the exclusive ones, and all. */
interface Lock {
  readonly exclusive: Promise<void> | undefined;
  readonly all: Promise<void>;
}

export class WriteOrder {
  readonly #locks = new Map<string, Lock>();

  /** @param write is called at once, with the earlier writes for which it must wait. These never reject */
  async run<T>(items: readonly Written[], write: (earlier: Promise<void>[]) => Promise<T>): Promise<T> {
    let end = (): void => {};
    const ended = new Promise<void>((resolve) => {
      end = resolve;
    });
    const earlier = [...locksOf(items)].flatMap(([name, isExclusive]) => {
      const last = this.#locks.get(name);
      const all: Promise<void> = Promise.all([last?.all, ended]).then(() => {
        if (this.#locks.get(name)?.all === all) this.#locks.delete(name);
      });
      this.#locks.set(name, { exclusive: isExclusive ? all : last?.exclusive, all });
      return (isExclusive ? last?.all : last?.exclusive) ?? [];
    });
    return await write(earlier).finally(end);
  }
}

/** Returns by name whether each lock is needed exclusively. */
function locksOf(items: readonly Written[]): Map<string, boolean> {
  const locks = new Map<string, boolean>();
  const note = (op: Op, above: string): void => {
    const name = op.field === undefined ? above : above + JSON.stringify(op.field);
    locks.set(above, locks.get(above) ?? false);
    if (op.op === "update") for (const inside of op.ops as Op[]) note(inside, name);
    else if (!/crement|take|give|add|enable/.test(op.op)) locks.set(name, true);
  };
  for (const { bucket, key, ops = [{ op: "delete" }] } of items)
    for (const op of ops) note(op, JSON.stringify([bucket, key]));
  return locks;
}
