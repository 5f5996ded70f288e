import { VersionVector } from "../../../crdt/index.ts";
import type { SyncMessage } from "../../../gossip/antientropy/session.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { parseActorId } from "../../core/kernel/ids.ts";
import { bytes, type Hello, parseBody } from "../../runtime/transport/frames.ts";
import type { Link } from "../../runtime/transport/link.ts";
import type { LinkUser, PeerService } from "../../runtime/transport/listener.ts";
import { awaitBody } from "../relay/messages.ts";
import type { PartitionSeen, PeerHint } from "../types/records.ts";
import type { PeerHost } from "./host.ts";
import type { CopiedRows, CopyOpen, CopyOpened, CopyRead, RowsRequest, RowsResponse } from "./messages.ts";
import {
  copyCloseBody,
  copyOpenBody,
  copyReadBody,
  entriesBody,
  hintBody,
  rangeBody,
  rowsBody,
  syncMessage,
} from "./messages.ts";
import { answerVectors } from "./vector-diff.ts";
import type { Urgency } from "./wan-throttle.ts";

// The server side of the replication protocol.

/** What a replica answers to peers, in addition to what `PeerHost` gives. */
export interface PeerHandlers {
  sync(message: SyncMessage): SyncMessage;
  rows(asked: RowsRequest): Promise<RowsResponse>;
  copyOpen(asked: CopyOpen): Promise<CopyOpened>;
  copyRead(asked: CopyRead): Promise<CopiedRows>;
  copyClose(id: number): Promise<void>;
  repair(): void;
  hint(hint: PeerHint): void;
  watermarks(caller: Hello): () => Uint8Array | undefined;
  linked(link: Link, caller: Hello): LinkUser;
  /** Waits a while for these entries. Resolves with those that have not come. */
  awaitEntries(seen: readonly PartitionSeen[]): Promise<readonly PartitionSeen[]>;
}

const RANGE_RECORDS = 512;
const RANGE_BYTES = 512 * 2 ** 10;

/** Requests with large answers. `range` brings entries that a push has missed. */
const LARGE: Readonly<Record<string, Urgency>> = { range: "push", rows: "copy", "copy-read": "copy" };

/** Answers what peers ask about this node's data. They ask over links that they opened. */
export class InboundPeers implements PeerService {
  readonly #host: PeerHost;
  readonly #answers: PeerHandlers;

  constructor(host: PeerHost, answers: PeerHandlers) {
    this.#host = host;
    this.#answers = answers;
  }

  vectors(): Uint8Array[] {
    return this.#host.partitions.map(({ state }) => state.vector.encode());
  }

  runs(question: Uint8Array): Uint8Array {
    return answerVectors(this.#host.runs, question);
  }

  watermarks(caller: Hello): (() => Uint8Array | undefined) | undefined {
    return caller.traffic === "delta" ? this.#answers.watermarks(caller) : undefined;
  }

  linked(link: Link, caller: Hello): LinkUser | undefined {
    return caller.traffic === "delta" ? this.#answers.linked(link, caller) : undefined;
  }

  hint(body: unknown): void {
    this.#answers.hint(parseBody(hintBody, body));
  }

  async answer(op: string, body: unknown, caller: Hello): Promise<unknown> {
    const urgency = LARGE[op];
    if ((urgency || op === "copy-open") && !this.#host.maySendTo(caller.node))
      throw new InputError(
        "not-holder",
        `${caller.node} doesn't hold this shard, and is outside the regions of its home`,
      );
    const answer = await this.#answer(op, body, caller);
    const { wanCompression } = this.#host;
    return urgency && wanCompression.concerns(caller) ? wanCompression.prepare(answer, caller, urgency) : answer;
  }

  async #answer(op: string, body: unknown, caller: Hello): Promise<unknown> {
    switch (op) {
      case "entries":
        this.#host.keysTold(caller);
        return takePushed(this.#host, body);
      case "await":
        return this.#await(body);
      case "runs":
        return this.runs(parseBody(bytes, body));
      case "sync":
        return this.#sync(body);
      case "range":
        return this.#range(body);
      case "vectors":
        return { vectors: this.vectors() };
      case "rows":
        return this.#answers.rows(parseBody(rowsBody, body));
      case "copy-open":
        return this.#answers.copyOpen(parseBody(copyOpenBody, body));
      case "copy-read":
        return this.#answers.copyRead(parseBody(copyReadBody, body));
      case "copy-close":
        await this.#answers.copyClose(parseBody(copyCloseBody, body).id);
        return null;
      case "repair":
        this.#answers.repair();
        return null;
      default:
        throw new InputError("unknown-op", `unknown request: ${op}`);
    }
  }

  async #await(body: unknown): Promise<{ lacking: number[] }> {
    const seen = parseBody(awaitBody, body).seen.map(([partition, vector]) => {
      if (partition >= this.#host.partitions.length) throw new InputError("bad-frame", "there is no such partition");
      return { partition, vector: VersionVector.decode(vector) };
    });
    return { lacking: (await this.#answers.awaitEntries(seen)).map(({ partition }) => partition) };
  }

  #sync(body: unknown): SyncMessage & { readonly levelled?: boolean } {
    const answer = this.#answers.sync(parseBody(syncMessage, body));
    if (answer.kind !== "vectors") return answer;
    return { ...answer, levelled: this.#host.countsIn(answer.items.map(({ partition }) => partition)) };
  }

  /** Entries of one actor from a seq on, as many as one answer holds. Only committed entries are in the log (I1). */
  async #range(body: unknown): Promise<{ entries: Uint8Array[]; more: boolean }> {
    const { partition, actor, from } = parseBody(rangeBody, body);
    const records = await this.#host.store.readLogOf(partition, parseActorId(actor), from, RANGE_RECORDS, RANGE_BYTES);
    // A cut log may begin above what was asked for: then there is nothing to give, and a copy is the way.
    const contiguous = records[0] !== undefined && records[0].first <= from;
    return contiguous
      ? { entries: records.map((r) => r.body), more: records.length === RANGE_RECORDS }
      : { entries: [], more: false };
  }
}

/** Takes the body of a request `entries`. */
export function takePushed(host: PeerHost, body: unknown): ReturnType<PeerHost["takeEntries"]> {
  const { entries, traces } = parseBody(entriesBody, body);
  const take = (): ReturnType<PeerHost["takeEntries"]> => host.takeEntries(entries);
  return traces && host.traces ? host.traces.applying(traces, take) : take();
}
