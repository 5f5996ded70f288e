import { InputError } from "../../kernel/assert.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Timer } from "../../runtime/env/env.ts";
import { FRAME, type Hello, parseBody } from "../../runtime/transport/frames.ts";
import { type Link, LinkError } from "../../runtime/transport/link.ts";
import type { LinkUser } from "../../runtime/transport/listener.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import { DeltaPush } from "../sync/delta-push.ts";
import type { PeerHost } from "../sync/host.ts";
import { VectorDiffRequest } from "../sync/vector-diff.ts";
import { WatermarkCodec } from "../watermarks/codec.ts";
import { STREAM_START, subscriptionNote } from "./messages.ts";

// The source's side of a relay: it streams the entries and watermarks that one receiver has asked for.

const REQUEST_TIMEOUT_MS = 15_000;
/** Watermarks that come within this time share a note. Longer: fewer notes, but each detour makes them older. */
const GATHER_MS = 20;

export class Subscriber implements LinkUser {
  readonly node: NodeId;
  readonly stream: DeltaPush;
  readonly #host: PeerHost;
  readonly #link: Link;
  readonly #onChange: (change: "asked" | "closed") => void;
  #requested: readonly NodeId[] = [];
  /** The writers of the stream that is open, or being opened. */
  #writers: readonly NodeId[] = [];
  #openedMs = 0;
  #attempts = 0;
  #watermarksOf: ReadonlySet<NodeId> = new Set();
  readonly #codecs = new Map<NodeId, WatermarkCodec>();
  readonly #due = new Set<NodeId>();
  #gathering: Timer | null = null;
  #offered: unknown = null;

  constructor(host: PeerHost, link: Link, caller: Hello, onChange: (change: "asked" | "closed") => void) {
    this.node = caller.node as NodeId;
    this.#host = host;
    this.#link = link;
    this.#onChange = onChange;
    this.stream = new DeltaPush(host, { ...caller, node: this.node });
  }

  note(body: unknown): void {
    const { entries, watermarks } = parseBody(subscriptionNote, body);
    this.#requested = entries;
    this.#watermarksOf = new Set(watermarks);
    for (const node of this.#codecs.keys()) if (!this.#host.isOwner(node)) this.#codecs.delete(node);
    for (const node of watermarks) this.watermarkReceived(node);
    this.follow();
    this.#onChange("asked");
  }

  get wantsEntries(): boolean {
    return this.#requested.length > 0;
  }

  closed(): void {
    this.#attempts += 1;
    this.stream.close();
    this.#gathering?.cancel();
    this.#onChange("closed");
  }

  /** Announces to the receiver which writers this node can relay, unless the offer is unchanged. */
  offer(note: unknown): void {
    if (note !== this.#offered) this.#link.send(FRAME.note, note);
    this.#offered = note;
  }

  /** Reopens the stream if its writers have changed, or if it has stalled. */
  follow(): void {
    if (this.#requested.length === 0 && this.#writers.length === 0) return;
    const host = this.#host;
    const isWanted = (node: NodeId): boolean => node !== host.node || !host.isPushingTo(this.node);
    const writers = host.maySendTo(this.node) ? this.#requested.filter(isWanted) : [];
    const nowMs = host.env.clock.monotonicMs();
    const isDue = this.stream.stalled && nowMs - this.#openedMs >= host.syncIntervalMs;
    if (!isDue && writers.length === this.#writers.length && writers.every((node, i) => node === this.#writers[i]))
      return;
    this.#writers = writers;
    this.#openedMs = nowMs;
    void this.#open(writers);
  }

  /** The current stream continues until the receiver has responded, so that its writers don't pause. */
  async #open(writers: readonly NodeId[]): Promise<void> {
    const attempt = ++this.#attempts;
    if (writers.length === 0) return this.stream.close();
    const question = new VectorDiffRequest(this.#host.runs, writers);
    try {
      const response = await callRpc(
        this.#link,
        STREAM_START,
        { writers, question: question.bytes },
        REQUEST_TIMEOUT_MS,
      );
      if (attempt === this.#attempts) this.stream.open(this.#link, question.read([response]), writers);
    } catch (error) {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      if (attempt === this.#attempts) this.stream.stalled = true;
    }
  }

  /** To be called when a newer watermark of this writer has come. */
  watermarkReceived(writer: NodeId): void {
    if (!this.#watermarksOf.has(writer)) return;
    this.#due.add(writer);
    this.#gathering ??= this.#host.env.timers.after(GATHER_MS, () => this.#sendWatermarks());
  }

  #sendWatermarks(): void {
    const { watermarks: known, runs } = this.#host;
    const { sincePingMs } = this.#link;
    const due = [...this.#due];
    this.#gathering = null;
    this.#due.clear();
    if (sincePingMs === null) return;
    const watermarks = due.flatMap((node) => {
      const newest = known.newestOf(node);
      if (!newest) return [];
      const codec = this.#codecs.get(node) ?? new WatermarkCodec(node, runs.partitions);
      this.#codecs.set(node, codec);
      return [[node, Math.ceil(newest.ageMs), codec.encode(newest.watermark)]];
    });
    if (watermarks.length > 0) this.#link.send(FRAME.note, { sincePingMs: Math.floor(sincePingMs), watermarks });
  }
}
