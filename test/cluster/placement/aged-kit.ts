import { vi } from "vitest";
import { decodeControl, encodeControl } from "../../../src/core/metadata/codec.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { ControlMachine } from "../../../src/core/metadata/state-machine.ts";
import { decodeStateTransfer, encodeStateTransfer } from "../../../src/core/metadata/state-transfer.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { foldersAt, settled } from "../../sim/homes.ts";
import { DATA_DIR, SHARDS_DIR } from "../../sim/observed.ts";
import { pastRuns, withPackedPast } from "../../sim/past-runs.ts";
import { elected } from "../control-plane/clusters.ts";

/** Restarts all nodes with so many past runs in each of their replicas. One run in thirteen is of a former member. */
export async function age(c: SimCluster, runs: number): Promise<void> {
  const { layout } = c.replica(c.names[0] ?? "");
  const past = { runs: pastRuns(c.names, runs, Math.floor(runs / 13)), layout };
  for (const node of c.names) await c.stop(node);
  for (const node of c.names)
    for (const folder of [DATA_DIR, ...foldersAt(c, node).map((shard) => `${SHARDS_DIR}/${shard}`)])
      c.restoreImage(node, withPackedPast(present(c.image(node, folder), "it has the folder"), past, folder), folder);
  await c.startAll(60_000);
  await elected(c);
  await settled(c);
}

/** Runs a test whose cluster is founded with these parts of a state, which would otherwise take years to come about. */
export async function foundedWith(parts: Partial<ControlState>, run: () => Promise<void>): Promise<void> {
  const spy = vi.spyOn(ControlMachine.prototype, "snapshot").mockImplementation(function (this: ControlMachine) {
    spy.mockRestore();
    const control = decodeControl(decodeStateTransfer(this.snapshot()).state);
    const state = { ...present(control.state, "it is founded"), ...parts };
    return encodeStateTransfer(encodeControl({ ...control, state }), []);
  });
  await run().finally(() => spy.mockRestore());
}
