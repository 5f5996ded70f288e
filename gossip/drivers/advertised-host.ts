import { InputError } from "../../src/kernel/assert.ts";
import type { Env, Timer } from "../../src/runtime/env/env.ts";
import { canonicalHost, ipToBytes, isLoopback } from "../index.ts";

// Resolves the advertised address, because the wire protocol carries only IP addresses.

type LookupEnv = Pick<Env, "timers" | "network" | "log">;

const LOOKUP_MS = 5_000;
/** DNS may know a container's name only some seconds after the container has started. */
const TRIES = 30;
const RETRY_MS = 1_000;
/** How often the name is looked up later. Longer: a member whose address has changed is unreachable for longer. */
const REFRESH_MS = 30_000;

/** The IP address that this member advertises. Its host may be a name whose address changes, as a container's does at each start. */
export class AdvertisedHost {
  readonly #host: string;
  readonly #bindsLoopback: boolean;
  readonly #env: LookupEnv;
  readonly #abort = new AbortController();
  #timer: Timer | null = null;
  #ip: string;

  /** @param bind the host that the member listens on */
  constructor(host: string, bind: string, env: LookupEnv) {
    this.#host = host;
    this.#bindsLoopback = isLoopback(bind);
    this.#env = env;
    this.#ip = canonicalHost(host);
  }

  get ip(): string {
    return this.#ip;
  }

  get #isName(): boolean {
    return ipToBytes(this.#host) === undefined;
  }

  /** Looks up the name until it has an address. Rejects with InputError if it has none for half a minute. */
  async find(): Promise<void> {
    if (!this.#isName) return;
    for (let tries = 1; ; tries++) {
      const result = await this.#lookUp();
      if (typeof result !== "string") {
        this.#ip = result[0];
        return;
      }
      if (tries === 1) this.#env.log.warn("gossip.own-name-unknown", { name: this.#host, reason: result });
      if (tries >= TRIES)
        throw new InputError("gossip-own-name-unknown", `gossip.advertise names ${this.#host}, but ${result}`);
      await new Promise<void>((resolve) => {
        this.#env.timers.after(RETRY_MS, resolve);
      });
    }
  }

  /** Calls `onChange` when the name resolves to other addresses, and no longer to the advertised one. */
  watch(onChange: () => void): void {
    if (!this.#isName || this.#abort.signal.aborted) return;
    this.#timer = this.#env.timers.after(REFRESH_MS, () => {
      void this.#lookUp().then((result) => {
        if (this.#abort.signal.aborted) return;
        if (typeof result !== "string" && !result.includes(this.#ip)) {
          this.#env.log.info("gossip.own-address-changed", { name: this.#host, before: this.#ip, now: result[0] });
          this.#ip = result[0];
          onChange();
        }
        this.watch(onChange);
      });
    });
  }

  close(): void {
    this.#abort.abort();
    this.#timer?.cancel();
  }

  /** Returns the addresses that others can use, or why there are none. */
  async #lookUp(): Promise<readonly [string, ...string[]] | string> {
    const { signal } = this.#abort;
    try {
      const all = await this.#env.network.resolve(this.#host, { timeoutMs: LOOKUP_MS, signal });
      const hosts = all.filter((host) => ipToBytes(host) !== undefined).map(canonicalHost);
      // Many machines have their own name in their hosts file, with an address on loopback.
      const [first, ...others] = hosts.filter((host) => this.#bindsLoopback || !isLoopback(host));
      return first === undefined
        ? `that name resolves to ${hosts.join(", ") || "no IP"}: other members can't use it`
        : [first, ...others];
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }
}
