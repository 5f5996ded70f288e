import { z } from "zod";
import { SHARDS_MAX } from "../../../core/metadata/homes.ts";
import type { Replica } from "../../../replica/replica.ts";
import { ignoreTransient } from "../../../replica/types/transient-errors.ts";
import type { Env, Timer } from "../../../runtime/env/env.ts";
import { count } from "../../../runtime/transport/frames.ts";
import {
  type ChannelLinks,
  callOnChannel,
  callRpc,
  defineRpc,
  inBytes,
  serveOnChannel,
} from "../../../runtime/transport/rpc.ts";
import type { PlaneApi } from "../../control-plane/api.ts";
import type { HeldShard } from "../shards/held-shard.ts";
import type { Shards } from "../shards/shards.ts";
import { Utilization } from "./utilization.ts";

// The exchange of load reports, which are the input of the balancer and of the shards' health.

/** Heartbeats between two reports. Longer: the balancer and operators see changes later; shorter: more small messages. */
const REPORT_EVERY = 5;
const TIMEOUT_MS = 5_000;
/** Counting many conflicts takes the store some time, so it is done for one report in this many. */
const COUNT_EVERY = 4;
const WAITS_CHARS = 300;

const rate = z.number().min(0);
const shardReport = z.object({
  shard: count,
  /** The shard's files, its log and its chunks included. */
  bytes: count,
  records: count,
  conflicts: count,
  /** Reads per second that this holder has served, and writes per second that it has made. */
  reads: rate,
  writes: rate,
  /** Equal at all holders that have the same data. */
  digest: z.string().max(64),
  damagedLeaves: count,
  isReady: z.boolean(),
  /** See core/metadata/quorum-overlap.ts. */
  syncedAmong: count.nullable(),
  /** Set if the holder's disk is full or slow. */
  isDegraded: z.literal(true).exactOptional(),
  /** What the holder waits for while it copies the shard, starts or leaves. */
  waits: z.string().max(WAITS_CHARS).nullable(),
  /** When the newest backup in this holder's place was made. Absent if it knows of none. */
  backedUpMs: count.exactOptional(),
  /** Names the key that encrypted that backup; empty if it is unencrypted. */
  backupKeyName: z.string().max(64).optional(),
  /** Live objects whose bytes are missing from that backup. Absent if there are none. */
  backupMissingObjects: count.exactOptional(),
});
export type ShardReport = z.infer<typeof shardReport>;

const reportBody = z.object({
  freeBytes: count.nullable(),
  totalBytes: count.nullable(),
  /** Of the event loop (utilization.ts). Absent in a node's first minutes. */
  utilization: z.number().min(0).max(1).exactOptional(),
  shards: z.array(shardReport).max(SHARDS_MAX),
});
type ReportBody = z.infer<typeof reportBody>;
const EXCHANGE_REPORTS = defineRpc("shards", reportBody, reportBody);
/** For a node whose direct link is broken. */
const FETCH_REPORT = { channel: "shard-report", request: inBytes(z.null()), response: inBytes(reportBody) };

/** What a node has reported about its disk and its shards. It names no key, so it may leave a home's regions. */
export interface NodeReport extends Omit<ReportBody, "shards"> {
  /** When this node received the report (monotonic ms). */
  readonly atMs: number;
  /** By the shard's number. */
  readonly shards: ReadonlyMap<number, ShardReport>;
}

export interface ReportsOptions {
  readonly env: Env;
  readonly everywhere: Replica;
  readonly plane: Pick<PlaneApi, "state" | "onChange">;
  readonly shards: Shards;
  readonly links: Pick<ChannelLinks, "serve">;
  readonly detours: Pick<ChannelLinks, "open">;
  /** Measures the disk of the data directory. */
  readonly usage: HeldShard["store"]["usage"];
}

interface Counted {
  readonly atMs: number;
  readonly reads: number;
  readonly writes: number;
  readonly conflicts: number;
}

/** Lets all nodes of a cluster with homes report to each other how large and how busy their shards are. One call carries both reports. */
export class Reports {
  readonly #options: ReportsOptions;
  readonly #reports = new Map<string, NodeReport>();
  readonly #counted = new WeakMap<HeldShard, Counted>();
  readonly #stopFollowing: () => void;
  #own: ReportBody = { freeBytes: null, totalBytes: null, shards: [] };
  readonly #utilization = new Utilization();
  #rounds = 0;
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(options: ReportsOptions) {
    this.#options = options;
    const { everywhere, plane } = options;
    everywhere.peerListener.rpc.handle(EXCHANGE_REPORTS, (report, { node }) => {
      this.#store(node, report);
      return this.#own;
    });
    serveOnChannel(options.links, FETCH_REPORT, () => this.#own);
    this.#stopFollowing = plane.onChange(() => this.#schedule(0));
    this.#schedule(0);
  }

  /** Undefined if the node has not reported since this node started. */
  of(node: string): NodeReport | undefined {
    return this.#reports.get(node);
  }

  /** The time between two reports of a node. */
  get everyMs(): number {
    return REPORT_EVERY * this.#options.everywhere.peerListener.heartbeatMs;
  }

  /** A node's report, unless the node has missed some rounds. */
  freshOf(node: string): NodeReport | undefined {
    const report = this.#reports.get(node);
    return report && this.#options.env.clock.monotonicMs() - report.atMs < 3 * this.everyMs ? report : undefined;
  }

  /** Reports immediately, and resolves when the reachable nodes have the report. */
  async reportNow(): Promise<void> {
    await this.#measure().catch(ignoreTransient);
    await this.#exchange(Number.POSITIVE_INFINITY);
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopFollowing();
    this.#timer?.cancel();
  }

  #schedule(afterMs: number): void {
    if (this.#timer || this.#isStopped || !this.#options.plane.state?.homes.size) return;
    this.#timer = this.#options.env.timers.after(afterMs, () => {
      void this.#round().then(() => {
        this.#timer = null;
        this.#schedule(this.everyMs);
      });
    });
  }

  async #round(): Promise<void> {
    const { plane, env } = this.#options;
    await this.#measure().catch(ignoreTransient);
    for (const node of this.#reports.keys()) if (!plane.state?.members.has(node)) this.#reports.delete(node);
    void this.#exchange(env.clock.monotonicMs() - this.everyMs / 2);
    this.#fetchByDetour();
  }

  /** A node whose writes still arrive through others is running, so its shards must not count as down. */
  #fetchByDetour(): void {
    const { everywhere, detours } = this.#options;
    for (const { node, isUp } of everywhere.readiness.peers())
      if (!isUp && (everywhere.watermarks.stalenessMsOf(node) ?? this.everyMs) < this.everyMs)
        callOnChannel(detours, node, FETCH_REPORT, null)
          .then((report) => this.#store(node, report))
          .catch(ignoreTransient);
  }

  /** Leaves out the nodes with which this node has exchanged reports after `sinceMs`. */
  async #exchange(sinceMs: number): Promise<void> {
    const due = this.#options.everywhere.readiness
      .peers()
      .filter(({ isUp, node }) => isUp && (this.#reports.get(node)?.atMs ?? sinceMs) <= sinceMs);
    const exchanges = due.map((peer) =>
      callRpc(peer, EXCHANGE_REPORTS, this.#own, TIMEOUT_MS)
        .then((report) => this.#store(peer.node, report))
        .catch(ignoreTransient),
    );
    await Promise.all(exchanges);
  }

  async #measure(): Promise<void> {
    const { env, shards, usage, everywhere } = this.#options;
    const countsConflicts = this.#rounds++ % COUNT_EVERY === 0;
    const shardReports: ShardReport[] = [];
    for (const held of shards.all) {
      held.endFeedsIfStale();
      // The shard may have been closed meanwhile.
      const report =
        shards.find(held.shard.number) && (await this.#reportOf(held, countsConflicts).catch(ignoreTransient));
      if (report) shardReports.push(report);
    }
    if (this.#isStopped) return;
    const { freeBytes, totalBytes } = await usage();
    const known = (bytes: number): number | null => (Number.isFinite(bytes) ? Math.floor(bytes) : null);
    const utilization = env.loopBusyMs ? this.#utilization.note(env.clock.monotonicMs(), env.loopBusyMs()) : null;
    this.#own = {
      freeBytes: known(freeBytes),
      totalBytes: known(totalBytes),
      ...(utilization !== null && { utilization }),
      shards: shardReports,
    };
    this.#store(everywhere.node, this.#own);
  }

  async #reportOf(held: HeldShard, countsConflicts: boolean): Promise<ShardReport> {
    const { shard, replica, store, load } = held;
    const previous = this.#counted.get(held);
    const [{ dataBytes }, conflicts] = await Promise.all([
      store.usage(),
      previous && !countsConflicts ? previous.conflicts : replica.countConflicts(),
    ]);
    const { records, digest, partitions, writes } = replica.status();
    const now = { atMs: this.#options.env.clock.monotonicMs(), reads: load.reads, writes, conflicts };
    const perSecond = (of: "reads" | "writes"): number =>
      previous && now.atMs > previous.atMs ? (1_000 * (now[of] - previous[of])) / (now.atMs - previous.atMs) : 0;
    this.#counted.set(held, now);
    load.turn();
    return {
      shard: shard.number,
      bytes: dataBytes + (held.chunks.isBegun ? held.chunks.chunkStore.blobs.sizeBytes() : 0),
      records,
      conflicts,
      digest,
      isReady: held.isReady,
      syncedAmong: held.synced.tag,
      ...(replica.degradation !== null && { isDegraded: true }),
      reads: perSecond("reads"),
      writes: perSecond("writes"),
      damagedLeaves: partitions.reduce((sum, { damagedLeaves }) => sum + damagedLeaves, 0),
      waits: this.#options.shards.waits.get(shard.name)?.slice(0, WAITS_CHARS) ?? null,
      ...(held.backedUpMs !== null && { backedUpMs: held.backedUpMs, backupKeyName: held.backupKeyName }),
      ...(held.backupMissingObjects > 0 && { backupMissingObjects: held.backupMissingObjects }),
    };
  }

  #store(node: string, { shards, ...disk }: ReportBody): void {
    const atMs = this.#options.env.clock.monotonicMs();
    this.#reports.set(node, { ...disk, atMs, shards: new Map(shards.map((report) => [report.shard, report])) });
  }
}
