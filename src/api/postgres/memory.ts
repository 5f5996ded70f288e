import type { SqlValue } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";

// Limits what sessions keep between messages: prepared statements, portals with their parameters and rows, and savepoints.

/** What a session may keep even if others have taken all shared memory, so that ordinary statements always work. */
const OWN_BYTES = 2 ** 18;
/** Named statements, and portals, of one session. The driver of JDBC keeps 256 by default. */
export const NAMED_MAX = 300;
/** What a value or a row takes besides its content. */
const VALUE_BYTES = 32;

/** The memory of all sessions at a node. */
export interface SharedMemory {
  readonly bytesMax: number;
  bytes: number;
}

/** One session's account. It may take half of the shared memory. */
export class SessionMemory {
  readonly #shared: SharedMemory;
  #bytes = 0;

  constructor(shared: SharedMemory) {
    this.#shared = shared;
  }

  /** Throws InputError `too-heavy`, and changes nothing, if a growth doesn't fit. */
  change(growth: number): void {
    const shared = this.#shared;
    const bytes = this.#bytes + growth;
    if (growth > 0 && bytes > OWN_BYTES && (bytes > shared.bytesMax / 2 || shared.bytes + growth > shared.bytesMax))
      throw new InputError(
        "too-heavy",
        `statements, portals and savepoints have at most ${shared.bytesMax} bytes at this node, and half of that in one session: close some`,
      );
    this.#bytes = bytes;
    shared.bytes += growth;
  }

  /** Call this when the session has ended and handles no message any more. */
  release(): void {
    this.change(-this.#bytes);
  }
}

/** About how much memory a row, a list of parameters or a name takes. */
export function sizeOfValues(values: readonly SqlValue[]): number {
  let bytes = VALUE_BYTES * (1 + values.length);
  for (const value of values) if (typeof value === "string" || value instanceof Uint8Array) bytes += 2 * value.length;
  return bytes;
}

/** A session's statements or portals, by their names. */
export class NamedTable<T> {
  readonly #entries = new Map<string, { readonly value: T; bytes: number }>();
  readonly #memory: SessionMemory;
  readonly #what: string;

  constructor(memory: SessionMemory, what: "statement" | "portal") {
    this.#memory = memory;
    this.#what = what;
  }

  get(name: string): T {
    return this.#entry(name).value;
  }

  set(name: string, value: T, valueBytes: number): void {
    const old = this.#entries.get(name);
    if (!old && this.#entries.size >= NAMED_MAX)
      throw new InputError("too-many-statements", `a session holds at most ${NAMED_MAX} of these: close one first`);
    const bytes = valueBytes + sizeOfValues([name]);
    this.#memory.change(bytes - (old?.bytes ?? 0));
    this.#entries.set(name, { value, bytes });
  }

  /** Counts more memory for an entry. */
  grow(name: string, bytes: number): void {
    const entry = this.#entry(name);
    this.#memory.change(bytes);
    entry.bytes += bytes;
  }

  delete(name: string): void {
    this.#memory.change(-(this.#entries.get(name)?.bytes ?? 0));
    this.#entries.delete(name);
  }

  clear(): void {
    for (const name of this.#entries.keys()) this.delete(name);
  }

  #entry(name: string): { readonly value: T; bytes: number } {
    const entry = this.#entries.get(name);
    if (entry) return entry;
    throw new InputError("no-such-statement", `there is no ${this.#what} ${JSON.stringify(name.slice(0, 60))}`);
  }
}
