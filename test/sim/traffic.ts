import { FRAME } from "../../src/runtime/transport/frames.ts";
import type { Links, Sent } from "./links.ts";

// Counts what simulated nodes send each other. Bytes are those of frames and datagrams, without TCP, IP and TLS.

export interface Counts {
  bytes: number;
  /** Between two regions. */
  acrossBytes: number;
  messages: number;
}

/** `entries`: pushed and pulled entries, and their acknowledgements. */
export type Kind = "entries" | "heartbeats" | "rounds" | "handshakes" | "membership" | "other";
export type Traffic = Record<Kind | "all", Counts>;

const CLIENT_PORT = 7001;
const PEER_PORT = 7003;
const OF_REQUESTS: Readonly<Record<string, Kind>> = {
  entries: "entries",
  range: "entries",
  sync: "rounds",
  runs: "rounds",
  vectors: "rounds",
};
const OF_FRAMES: Readonly<Record<number, Kind>> = {
  [FRAME.hello]: "handshakes",
  [FRAME.welcome]: "handshakes",
  [FRAME.ping]: "heartbeats",
  [FRAME.pong]: "heartbeats",
};

function nothing(): Traffic {
  const kinds = ["all", "entries", "heartbeats", "rounds", "handshakes", "membership", "other"];
  return Object.fromEntries(kinds.map((kind) => [kind, { bytes: 0, acrossBytes: 0, messages: 0 }])) as Traffic;
}

export class TrafficCounter {
  #traffic = nothing();
  /** By the sending end of a connection: the kinds of its requests that have no answer yet. */
  readonly #asked = new WeakMap<object, Map<number, Kind>>();

  constructor(links: Links) {
    links.onSent = (sent) => this.#note(sent);
  }

  /** What was sent since the last call. */
  take(): Traffic {
    const traffic = this.#traffic;
    this.#traffic = nothing();
    return traffic;
  }

  #note(sent: Sent): void {
    const { bytes, stream } = sent;
    if (stream?.port === CLIENT_PORT) return;
    if (stream?.port !== PEER_PORT) {
      this.#count("membership", sent, bytes.length);
      return;
    }
    const all = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    for (let at = 0, length = 0; at < all.length; at += length) {
      length = 4 + all.readUInt32BE(at);
      this.#count(this.#kindOf(all.subarray(at + 4, at + length), stream), sent, length);
    }
  }

  /** A request is the MessagePack map `{ id, op, body }` and an answer `{ id, body }`. Decoding them whole would double a run's time. */
  #kindOf(frame: Buffer, { end, otherEnd }: NonNullable<Sent["stream"]>): Kind {
    const type = frame[0] ?? 0;
    if (type !== FRAME.request && type !== FRAME.response) return OF_FRAMES[type] ?? "other";
    const idAt = frame.indexOf("id") + 2;
    const more = { 204: 1, 205: 2, 206: 4 }[frame[idAt] ?? 0] ?? 0;
    const id = more === 0 ? frame.readUInt8(idAt) : frame.readUIntBE(idAt + 1, more);
    if (type === FRAME.response) {
      const kind = this.#asked.get(otherEnd)?.get(id) ?? "other";
      this.#asked.get(otherEnd)?.delete(id);
      return kind;
    }
    const opAt = idAt + more + 5;
    const kind = OF_REQUESTS[frame.toString("latin1", opAt, opAt + ((frame[opAt - 1] ?? 0) & 31))] ?? "other";
    this.#asked.set(end, (this.#asked.get(end) ?? new Map()).set(id, kind));
    return kind;
  }

  #count(kind: Kind, { from, to }: Sent, bytes: number): void {
    for (const counts of [this.#traffic[kind], this.#traffic.all]) {
      counts.bytes += bytes;
      counts.messages += 1;
      if (from.region !== to.region) counts.acrossBytes += bytes;
    }
  }
}
