import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { parseActorId } from "../../kernel/ids.ts";
import { type Hello, parseBody } from "../../runtime/transport/frames.ts";
import type { Link } from "../../runtime/transport/link.ts";
import type { LinkUser, PeerService } from "../../runtime/transport/listener.ts";
import { type RequestOf, type ResponseOf, RpcHandlers } from "../../runtime/transport/rpc.ts";
import { AWAIT_ENTRIES } from "../relay/messages.ts";
import type { PartitionSeen, PeerHint } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { PeerHost } from "./host.ts";
import { ENTRIES, hintBody, RANGE, RUNS_PAGE, SHORT_VECTORS, SYNC } from "./messages.ts";
import { answerVectorsPage } from "./vector-diff.ts";
import type { Urgency } from "./wan-throttle.ts";

// The server side of the replication protocol.

/** The handlers that a replica provides for its peers' requests, in addition to `PeerHost`. */
export interface PeerHandlers {
  sync(message: RequestOf<typeof SYNC>): ResponseOf<typeof SYNC>;
  hint(hint: PeerHint): void;
  watermarks(caller: Hello): () => Uint8Array;
  linked(link: Link, caller: Hello): LinkUser;
  /** Waits a limited time for these entries. Resolves with those that have not arrived. */
  awaitEntries(seen: readonly PartitionSeen[]): Promise<readonly PartitionSeen[]>;
}

const RANGE_RECORDS = 512;
const RANGE_BYTES = 512 * 2 ** 10;

/** Requests with large responses. `range` fetches entries that a push has missed. */
const LARGE: Readonly<Record<string, Urgency>> = { range: "push", rows: "copy", "copy-read": "copy" };

/** Handles peers' requests for this node's data, which arrive on links that the peers opened. */
export class InboundPeers implements PeerService {
  /** The replica adds the calls that its other parts handle. */
  readonly rpc: RpcHandlers<Hello> = new RpcHandlers();
  readonly #host: PeerHost;
  readonly #handlers: PeerHandlers;

  constructor(host: PeerHost, handlers: PeerHandlers) {
    this.#host = host;
    this.#handlers = handlers;
    this.rpc.handle(ENTRIES, (request, caller) => {
      host.onKeysReported(caller);
      return takePushed(host, request);
    });
    this.rpc.handle(AWAIT_ENTRIES, (request) => this.#await(request));
    this.rpc.handle(RUNS_PAGE, ({ digests, fromMs }) => answerVectorsPage(host.runs, digests, fromMs));
    this.rpc.handle(SHORT_VECTORS, (request) => this.#shortVectors(request));
    this.rpc.handle(SYNC, (message) => handlers.sync(message));
    this.rpc.handle(RANGE, (request) => this.#range(request));
  }

  runs(caller: Hello): Uint8Array {
    const { runs, vectors } = this.#host;
    return vectors.encodeShort(caller.traffic === "delta" ? runs.vectors() : []);
  }

  #shortVectors({ partitions, withFloors }: RequestOf<typeof SHORT_VECTORS>): ResponseOf<typeof SHORT_VECTORS> {
    const host = this.#host;
    if (partitions.some((partition) => partition >= host.partitions.length))
      throw new InputError("bad-frame", "there is no such partition");
    const states = partitions.map((partition) => host.partition(partition).state);
    const vectors = states.map(({ vector }) => vector);
    const floors = states.map(({ floor }) => floor);
    const response = { vectors: host.vectors.encodeShort(vectors), levelled: host.countsIn(partitions) };
    return withFloors ? { ...response, floors: host.vectors.encodeShort(floors, vectors) } : response;
  }

  watermarks(caller: Hello): (() => Uint8Array | undefined) | undefined {
    return caller.traffic === "delta" ? this.#handlers.watermarks(caller) : undefined;
  }

  linked(link: Link, caller: Hello): LinkUser | undefined {
    return caller.traffic === "delta" ? this.#handlers.linked(link, caller) : undefined;
  }

  hint(body: unknown): void {
    this.#handlers.hint(parseBody(hintBody, body));
  }

  async answer(op: string, body: unknown, caller: Hello): Promise<unknown> {
    const urgency = LARGE[op];
    if ((urgency || op === "copy-open") && !this.#host.maySendTo(caller.node))
      throw new InputError(
        "not-holder",
        `${caller.node} doesn't hold this shard, and is outside the regions of its home`,
      );
    const response = await this.rpc.dispatch(op, body, caller);
    const { wanCompression } = this.#host;
    return urgency && wanCompression.concerns(caller) ? wanCompression.prepare(response, caller, urgency) : response;
  }

  async #await(request: RequestOf<typeof AWAIT_ENTRIES>): Promise<{ lacking: number[] }> {
    const seen = request.seen.map(([partition, vector]) => {
      if (partition >= this.#host.partitions.length) throw new InputError("bad-frame", "there is no such partition");
      return { partition, vector: VersionVector.decode(vector) };
    });
    return { lacking: (await this.#handlers.awaitEntries(seen)).map(({ partition }) => partition) };
  }

  /** One actor's entries from a seq on, as many as fit in one response. Only committed entries are in the log (I1). */
  async #range({ partition, actor, from }: RequestOf<typeof RANGE>): Promise<ResponseOf<typeof RANGE>> {
    const records = await this.#host.store.readLogOf(partition, parseActorId(actor), from, RANGE_RECORDS, RANGE_BYTES);
    // A truncated log may begin above the requested seq. The response is empty then, and the peer needs a snapshot.
    const contiguous = records[0] !== undefined && records[0].first <= from;
    return contiguous
      ? { entries: records.map((r) => r.body), more: records.length === RANGE_RECORDS }
      : { entries: [], more: false };
  }
}

/** Peers push without asking, and each sizes its window by its own memory. So a node refuses pushes while replication holds this part of its
 *  account. The peer then pushes again after its next round, and pulls go on meanwhile. */
const PUSHES_SHARE = 1 / 3;

/** Throws Unavailable. */
export function takePushed(host: PeerHost, request: RequestOf<typeof ENTRIES>): ReturnType<PeerHost["takeEntries"]> {
  const { entries, traces } = request;
  const { account } = host.env;
  if (account.bytesOf("replication") > PUSHES_SHARE * account.bytesMax)
    throw new Unavailable("overloaded", "this node has no memory for more pushed entries now");
  const take = (): ReturnType<PeerHost["takeEntries"]> => host.takeEntries(entries);
  return traces && host.traces ? host.traces.applying(traces, take) : take();
}
