import { vi } from "vitest";
import { present } from "../../../src/core/kernel/assert.ts";
import { decodeControl, encodeControl } from "../../../src/core/metadata/codec.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { ControlMachine } from "../../../src/core/metadata/state-machine.ts";
import { decodeStateTransfer, encodeStateTransfer } from "../../../src/core/metadata/state-transfer.ts";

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
