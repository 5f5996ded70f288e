import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { packed, READS_PACKED, WORTH_BYTES } from "../../runtime/transport/compression.ts";
import { encodeBody } from "../../runtime/transport/frames.ts";
import { type Urgency, WanThrottle } from "./wan-throttle.ts";

// Compression and throttling of replication traffic between regions.

/** Who gets a message, as the handshake says. */
export interface Receiver {
  readonly region: string;
  readonly features: readonly string[];
}

/** Prepares what leaves for nodes of other regions, where bytes cost money and links are slow: it is compressed, and kept within
 *  `replication.region_bytes_per_second`. */
export class WanCompression {
  readonly #env: Env;
  readonly #config: Pick<Config, "node" | "settings">;
  readonly #gate: WanThrottle;

  constructor(env: Env, config: Pick<Config, "node" | "settings">) {
    this.#env = env;
    this.#config = config;
    this.#gate = new WanThrottle(env, () => this.#limit);
  }

  get #limit(): number | null {
    return this.#config.settings["replication.region_bytes_per_second"];
  }

  /** False if a message of about this size goes to this node as it is, at once. Most changes do. */
  concerns({ region, features }: Receiver, bytes = Number.POSITIVE_INFINITY): boolean {
    if (region === this.#config.node.region) return false;
    return this.#limit !== null || (bytes >= WORTH_BYTES && this.#packs(features));
  }

  #packs(features: readonly string[]): boolean {
    return this.#config.settings["replication.compress"] && features.includes(READS_PACKED);
  }

  /** Resolves with the body to send, once it may leave. */
  async prepare(body: unknown, { features }: Receiver, urgency: Urgency): Promise<unknown> {
    const ready = this.#packs(features) ? await packed(this.#env, body) : { body, bytes: encodeBody(body).length };
    if (this.#limit !== null) await this.#gate.pass(ready.bytes, urgency);
    return ready.body;
  }
}
