import { KEYS_MAX } from "../../gossip/index.ts";
import { parseAesKey } from "../kernel/aead.ts";
import { InputError } from "../kernel/assert.ts";
import { equalBytes, toBase64 } from "../kernel/bytes.ts";
import type { LocalState } from "../replica/api.ts";
import type { Config } from "../runtime/config/types.ts";
import type { Env, Timer } from "../runtime/env/env.ts";

// Persists gossip's state, so that a restarted node finds and can decrypt its pool.

/** The most addresses that are saved. A restarted node needs only one that responds. */
export const ADDRESSES_MAX = 32;
/** Delay before saving, because members often change in bursts. */
const SAVE_AFTER_MS = 5_000;
const ADDRESSES = "gossip.addresses";
const KEYS = "gossip.keys";

/** What gossip must remember across a restart: the addresses of members, in case no seed responds, and keys that were changed since
 *  the configuration was written. */
export class GossipState {
  readonly #localState: LocalState;
  readonly #env: Pick<Env, "timers" | "log">;
  readonly #configured: readonly Uint8Array[];
  #timer: Timer | null = null;
  #saved = "";

  constructor(localState: LocalState, env: Pick<Env, "timers" | "log">, gossip: Config["gossip"]) {
    this.#localState = localState;
    this.#env = env;
    this.#configured = gossip.keys;
  }

  /** `host:port` of members that were alive. */
  addresses(): string[] {
    const text = this.#localState.remembered.get(ADDRESSES) ?? "";
    return text === "" ? [] : text.split(" ");
  }

  /** The configured keys, or the keys to which members have changed them since. If the configuration was edited, the new keys
   *  come first, and the remembered ones only decrypt. */
  keys(): readonly Uint8Array[] {
    const text = this.#localState.remembered.get(KEYS);
    if (text === undefined || this.#configured.length === 0) return this.#configured;
    try {
      const [configured = [], held = []] = text.split("|").map((list) => list.split(" ").map(parseAesKey));
      const sameFile =
        configured.length === this.#configured.length && this.#configured.every((key, i) => equal(key, configured[i]));
      if (sameFile) return held;
      const others = held.filter((key) => !this.#configured.some((other) => equal(key, other)));
      return [...this.#configured, ...others].slice(0, KEYS_MAX);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.#env.log.warn("gossip.keys-unreadable", { reason: error.message });
      return this.#configured;
    }
  }

  keysChanged(keys: readonly Uint8Array[]): void {
    const listOf = (list: readonly Uint8Array[]): string => list.map(toBase64).join(" ");
    this.#remember(KEYS, `${listOf(this.#configured)}|${listOf(keys)}`);
  }

  /** @param addresses called later, when the burst of changes is over */
  membersChanged(addresses: () => readonly string[]): void {
    this.#timer ??= this.#env.timers.after(SAVE_AFTER_MS, () => {
      this.#timer = null;
      const text = addresses().slice(0, ADDRESSES_MAX).join(" ");
      // If no member is left, keep the saved addresses: they are still the best guess.
      if (text === "" || text === this.#saved) return;
      this.#saved = text;
      this.#remember(ADDRESSES, text);
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  #remember(name: string, value: string): void {
    this.#localState.remember(name, value).then(
      (kept) => {
        if (!kept) this.#env.log.warn("gossip.not-remembered", { name, reason: "the disk is full" });
      },
      (error: unknown) => this.#env.log.warn("gossip.not-remembered", { name, reason: String(error) }),
    );
  }
}

function equal(a: Uint8Array, b: Uint8Array | undefined): boolean {
  return b !== undefined && equalBytes(a, b);
}
