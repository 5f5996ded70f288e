import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { packed, READS_PACKED, WORTH_BYTES } from "../../runtime/transport/compression.ts";
import { encodeBody } from "../../runtime/transport/frames.ts";
import { type Urgency, WanThrottle } from "./wan-throttle.ts";

// Compression and throttling of replication traffic between regions.

/** The recipient of a message, as described by its handshake. */
export interface Receiver {
  readonly region: string;
  readonly features: readonly string[];
}

/** Prepares messages for nodes of other regions, where bytes cost money and links are slow: they are compressed, and
 *  throttled to `replication.region_bytes_per_second`. */
export class WanCompression {
  readonly #env: Env;
  readonly #config: Pick<Config, "node" | "settings">;
  readonly #throttle: WanThrottle;

  constructor(env: Env, config: Pick<Config, "node" | "settings">) {
    this.#env = env;
    this.#config = config;
    this.#throttle = new WanThrottle(env, () => this.#limit);
  }

  get #limit(): number | null {
    return this.#config.settings["replication.region_bytes_per_second"];
  }

  /** False if a message of about this size can be sent to this node unchanged and at once, as most changes can. */
  concerns({ region, features }: Receiver, bytes = Number.POSITIVE_INFINITY): boolean {
    if (region === this.#config.node.region) return false;
    return this.#limit !== null || (bytes >= WORTH_BYTES && this.#compresses(features));
  }

  #compresses(features: readonly string[]): boolean {
    return this.#config.settings["replication.compress"] && features.includes(READS_PACKED);
  }

  /** Resolves with the body to send, once the throttle allows it. */
  async prepare(body: unknown, { features }: Receiver, urgency: Urgency): Promise<unknown> {
    const ready = this.#compresses(features) ? await packed(this.#env, body) : { body, bytes: encodeBody(body).length };
    if (this.#limit !== null) await this.#throttle.pass(ready.bytes, urgency);
    return ready.body;
  }
}
