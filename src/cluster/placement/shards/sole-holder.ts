import { isInside } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { ReplicaSet } from "../../../replica/types/replica-set.ts";
import { ignoreTransient } from "../../../replica/types/transient-errors.ts";
import type { PlaneApi } from "../../control-plane/api.ts";
import type { Shard } from "../shard-map.ts";

// Detects a rollback at a node that believes itself the only holder of a shard.

const CONFIRM_MS = 2_000;

export interface SoleHolderOptions {
  readonly plane: Pick<PlaneApi, "state" | "read"> & { learnFrom(node: string): Promise<boolean> };
  readonly shard: Shard;
  readonly owners: Pick<ReplicaSet, "self" | "others">;
  readonly follow: (state: ControlState) => void;
}

/** A node whose directory went back to an older copy has the table of that time. If this names no other holder, nobody tells the node
 *  that it has forgotten writes, though a holder that came later has them. So the node asks each member that could be a holder.
 *  That needs no leader (I10). A leader's answer is enough, too, so that a member that is down holds nothing up. */
export class SoleHolder {
  readonly #o: SoleHolderOptions;
  #isConfirmed = false;
  #isAsking = false;
  readonly #answered = new Set<string>();

  constructor(options: SoleHolderOptions) {
    this.#o = options;
  }

  /** Begins to ask if the answer is yes. */
  isInDoubt(): boolean {
    if (this.#isConfirmed || this.#o.owners.others.length > 0) return false;
    const unasked = this.#possibleHolders().filter((id) => !this.#answered.has(id));
    if (unasked.length === 0) return false;
    for (const node of unasked) void this.#askMember(node);
    if (!this.#isAsking) void this.#askLeader();
    return true;
  }

  #possibleHolders(): string[] {
    const { plane, shard, owners } = this.#o;
    const home = plane.state?.homes.get(shard.home);
    const members = [...(plane.state?.members.values() ?? [])];
    return members.filter(({ id, region }) => id !== owners.self && home && isInside(home, region)).map(({ id }) => id);
  }

  async #askMember(node: string): Promise<void> {
    const { plane, follow } = this.#o;
    if (!(await plane.learnFrom(node)) || !plane.state) return;
    follow(plane.state);
    this.#answered.add(node);
  }

  async #askLeader(): Promise<void> {
    const { plane, follow } = this.#o;
    this.#isAsking = true;
    const state = await plane.read(CONFIRM_MS).catch(ignoreTransient);
    this.#isAsking = false;
    if (!state) return;
    follow(plane.state ?? state);
    this.#isConfirmed = true;
  }
}
