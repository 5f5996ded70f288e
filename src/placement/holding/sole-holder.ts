import { isInside } from "../../control/homes.ts";
import type { ControlState } from "../../control/state.ts";
import type { PlaneApi } from "../../plane/api.ts";
import type { Owners } from "../../replication/terms/owners.ts";
import { ignorePassing } from "../../replication/terms/passing.ts";
import type { Shard } from "../map.ts";

const CONFIRM_MS = 2_000;

export interface SoleHolderOptions {
  readonly plane: Pick<PlaneApi, "state" | "read">;
  readonly shard: Shard;
  readonly owners: Pick<Owners, "self" | "others">;
  readonly follow: (state: ControlState) => void;
}

/** A node whose directory went back to an older copy has the table of that time. If this names no other holder, nobody tells the node
 *  that it has forgotten writes, though a holder that came later has them. So the node believes only the leader that it is alone. */
export class SoleHolder {
  readonly #o: SoleHolderOptions;
  #isConfirmed = false;
  #isAsking = false;

  constructor(options: SoleHolderOptions) {
    this.#o = options;
  }

  /** Begins to ask the leader if the answer is yes. */
  isInDoubt(): boolean {
    if (this.#isConfirmed || this.#o.owners.others.length > 0 || !this.#couldOthersHold()) return false;
    if (!this.#isAsking) void this.#ask();
    return true;
  }

  #couldOthersHold(): boolean {
    const { plane, shard, owners } = this.#o;
    const home = plane.state?.homes.get(shard.home);
    const members = [...(plane.state?.members.values() ?? [])];
    return members.some(({ id, region }) => id !== owners.self && home && isInside(home, region));
  }

  async #ask(): Promise<void> {
    const { plane, follow } = this.#o;
    this.#isAsking = true;
    const state = await plane.read(CONFIRM_MS).catch(ignorePassing);
    this.#isAsking = false;
    if (!state) return;
    follow(plane.state ?? state);
    this.#isConfirmed = true;
  }
}
