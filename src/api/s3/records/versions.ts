import type { Row } from "../../../../crdt/index.ts";
import { MANY_CELLS } from "../../../replica/chunks/manifest.ts";
import { finishInTurns, Mutex } from "../../../storage/mutex.ts";
import { findingVersions, type Version, versionsIn } from "./layout.ts";

/** Finds the versions in committed records. A record with many of them is worked out once for all requests, in turns of the event
 *  loop of its own. */
export class Versions {
  readonly #pause: () => Promise<void>;
  readonly #turns = new Mutex();
  readonly #known = new WeakMap<Row, Promise<readonly Version[]>>();

  constructor(pause: () => Promise<void>) {
    this.#pause = pause;
  }

  in(row: Row): readonly Version[] | Promise<readonly Version[]> {
    if (row.cells.size < MANY_CELLS) return versionsIn(row);
    const versions = this.#known.get(row) ?? this.#turns.run(() => finishInTurns(findingVersions(row), this.#pause));
    this.#known.set(row, versions);
    return versions;
  }
}
