import { decodeDifference, encodeDifference, packTable, unpackTable, VersionVector } from "../../../../crdt/index.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { present } from "../../../kernel/assert.ts";
import { fromBase64, toBase64 } from "../../../kernel/bytes.ts";
import { type LocalState, Unavailable } from "../../../replica/api.ts";
import type { RunTable } from "../../../replica/rows/run-table.ts";
import { Mutex } from "../../../storage/mutex.ts";
import type { Vectors } from "./rpc-messages.ts";

// The cutover watermarks of migrations, which bound what may be deleted from the old home.

const NOTE = "moves.stopped";
/** A table of runs, which all watermarks share. The short form wouldn't do: a stray entry of an earlier run would make it unreadable. */
const TABLE_NOTE = "moves.runs";

/** `since` identifies the move. The vectors are in the long form, unless they are marked as differences from the table. */
type Watermark = readonly [since: number, vectors: readonly string[], isDifference?: true];

/** The vectors at which all members stopped writing in one replica, for each move from there. Later values were not
 *  migrated: they are strays, and must survive the deletion of the old home's records. The vectors are saved on disk,
 *  because another coordinator may delete those records. */
export class CutoverWatermarks {
  readonly #localState: LocalState;
  readonly #runs: Pick<RunTable, "actors" | "vectors">;
  readonly #saving = new Mutex();
  #all: readonly Watermark[];
  /** What the disk has in `TABLE_NOTE`. */
  #table: Vectors | null;

  constructor(localState: LocalState, runs: Pick<RunTable, "actors" | "vectors">) {
    this.#localState = localState;
    this.#runs = runs;
    this.#all = JSON.parse(localState.remembered.get(NOTE) ?? "[]") as Watermark[];
    const table = localState.remembered.get(TABLE_NOTE);
    this.#table = table ? unpackTable(runs.actors, table.split(" ").map(fromBase64)) : null;
  }

  /** Saves the table while the bucket is still open, so that `keep` has little to write. Rejects with Unavailable. */
  prepare(): Promise<void> {
    return this.#saving.run(async () => {
      if (this.#table) return;
      const table = this.#runs.vectors();
      await this.#save(TABLE_NOTE, packTable(this.#runs.actors, table).map(toBase64).join(" "));
      this.#table = table;
    });
  }

  /** Rejects with Unavailable. */
  async keep(state: ControlState, since: number, vectors: Vectors): Promise<void> {
    await this.prepare();
    const table = this.#table;
    const texts = vectors.map((vector, at) => toBase64(encodeDifference(vector, table?.[at] ?? new VersionVector())));
    const running = new Set([...state.moves.values()].map((move) => move.since));
    const others = this.#all.filter(([other]) => other !== since && running.has(other));
    this.#all = [...others, table ? [since, texts, true] : [since, texts]];
    await this.#save(NOTE, JSON.stringify(this.#all));
  }

  of(since: number): Vectors | null {
    const [, texts, isDifference] = this.#all.find(([other]) => other === since) ?? [];
    const table = isDifference ? present(this.#table, "the table is saved before its differences") : null;
    const empty = VersionVector.of(this.#runs.actors);
    return texts?.map((text, at) => decodeDifference(fromBase64(text), table?.[at] ?? empty)) ?? null;
  }

  /** Deletes the table and the watermarks. No move may be running. Rejects with Unavailable. */
  forget(): Promise<void> {
    return this.#saving.run(async () => {
      if (!this.#table) return;
      this.#all = [];
      await this.#save(NOTE, "[]");
      await this.#save(TABLE_NOTE, "");
      this.#table = null;
    });
  }

  async #save(name: string, value: string): Promise<void> {
    if (!(await this.#localState.remember(name, value))) throw new Unavailable("disk-full", "the disk is full");
  }
}
