import { InputError } from "../../src/core/kernel/assert.ts";
import type { Env, Timer } from "../../src/runtime/env/env.ts";
import { canonicalHost, ipToBytes, isLoopback } from "../index.ts";

// Resolves the advertised address, because the wire protocol carries only IP addresses.

type LookupEnv = Pick<Env, "timers" | "network" | "log">;

const LOOKUP_MS = 5_000;
/** DNS may know a container's name only some seconds after the container has started. */
const TRIES = 30;
const RETRY_MS = 1_000;
/** How often the name is looked up later. Longer: a member whose address has changed is unreachable for longer. */
const LOOK_AGAIN_MS = 30_000;

/** The IP address that members are told of a host. The host may have a name whose address changes, as a container's does at each start. */
export class AdvertisedHost {
  readonly #host: string;
  readonly #isHere: boolean;
  readonly #env: LookupEnv;
  readonly #ending = new AbortController();
  #timer: Timer | null = null;
  #ip: string;

  /** @param bind the host that the member listens on */
  constructor(host: string, bind: string, env: LookupEnv) {
    this.#host = host;
    this.#isHere = isLoopback(bind);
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
      const found = await this.#lookUp();
      if (typeof found !== "string") {
        this.#ip = found[0];
        return;
      }
      if (tries === 1) this.#env.log.warn("gossip.own-name-unknown", { name: this.#host, reason: found });
      if (tries >= TRIES)
        throw new InputError("gossip-own-name-unknown", `gossip.advertise names ${this.#host}, but ${found}`);
      await new Promise<void>((resolve) => {
        this.#env.timers.after(RETRY_MS, resolve);
      });
    }
  }

  /** Calls `onChange` when the name no longer has the address that members were told, but has another one. */
  watch(onChange: () => void): void {
    if (!this.#isName || this.#ending.signal.aborted) return;
    this.#timer = this.#env.timers.after(LOOK_AGAIN_MS, () => {
      void this.#lookUp().then((found) => {
        if (this.#ending.signal.aborted) return;
        if (typeof found !== "string" && !found.includes(this.#ip)) {
          this.#env.log.info("gossip.own-address-changed", { name: this.#host, before: this.#ip, now: found[0] });
          this.#ip = found[0];
          onChange();
        }
        this.watch(onChange);
      });
    });
  }

  close(): void {
    this.#ending.abort();
    this.#timer?.cancel();
  }

  /** Returns the addresses that others can use, or why there are none. */
  async #lookUp(): Promise<readonly [string, ...string[]] | string> {
    const { signal } = this.#ending;
    try {
      const all = await this.#env.network.resolve(this.#host, { timeoutMs: LOOKUP_MS, signal });
      const hosts = all.filter((host) => ipToBytes(host) !== undefined).map(canonicalHost);
      // Many machines have their own name in their hosts file, with an address on loopback.
      const [first, ...others] = hosts.filter((host) => this.#isHere || !isLoopback(host));
      return first === undefined
        ? `that name stands for ${hosts.join(", ") || "no IP"}: others can't use it`
        : [first, ...others];
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }
}
