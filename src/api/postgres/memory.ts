import { ResultMemory, sizeOfValues } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import type { MemoryAccount } from "../../runtime/env/memory-account.ts";

// Counts what a session holds in the node's account: messages, prepared statements, portals, results and savepoints.

/** What each of a session's two tallies may hold even if the account is full, so that ordinary statements always work. */
const GRANTED_BYTES = 2 ** 17;
/** The part of the memory for Postgres that one session may keep under names. */
export const NAMED_SHARE: number = 1 / 2;
/** Named statements, and portals, of one session. By default, JDBC's driver keeps 256 statements, and pgx 512. */
export const NAMED_MAX = 10_000;
/** What a statement or a portal takes besides its content. */
const ENTRY_BYTES = 512;

/** The sum of several things that a session holds. */
export class Tally {
  readonly #memory: ResultMemory;
  readonly #bytesMax: () => number;

  constructor(account: MemoryAccount, bytesMax: () => number = () => Number.POSITIVE_INFINITY) {
    this.#memory = new ResultMemory(account, "postgres");
    this.#bytesMax = bytesMax;
  }

  /** Throws NoMemory or InputError `too-heavy`, and changes nothing, if a growth doesn't fit. */
  change(growth: number): void {
    const bytes = this.#memory.bytes + growth;
    if (growth > 0 && bytes > this.#bytesMax())
      throw new InputError(
        "too-heavy",
        `a session's statements, portals and savepoints have at most ${this.#bytesMax()} bytes at this node: close some`,
      );
    this.#memory.resize(bytes, Math.max(GRANTED_BYTES, this.#memory.bytes));
  }

  release(): void {
    this.#memory.release();
  }
}

/** One session's memory. */
export class SessionMemory {
  /** Named statements, named portals and savepoints, which pile up. */
  readonly named: Tally;
  /** The message that is arriving, the unnamed statement and portal, and the rows that are being sent. It is separate, so that
   *  a session with many names can still get a result of the full size. */
  readonly current: Tally;

  constructor(account: MemoryAccount) {
    this.named = new Tally(account, () => Math.floor(NAMED_SHARE * account.bytesMaxOf("postgres")));
    this.current = new Tally(account);
  }

  /** Call this when the session has ended and handles no message any more. */
  release(): void {
    this.named.release();
    this.current.release();
  }
}

interface Entry<T> {
  readonly value: T;
  bytes: number;
}

/** A session's statements or portals, by their names. The unnamed one has the name "". */
export class NamedTable<T> {
  readonly #entries = new Map<string, Entry<T>>();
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
    if (!old && name !== "" && this.#entries.size - Number(this.#entries.has("")) >= NAMED_MAX)
      throw new InputError("too-many-statements", `a session holds at most ${NAMED_MAX} of these: close one first`);
    const bytes = ENTRY_BYTES + valueBytes + sizeOfValues([name]);
    this.#tallyOf(name).change(bytes - (old?.bytes ?? 0));
    this.#entries.set(name, { value, bytes });
  }

  /** Counts more or less memory for an entry. */
  change(name: string, growth: number): void {
    const entry = this.#entry(name);
    this.#tallyOf(name).change(growth);
    entry.bytes += growth;
  }

  delete(name: string): void {
    this.#tallyOf(name).change(-(this.#entries.get(name)?.bytes ?? 0));
    this.#entries.delete(name);
  }

  deleteAll(matches: (value: T) => boolean = () => true): void {
    for (const [name, { value }] of this.#entries) if (matches(value)) this.delete(name);
  }

  #tallyOf(name: string): Tally {
    return name === "" ? this.#memory.current : this.#memory.named;
  }

  #entry(name: string): Entry<T> {
    const entry = this.#entries.get(name);
    if (entry) return entry;
    throw new InputError("no-such-statement", `there is no ${this.#what} ${JSON.stringify(name.slice(0, 60))}`);
  }
}
