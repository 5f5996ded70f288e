import type { Result } from "../../core/metadata/apply.ts";
import { decodeCommand } from "../../core/metadata/codec.ts";
import type { ControlMachine } from "../../core/metadata/state-machine.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Applied, StateMachine } from "../raft-driver/state-machine.ts";

// An adapter that keeps the Raft driver ignorant of the metadata that it replicates.

/** Adapts the control state to the state machine interface of the Raft driver. */
export class StateMachineAdapter implements StateMachine<Result> {
  readonly #machine: ControlMachine;
  readonly #onChange: () => void;
  readonly #onGroup: () => void;
  /** True after a command or state of a later release arrived: this node applies no further entries, but keeps serving data. */
  isTooOld = false;

  /** @param onGroup called when the configuration of the Raft group has changed */
  constructor(machine: ControlMachine, onChange: () => void, onGroup: () => void) {
    this.#machine = machine;
    this.#onChange = onChange;
    this.#onGroup = onGroup;
  }

  apply({ index, data, change }: Applied): Result {
    if (change !== null) this.#onGroup();
    if (data.length === 0 || change !== null) return { ok: true, version: this.#machine.state?.version ?? 0 };
    return this.#applyAndNotify(() => this.#machine.apply({ index, bytes: data }));
  }

  check(data: Uint8Array): void {
    decodeCommand(data);
  }

  snapshot(): Uint8Array {
    return this.#machine.snapshot();
  }

  restore(data: Uint8Array): void {
    this.#applyAndNotify(() => this.#machine.restore(data));
  }

  #applyAndNotify<T>(change: () => T): T {
    try {
      return change();
    } catch (error) {
      if (error instanceof InputError) this.isTooOld = true;
      throw error;
    } finally {
      this.#onChange();
    }
  }
}
