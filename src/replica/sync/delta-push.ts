import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { ActorId, NodeId } from "../../kernel/ids.ts";
import { nodeOfActor, parseActorId } from "../../kernel/ids.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import type { Timer } from "../../runtime/env/env.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import type { Link } from "../../runtime/transport/link.ts";
import { LinkError, RemoteError } from "../../runtime/transport/link.ts";
import type { LogRecord } from "../../storage/store.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { PeerHost } from "./host.ts";
import { ENTRIES } from "./messages.ts";
import type { Receiver } from "./wan-compression.ts";

// Delta push, the fast path of replication: a write goes to each peer right after its commit.

/** The most unacknowledged frames. While the peer is busy, new entries gather into larger frames. */
const WINDOW_FRAMES = 32;
const FRAME_BYTES = 512 * 2 ** 10;
const FRAME_RECORDS = 512;
/** The minimum interval between frames that aren't full, so that writes are batched under load. Each frame costs the
 *  peer a commit, and costs both nodes a system call that wakes the other. Longer: writes become visible on peers
 *  later; shorter: both nodes do more work for each write. */
const FRAME_EVERY_MS = 10;
/** A peer that is busy applying entries responds late. The link to a dead peer closes much sooner than this. */
const PUSH_TIMEOUT_MS = 60_000;

interface Push {
  readonly records: readonly LogRecord[];
  readonly bytes: number;
  /** The request body as it is sent. */
  readonly body: unknown;
  readonly traced: { end(): void } | null | undefined;
}

/** Pushes the entries of some writers to one peer: this node's own, or those that it relays. It keeps a position in the
 *  log instead of a queue of entries, so a slow or dead peer costs only that position. Each actor's entries are sent in
 *  order: an entry that the peer could not apply next is skipped, and anti-entropy finds it. */
export class DeltaPush {
  readonly #host: PeerHost;
  readonly #peer: Receiver & { readonly node: NodeId };
  #link: Link | null = null;
  #writers: ReadonlySet<NodeId> = new Set();
  #cursor = 0;
  /** By partition: what the peer will have once everything in flight has arrived. */
  #sent: VersionVector[] = [];
  #inFlightBytes = 0;
  #inFlightFrames = 0;
  /** True from a frame of which the peer dropped entries until it takes a frame after the push was reopened. Meanwhile,
   *  frames are sent one by one. */
  #isPeerDropping = false;
  #frameDueMs = 0;
  #batchTimer: Timer | null = null;
  /** A caller is waiting for the peer to have all entries up to this log position. */
  #urgentPos = 0;
  #pumping = false;
  #needsRerun = false;
  #generation = 0;
  /** True if some entries could not be sent in order: the peer's vectors must be requested again. */
  stalled = false;

  constructor(host: PeerHost, peer: Receiver & { readonly node: NodeId }) {
    this.#host = host;
    this.#peer = peer;
  }

  /** Starts from the vectors that the peer reported. */
  open(link: Link, vectors: readonly VersionVector[], writers: readonly NodeId[]): void {
    this.#link = link;
    this.#writers = new Set(writers);
    this.#generation += 1;
    this.#sent = vectors.map((vector) => vector.copy());
    this.#inFlightBytes = 0;
    this.#inFlightFrames = 0;
    this.stalled = false;
    const generation = this.#generation;
    void this.#findCursor().then(
      (cursor) => {
        if (generation !== this.#generation) return;
        this.#cursor = cursor;
        this.pump();
      },
      (error: unknown) => this.#onReadFailed(generation, error),
    );
    this.#cursor = Number.MAX_SAFE_INTEGER;
  }

  /** Log records up to this position were sent, or need not be. Infinite without a link, because a new link finds its
   *  own position. */
  get pushedPos(): number {
    return this.#link ? this.#cursor : Number.POSITIVE_INFINITY;
  }

  get isOpen(): boolean {
    return this.#link !== null;
  }

  close(): void {
    this.#batchTimer?.cancel();
    this.#batchTimer = null;
    this.#link = null;
    this.#generation += 1;
  }

  /** The log position before the first entry of these writers that the peer is missing. */
  async #findCursor(): Promise<number> {
    const { partitions, store, tail } = this.#host;
    let cursor = tail.lastPos;
    const missing = partitions.flatMap(({ id, state }) => {
      const sent = this.#sent[id] ?? new VersionVector();
      // A peer that is behind the floor needs a snapshot of a run that the log has lost entirely.
      const inLog = state.vector.beyond(state.floor);
      return inLog
        .missingFrom(sent)
        .filter(({ actor }) => this.#writers.has(nodeOfActor(actor)))
        .map(({ actor, from }) => ({ partition: id, actor, from }));
    });
    for (const { partition, actor, from } of missing) {
      const [record] = await store.readLogOf(partition, actor, from + 1, 1, 1);
      if (record) cursor = Math.min(cursor, record.pos - 1);
    }
    return cursor;
  }

  /** To be called after each commit, with the log position before it and the nodes that wrote it. */
  committed(beforePos: number, writers: ReadonlySet<NodeId>): void {
    if (this.#link === null) return;
    let isWanted = this.#cursor !== beforePos || this.#pumping;
    for (const node of writers) isWanted ||= this.#writers.has(node);
    if (isWanted) this.pump();
    else this.#cursor = this.#host.tail.lastPos;
  }

  /** Sends new entries as far as the window allows. */
  pump(): void {
    if (this.#pumping) {
      this.#needsRerun = true;
      return;
    }
    this.#pumping = true;
    const generation = this.#generation;
    const run = this.#run().catch((error: unknown) => this.#onReadFailed(generation, error));
    void run.finally(() => {
      this.#pumping = false;
      if (this.#needsRerun) {
        this.#needsRerun = false;
        this.pump();
      }
    });
  }

  async #run(): Promise<void> {
    const generation = this.#generation;
    while (this.#isWindowOpen() && this.#cursor < this.#host.tail.lastPos && !this.#waitsForBatch()) {
      const { tail, store } = this.#host;
      const records =
        tail.after(this.#cursor, FRAME_RECORDS) ?? (await store.readLog(this.#cursor, FRAME_RECORDS, FRAME_BYTES));
      if (generation !== this.#generation) return;
      const last = records.at(-1);
      if (!last) return;
      const chosen: LogRecord[] = [];
      let bytes = 0;
      for (const record of records) {
        if (bytes > FRAME_BYTES) break;
        this.#cursor = record.pos;
        if (!this.#isNext(record)) continue;
        chosen.push(record);
        bytes += record.body.length;
      }
      if (chosen.length === 0 || !this.#link) continue;
      const { wanCompression, traces } = this.#host;
      const traced = traces?.pushing(this.#peer.node, chosen);
      const entries = chosen.map((record) => record.body);
      const plain = traced ? { entries, traces: traced.traces } : { entries };
      const body = wanCompression.concerns(this.#peer, bytes)
        ? await wanCompression.prepare(plain, this.#peer, "push")
        : plain;
      if (generation !== this.#generation) return traced?.end();
      this.#send(this.#link, { records: chosen, bytes, body, traced });
    }
  }

  /** To be called when a caller waits for the writes so far. Their entries are sent as soon as no frame is in
   *  flight. */
  expedite(): void {
    this.#urgentPos = this.#host.tail.lastPos;
    if (this.#cursor < this.#urgentPos) this.pump();
  }

  #isWindowOpen(): boolean {
    const frames = this.#isPeerDropping ? 1 : WINDOW_FRAMES;
    const { pushWindowBytes } = sizesOf(this.#host.env);
    return this.#link !== null && this.#inFlightBytes < pushWindowBytes && this.#inFlightFrames < frames;
  }

  /** True if it is too early to send a frame that isn't full. In that case, a timer resumes pumping when the frame is
   *  due. */
  #waitsForBatch(): boolean {
    const { tail, env } = this.#host;
    const leftMs = this.#frameDueMs - env.clock.monotonicMs();
    if (leftMs <= 0 || tail.lastPos - this.#cursor >= FRAME_RECORDS) return false;
    if (this.#urgentPos > this.#cursor && this.#inFlightFrames === 0) return false;
    this.#batchTimer ??= env.timers.after(leftMs, () => {
      this.#batchTimer = null;
      this.pump();
    });
    return true;
  }

  #isNext(record: LogRecord): boolean {
    const sent = this.#sent[record.partition];
    if (!sent || !this.#writers.has(nodeOfActor(record.actor)) || sent.seq(record.actor) >= record.last) return false;
    if (sent.seq(record.actor) + 1 !== record.first) {
      this.stalled = true;
      return false;
    }
    sent.rise(record.actor, record.last);
    return true;
  }

  #send(link: Link, { records, bytes, body, traced }: Push): void {
    const generation = this.#generation;
    // After a frame that large records filled, the next is sent at once. Otherwise throughput would be capped at one
    // frame per 10 ms.
    if (bytes <= FRAME_BYTES) this.#frameDueMs = this.#host.env.clock.monotonicMs() + FRAME_EVERY_MS;
    this.#inFlightBytes += bytes;
    this.#inFlightFrames += 1;
    // Not `callRpc`: the body may be compressed.
    link.request(ENTRIES.name, body, PUSH_TIMEOUT_MS).then(
      (response) => {
        traced?.end();
        if (generation !== this.#generation) return;
        this.#inFlightBytes -= bytes;
        this.#inFlightFrames -= 1;
        this.#onResponse(records, response);
        this.pump();
      },
      (error: unknown) => {
        traced?.end();
        if (!(error instanceof LinkError)) throw error;
        if (generation !== this.#generation) return;
        if (!(error instanceof RemoteError)) link.close(`push failed: ${error.message}`);
        else {
          // The peer can't accept the entries now (its disk is full, say). The link stays open for other traffic, and
          // the next round requests the peer's vectors.
          this.close();
          this.stalled = true;
        }
      },
    );
  }

  #onResponse(records: readonly LogRecord[], response: unknown): void {
    const { gaps } = this.#parse(response);
    if (gaps.length === 0 && !this.stalled) this.#isPeerDropping = false;
    for (const { partition, actor, from } of gaps) this.#onGap(records, partition, parseActorId(actor), from);
    if (!this.#host.isOwner(this.#peer.node)) return;
    const vectors = new Map<number, VersionVector>();
    for (const { partition, actor, last } of records) {
      if (gaps.some((gap) => gap.partition === partition && gap.actor === actor)) continue;
      let vector = vectors.get(partition);
      if (!vector) {
        vector = new VersionVector();
        vectors.set(partition, vector);
      }
      vector.rise(actor, last);
    }
    for (const [partition, vector] of vectors) this.#host.acknowledge(this.#peer.node, partition, vector);
  }

  #parse(response: unknown): { gaps: readonly { partition: number; actor: string; from: number }[] } {
    try {
      return parseBody(ENTRIES.response, response);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.#link?.close(error.message);
      return { gaps: [] };
    }
  }

  /** The peer couldn't apply all entries of an actor in this frame, and has none from `from` on. */
  #onGap(frame: readonly LogRecord[], partition: number, actor: ActorId, from: number): void {
    const sent = this.#sent[partition];
    const records = frame.filter((record) => record.partition === partition && record.actor === actor);
    const first = records[0]?.first ?? 0;
    const last = records.at(-1)?.last ?? 0;
    // The peer has buffered all of them, or the response to an earlier frame has reported this gap.
    if (!sent || from > last || sent.seq(actor) < last) return;
    this.#sent[partition] = sent.with(new Map([[actor, Math.max(0, from - 1)]]));
    // If the peer has dropped an entry of this frame, it would do so again until it has pulled the entry's
    // dependencies.
    if (from >= first) [this.stalled, this.#isPeerDropping] = [true, true];
    else this.#rewind(partition, actor, from);
  }

  /** The peer is missing entries that it was thought to have, because its disk or memory was rolled back. Resends from
   *  `from`. */
  #rewind(partition: number, actor: ActorId, from: number): void {
    const generation = this.#generation;
    void this.#host.store.readLogOf(partition, actor, from, 1, 1).then(
      ([record]) => {
        if (generation !== this.#generation || !record) return;
        this.#cursor = Math.min(this.#cursor, record.pos - 1);
        this.pump();
      },
      (error: unknown) => this.#onReadFailed(generation, error),
    );
  }

  /** A stopping node closes its store, but its links are closed by then. If the log is damaged and can't be repaired
   *  yet, the next round restarts the push. */
  #onReadFailed(generation: number, error: unknown): void {
    if (generation !== this.#generation) return;
    if (!(error instanceof Unavailable)) throw error;
    this.close();
    this.stalled = true;
  }
}
