import { InputError } from "../../kernel/assert.ts";
import { type NodeId, parseNodeId } from "../../kernel/ids.ts";
import { FRAME, parseBody } from "../../runtime/transport/frames.ts";
import { type Instant, shifted } from "../../runtime/transport/instant.ts";
import type { Link } from "../../runtime/transport/link.ts";
import { RpcHandlers } from "../../runtime/transport/rpc.ts";
import type { PeerHost } from "../sync/host.ts";
import { takePushed } from "../sync/inbound-peers.ts";
import { ENTRIES } from "../sync/messages.ts";
import { answerVectors } from "../sync/vector-diff.ts";
import { WatermarkCodec } from "../watermarks/codec.ts";
import { STREAM_START, type Subscription, sourceNote } from "./messages.ts";

// The receiver's side of a relay: what a peer sends on the link that this node has opened to it.

const NOTHING = JSON.stringify({ entries: [], watermarks: [] });
/** Members come and go. Beyond this number of codecs the link is closed, and the next link starts with none. */
const CODECS_MAX = 1_024;

/** There is one for each link. */
export class SourceLink {
  readonly #host: PeerHost;
  readonly #codecs = new Map<NodeId, WatermarkCodec>();
  readonly #ofPeer: WatermarkCodec;
  readonly #peer: NodeId;
  readonly #rpc = new RpcHandlers();
  #subscribed = NOTHING;
  /** The writers that the peer can relay, as it sent them. */
  offered: { readonly owners: number; readonly offers: Uint8Array } | null = null;
  /** How many of this node's dots the peer has, if it takes them from a relay. Null until it has said so. */
  receivedDots: number | null = null;
  streamedFrames = 0;

  constructor(host: PeerHost, peer: NodeId) {
    this.#host = host;
    this.#peer = peer;
    this.#ofPeer = new WatermarkCodec(peer, host.runs.partitions);
    this.#rpc.handle(ENTRIES, (request) => {
      this.streamedFrames += 1;
      return takePushed(host, request);
    });
    this.#rpc.handle(STREAM_START, ({ writers, question }) => answerVectors(host.runs, question, writers));
  }

  subscribe(link: Link, subscription: Subscription): void {
    const text = JSON.stringify(subscription);
    if (text !== this.#subscribed) link.send(FRAME.note, subscription);
    this.#subscribed = text;
  }

  /** Takes the peer's own watermark, which came with a pong. */
  takeWatermark(bytes: Uint8Array, pingSentAt: Instant): void {
    const { watermark, receivedDots } = this.#ofPeer.decode(bytes);
    this.receivedDots = receivedDots;
    this.#host.watermarks.take(this.#peer, watermark, pingSentAt);
    this.#host.sourcesChanged();
  }

  /** @param answered when this node sent the last ping that the peer has responded to */
  takeNote(body: unknown, answered: Instant | null): void {
    const note = parseBody(sourceNote, body);
    if ("offers" in note) this.offered = note;
    else if (!answered) throw new InputError("bad-frame", "watermarks came before the first pong");
    else
      for (const [name, ageMs, bytes] of note.watermarks) {
        const node = parseNodeId(name);
        const { watermark } = this.#codecOf(node).decode(bytes);
        this.#host.watermarks.take(node, watermark, shifted(answered, note.sincePingMs - ageMs));
      }
    this.#host.sourcesChanged();
  }

  #codecOf(node: NodeId): WatermarkCodec {
    const codec = this.#codecs.get(node) ?? new WatermarkCodec(node, this.#host.runs.partitions);
    if (this.#codecs.set(node, codec).size > CODECS_MAX)
      throw new InputError("bad-frame", "a link has carried the watermarks of too many writers");
    return codec;
  }

  answer(op: string, body: unknown): Promise<unknown> {
    return (this.#rpc.has(op) ? this.#rpc : this.#host.peerListener.reverseRpc).dispatch(op, body);
  }
}
