import { z } from "zod";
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
const POLL_MS = 50;

const requestSchema = z.object({ version: count, waitMs: count.max(30_000) });
const resultSchema = z.object({
  /** The version of the member's state. */
  version: count,
  /** True if all shards that the member holds are ready. */
  isReady: z.boolean(),
  /** The buckets of which the member has records, in each replica. Null if it couldn't count them. */
  buckets: z.array(z.object({ home: text, bucket: text })).nullable(),
  /** The member's `backup.to`. */
  backupTo: z.string().max(4_096),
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
  readonly reports: Pick<Reports, "reportNow">;
}

/** Collects the list of buckets from each member. A member that was cut off may have the only records of a bucket, so no other node can
 *  respond for it. Members fetch the caller's state first, so that their later writes follow that state. */
export class BucketCensus {
  readonly #options: BucketCensusOptions;

  constructor(options: BucketCensusOptions) {
    this.#options = options;
    serveOnChannel(options.links, CENSUS, async ({ version, waitMs }, from) => {
      const { plane, env } = options;
      if ((plane.state?.version ?? 0) < version) await within(env, LEARN_MS, plane.learnFrom(from));
      return this.#count(waitMs);
    });
  }

  /** By member; null for one that can't be reached.
   *  @param waitMs how long each member waits for its shards to be ready */
  async take({ members, version }: ControlState, waitMs = 0): Promise<Map<string, CensusResult | null>> {
    const responses = [...members.keys()]
      .sort()
      .map(async (node) => [node, await this.#call(node, version, waitMs)] as const);
    return new Map(await Promise.all(responses));
  }

  async #call(node: string, version: number, waitMs: number): Promise<CensusResult | null> {
    if (node === this.#options.everywhere.node) return this.#count(waitMs);
    try {
      return await callOnChannel(this.#options.links, node, CENSUS, { version, waitMs });
    } catch (error) {
      if (!(error instanceof LinkError)) throw error;
      return null;
    }
  }

  async #count(waitMs: number): Promise<CensusResult> {
    const { env, config, everywhere, shards, plane } = this.#options;
    const untilMs = env.clock.monotonicMs() + waitMs;
    while (shards.notReady().length > 0 && env.clock.monotonicMs() < untilMs) await sleep(env.timers, POLL_MS);
    // Otherwise the status of a new home would say for some seconds that no holder is ready.
    if (shards.all.length > 0) await this.#options.reports.reportNow();
    const version = plane.state?.version ?? 0;
    const replicas = [{ shard: EVERYWHERE, replica: everywhere }, ...shards.all].map(async ({ shard, replica }) => {
      // Writes that were admitted by an earlier state are committed first.
      await replica.alone(async () => {});
      const own = (await replica.buckets()).filter(({ bucket }) => !bucket.startsWith("$"));
      return own.map(({ bucket }) => `${shard.home} ${bucket}`);
    });
    const counted = await Promise.all(replicas).catch(ignoreTransient);
    const buckets = [...new Set(counted?.flat())]
      .map((pair) => pair.split(" "))
      .map(([home = "", bucket = ""]) => ({ home, bucket }));
    return {
      version,
      isReady: shards.notReady().length === 0,
      buckets: counted && shards.areOpen ? buckets : null,
      backupTo: config.settings["backup.to"],
    };
  }
}
