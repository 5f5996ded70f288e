import { z } from "zod";
import { GATEWAY_PORTS } from "../../../core/metadata/gateway-buckets.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { Replica } from "../../../replica/replica.ts";
import { ignoreTransient } from "../../../replica/types/transient-errors.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { count, text } from "../../../runtime/transport/frames.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { callOnChannel, inHead, serveOnChannel } from "../../../runtime/transport/rpc.ts";
import type { ClientLinks } from "../rpc/client-links.ts";
import { EVERYWHERE } from "../shard-map.ts";
import type { Shards } from "../shards/shards.ts";
import type { Reports } from "./reports.ts";

// A scatter-gather count of buckets, for changes of homes that must know whether a bucket has records anywhere.

const LEARN_MS = 2_000;
const LOOK_MS = 50;

const requestSchema = z.object({ version: count, waitMs: count.max(30_000) });
const resultSchema = z.object({
  /** The version of the member's state. */
  version: count,
  /** True if all shards that the member holds are ready. */
  isReady: z.boolean(),
  /** The buckets of which the member has records, in each replica. Null if it couldn't count them. */
  buckets: z.array(z.object({ home: text, bucket: text })).nullable(),
  /** The member's `backup.to`. Earlier versions don't tell it. */
  backupTo: z.string().max(4_096).exactOptional(),
  /** Those of GATEWAY_PORTS that the member has set. Earlier versions don't tell them. */
  ports: z.array(text).max(64).exactOptional(),
});
export type CensusResult = z.infer<typeof resultSchema>;
const CENSUS = { channel: "census", request: inHead(requestSchema), response: inHead(resultSchema) };

export interface BucketCensusOptions {
  readonly env: Env;
  readonly config: Pick<Config, "settings">;
  readonly everywhere: Replica;
  readonly plane: { readonly state: ControlState | null; learnFrom(node: string): Promise<boolean> };
  readonly shards: Shards;
  readonly links: ClientLinks;
  readonly reports: Pick<Reports, "tellNow">;
}

/** Asks each member which buckets it has. A member that was cut off may have the only records of a bucket, so no other node can answer
 *  for it. Members learn the asking node's state first: from then on they write by that state. */
export class BucketCensus {
  readonly #o: BucketCensusOptions;

  constructor(options: BucketCensusOptions) {
    this.#o = options;
    serveOnChannel(options.links, CENSUS, async ({ version, waitMs }, from) => {
      const { plane, env } = options;
      if ((plane.state?.version ?? 0) < version) await within(env, LEARN_MS, plane.learnFrom(from));
      return this.#count(waitMs);
    });
  }

  /** By member; null for one that can't be reached.
   *  @param waitMs how long each member waits for its shards to be ready */
  async take({ members, version }: ControlState, waitMs = 0): Promise<Map<string, CensusResult | null>> {
    const answers = [...members.keys()]
      .sort()
      .map(async (node) => [node, await this.#ask(node, version, waitMs)] as const);
    return new Map(await Promise.all(answers));
  }

  async #ask(node: string, version: number, waitMs: number): Promise<CensusResult | null> {
    if (node === this.#o.everywhere.node) return this.#count(waitMs);
    try {
      return await callOnChannel(this.#o.links, node, CENSUS, { version, waitMs });
    } catch (error) {
      if (!(error instanceof LinkError)) throw error;
      return null;
    }
  }

  async #count(waitMs: number): Promise<CensusResult> {
    const { env, config, everywhere, shards, plane } = this.#o;
    const untilMs = env.clock.monotonicMs() + waitMs;
    while (shards.notReady().length > 0 && env.clock.monotonicMs() < untilMs) await sleep(env.timers, LOOK_MS);
    // Else the status of a new home would say for some seconds that no holder is ready.
    if (shards.all.length > 0) await this.#o.reports.tellNow();
    const version = plane.state?.version ?? 0;
    const replicas = [{ shard: EVERYWHERE, replica: everywhere }, ...shards.all].map(async ({ shard, replica }) => {
      // Writes that were admitted by an earlier state are committed first.
      await replica.alone(async () => {});
      const own = (await replica.buckets()).filter(({ bucket }) => !bucket.startsWith("$"));
      return own.map(({ bucket }) => `${shard.home} ${bucket}`);
    });
    const found = await Promise.all(replicas).catch(ignoreTransient);
    const buckets = [...new Set(found?.flat())]
      .map((both) => both.split(" "))
      .map(([home = "", bucket = ""]) => ({ home, bucket }));
    return {
      version,
      isReady: shards.notReady().length === 0,
      buckets: found && shards.areOpen ? buckets : null,
      backupTo: config.settings["backup.to"],
      ports: GATEWAY_PORTS.filter((port) => config.settings[port]),
    };
  }
}
