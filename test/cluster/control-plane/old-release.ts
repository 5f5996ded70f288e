import { onTestFinished, vi } from "vitest";
import type { CommandRequest } from "../../../src/cluster/control-plane/api.ts";
import { ControlPlane } from "../../../src/cluster/control-plane/control-plane.ts";
import { levelNeeded } from "../../../src/core/metadata/commands.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { BASE_LEVEL } from "../../../src/kernel/features.ts";
import type { SimCluster } from "../../sim/cluster.ts";

/** Makes the nodes of a cluster act as a release below the base level. They bootstrap the cluster at their level, and
 *  their Raft log and saved state have that level. But they serve data, which today's code would refuse: their other
 *  parts see the base level. They write rows and entries in today's formats. */
export class OldRelease {
  readonly #cluster: SimCluster;
  /** The control planes that were running when the new release was installed; null until then. */
  #remaining: ReadonlySet<ControlPlane | undefined> | null = null;

  /** To be made before the first node starts. */
  constructor(cluster: SimCluster, levelKnown: number) {
    this.#cluster = cluster;
    cluster.beforeStart.push((_, launch) =>
      this.#remaining ? launch : { ...launch, extras: { ...launch.extras, levelKnown } },
    );
    const isOld = (plane: ControlPlane): boolean => this.#remaining?.has(plane) ?? true;
    const asProposedBy = (plane: ControlPlane, proposal: CommandRequest): CommandRequest =>
      isOld(plane) ? Object.assign({ level: Math.min(levelNeeded(proposal), levelKnown) }, proposal) : proposal;
    const { prototype } = ControlPlane;
    const { propose, preview } = prototype;
    const agreed = Object.getOwnPropertyDescriptor(prototype, "state")?.get;
    // Readers of the state compare it by identity.
    const shown = new WeakMap<ControlState, ControlState>();
    const spies = [
      vi.spyOn(prototype, "state", "get").mockImplementation(function (this: ControlPlane) {
        const state: ControlState | null = agreed?.call(this);
        if (state === null || !isOld(this)) return state;
        if (!shown.has(state)) shown.set(state, { ...state, featureLevel: BASE_LEVEL });
        return shown.get(state) ?? null;
      }),
      vi.spyOn(prototype, "propose").mockImplementation(function (this: ControlPlane, proposal, timeoutMs) {
        return propose.call(this, asProposedBy(this, proposal), timeoutMs);
      }),
      vi.spyOn(prototype, "preview").mockImplementation(function (this: ControlPlane, proposal) {
        return preview.call(this, asProposedBy(this, proposal));
      }),
    ];
    onTestFinished(() => {
      for (const spy of spies) spy.mockRestore();
    });
  }

  /** From now on, nodes start with today's release. Those that are running keep the old one until they stop. */
  replace(): void {
    const cluster = this.#cluster;
    this.#remaining = new Set(cluster.names.map((name) => cluster.member(name).running?.plane));
  }
}
