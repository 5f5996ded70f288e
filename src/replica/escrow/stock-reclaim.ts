import { boundedIn, type Op, type Row } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callRpc, type ResponseOf } from "../../runtime/transport/rpc.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Durability } from "../peers/durability.ts";
import type { Peers } from "../peers/peers.ts";
import { RECLAIM_STOCK } from "../sync/messages.ts";
import type { ClientWrite } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import { type LostSharesOptions, lostAmong, recordsWithStock } from "./lost-shares.ts";
import { sumOf } from "./share-shortage.ts";

// `starling stock reclaim`: live nodes take over the shares of bounded counters that no node may spend.
//
// A share is lost with its node's disk, because that disk may have had sales that no other node has. Only an operator
// knows whether it had: it can't have if all sales waited for a second disk. So a node takes over lost shares only on
// request, and only once it has everything that all other owners have. It then knows all sales that still exist.
//
// The node that gets the request asks all members twice: first for a dry run, so that nothing changes if one is away.

/** How long a node waits for the other owners' entries. */
const JOIN_MS = 5_000;
/** Each member reads all its records. */
const RPC_TIMEOUT_MS = 600_000;
/** The most counters that a result lists. Its count is always complete. */
const LISTED_MAX = 1_000;
/** How many records are written together. */
const STEP = 50;

const RECLAIMING = { author: "starling", reason: "a lost share of a counter is reclaimed" };

export type Reclaimed = ResponseOf<typeof RECLAIM_STOCK>;

export interface StockReclaimOptions extends LostSharesOptions {
  readonly partitions: number;
  readonly durability: Pick<Durability, "join">;
  readonly peers: Pick<Peers, "outgoing" | "peerListener">;
}

export class StockReclaim {
  readonly #options: StockReclaimOptions;
  /** For the replica that all members hold: the same part of each shard at this node. */
  ofShards: () => readonly StockReclaim[] = () => [];

  constructor(options: StockReclaimOptions) {
    this.#options = options;
    options.peers.peerListener.rpc.handle(RECLAIM_STOCK, ({ isDryRun }) => this.#atNode(isDryRun));
  }

  /** Reclaims the lost shares at all members. Rejects with Unavailable if a member is away. May be repeated. */
  async inCluster(isDryRun: boolean): Promise<Reclaimed> {
    const { owners } = this.#options;
    owners.mustServe();
    for (const id of owners.past?.members.keys() ?? [])
      if (!owners.all.some((owner) => owner.id === id)) throw refusal(`${id} is joining or leaving`);
    await this.#catchUp();
    const trial = await this.#atAllNodes(true);
    return isDryRun || trial.count === 0 ? trial : this.#atAllNodes(false);
  }

  async #atAllNodes(isDryRun: boolean): Promise<Reclaimed> {
    const ofPeers = this.#options.peers.outgoing.map((peer) =>
      callRpc(peer, RECLAIM_STOCK, { isDryRun }, RPC_TIMEOUT_MS).catch((error: unknown) => {
        if (!(error instanceof LinkError || error instanceof InputError)) throw error;
        throw new Unavailable("catching-up", `${peer.node} could not reclaim its shares: ${error.message}`);
      }),
    );
    return joined(await Promise.all([this.#atNode(isDryRun), ...ofPeers]));
  }

  async #atNode(isDryRun: boolean): Promise<Reclaimed> {
    const results: Reclaimed[] = [];
    for (const replica of [this, ...this.ofShards()]) results.push(await replica.#inReplica(isDryRun));
    return joined(results);
  }

  async #inReplica(isDryRun: boolean): Promise<Reclaimed> {
    const { owners } = this.#options;
    // The other holders no longer count this node as an owner, although it may still spend its shares.
    if (owners.isLeft) throw refusal(`${owners.self} is handing over a shard`);
    await this.#catchUp();
    let result: Reclaimed = { count: 0, counters: [] };
    for await (const records of recordsWithStock(this.#options)) {
      const found = records.map((record) => this.#lostIn(record)).filter(({ counters }) => counters.length > 0);
      if (!isDryRun) await this.#write(found.map(({ request }) => request));
      result = joined([result, ...found.map(({ counters }) => ({ count: counters.length, counters }))]);
    }
    return result;
  }

  async #catchUp(): Promise<void> {
    const { owners, durability, partitions, pipeline } = this.#options;
    owners.mustServe();
    const missing = await durability.join([...Array(partitions).keys()], { among: "owners", amount: "all" }, JOIN_MS);
    if (missing.length > 0) throw refusal(`${missing.join(", ")} did not respond, or is still catching up`);
    if (!pipeline.runs.isCaughtUp()) throw refusal(`${owners.self} is still catching up`);
  }

  #lostIn({
    bucket,
    key,
    row,
  }: RowKey & { readonly row: Row }): Pick<Reclaimed, "counters"> & { readonly request: ClientWrite } {
    const ops: Op[] = [];
    const counters: Reclaimed["counters"] = [];
    for (const { path, held } of boundedIn(row)) {
      const lost = lostAmong(held, this.#options);
      if (lost.length === 0) continue;
      ops.push({
        path,
        slot: { op: "inherit", shares: lost.map(({ name }) => name), from: lost.map(({ run }) => run) },
      });
      const [down, up] = [String(sumOf(lost, "down")), String(sumOf(lost, "up"))];
      counters.push({ bucket, key, path: [...path], node: this.#options.owners.self, down, up });
    }
    return { counters, request: { bucket, key, ops, seen: "blind", ...RECLAIMING } };
  }

  async #write(requests: readonly ClientWrite[]): Promise<void> {
    for (const step of this.#options.pipeline.stepsOf(requests, STEP)) {
      const results = await this.#options.pipeline.writeInBackground(step);
      const error = results.find((result) => result instanceof Error);
      if (error) throw error;
    }
  }
}

function joined(results: readonly Reclaimed[]): Reclaimed {
  const count = results.reduce((sum, result) => sum + result.count, 0);
  return { count, counters: results.flatMap(({ counters }) => counters).slice(0, LISTED_MAX) };
}

function refusal(why: string): Unavailable {
  return new Unavailable(
    "catching-up",
    `stock can be reclaimed only while all members are up and in sync, because any of them may know of more sales: ${why}`,
  );
}
