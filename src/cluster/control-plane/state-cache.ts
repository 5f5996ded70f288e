import type { ControlState } from "../../core/metadata/state.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromBase64, toBase64 } from "../../kernel/bytes.ts";
import type { LocalState } from "../../replica/api.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";

// A persistent cache of the cluster's metadata, so that a node can start and serve data without a quorum (I10).

const NAME = "control.state";

/** The local state entry that holds a state. */
export function keptEntry(bytes: Uint8Array): { readonly name: string; readonly value: string } {
  return { name: NAME, value: toBase64(bytes) };
}

/** The saved state among a local state's entries, as `keptEntry` got it. */
export function keptIn(entries: ReadonlyMap<string, string>): Uint8Array | null {
  const text = entries.get(NAME);
  return text === undefined ? null : fromBase64(text);
}

/** Changes come in bursts, and each save writes hundreds of versions: saving twice a second halved the rate at which policies
 *  could be set. Other nodes resend whatever a crash loses. */
const SAVE_AFTER_MS = 5_000;

/** Saves the newest state for the next start. A node outside the Raft group has no log to find the state in, and it must know who owns
 *  the data before it can call any node. */
export class StateCache {
  readonly #localState: LocalState;
  readonly #env: Pick<Env, "timers" | "log">;
  #timer: Timer | null = null;
  /** The state to save next, and a function that encodes it. */
  #newest: { readonly state: ControlState; readonly bytes: () => Uint8Array | null } | null = null;
  #saved: ControlState | null = null;
  #saving: Promise<boolean> = Promise.resolve(true);
  #isStopped = false;

  constructor(localState: LocalState, env: Pick<Env, "timers" | "log">) {
    this.#localState = localState;
    this.#env = env;
  }

  /** Passes the saved state to `adopt`. Ignores a state that can't be read (damaged, or of another version), because other nodes resend
   *  it. */
  restore(adopt: (bytes: Uint8Array) => void): void {
    const text = this.#localState.remembered.get(NAME);
    if (text === undefined) return;
    try {
      adopt(fromBase64(text));
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.#env.log.warn("plane.kept-unreadable", { reason: error.message });
    }
  }

  changed(state: ControlState, bytes: () => Uint8Array | null): void {
    this.#newest = { state, bytes };
    this.#timer ??= this.#env.timers.after(SAVE_AFTER_MS, () => {
      this.#timer = null;
      void this.save();
    });
  }

  /** Resolves to true once the newest state is saved, and to false if the disk is full. */
  save(): Promise<boolean> {
    this.#saving = this.#saving.then(() => this.#save());
    return this.#saving;
  }

  async #save(): Promise<boolean> {
    const newest = this.#newest;
    if (newest === null || newest.state === this.#saved) return true;
    const bytes = newest.bytes();
    if (this.#isStopped || bytes === null) return false;
    try {
      const { name, value } = keptEntry(bytes);
      if (await this.#localState.remember(name, value)) {
        this.#saved = newest.state;
        return true;
      }
      this.#env.log.warn("plane.state-not-kept", { reason: "the disk is full" });
    } catch (error) {
      // A storage failure is handled elsewhere. After a restart, other nodes resend the state.
      this.#env.log.warn("plane.state-not-kept", { reason: String(error) });
    }
    return false;
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    await this.save();
    this.#isStopped = true;
  }
}
