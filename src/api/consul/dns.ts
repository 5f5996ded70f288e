import { clientAddressOf, isTransient } from "../../db/api.ts";
import { BinaryCursor, bigEndian } from "../../kernel/binary-cursor.ts";
import { concatBytes, EMPTY_BYTES } from "../../kernel/bytes.ts";
import { Pace } from "../../runtime/async/pace.ts";
import { isIn } from "../../runtime/config/networks.ts";
import { PRIVATE_NETWORKS } from "../../runtime/config/settings.ts";
import { networks } from "../../runtime/config/value-parsers.ts";
import { type Address, type DatagramSocket, formatAddress, type Stream } from "../../runtime/env/env.ts";
import type { Closer } from "../../storage/close-all.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import type { CatalogSync } from "./catalog-sync.ts";
import { replyTo, type Zone } from "./dns-names.ts";
import {
  CODE,
  type DnsQuestion,
  datagramBytesOf,
  encodeReply,
  type Reply,
  readQuestion,
  STREAM_BYTES_MAX,
} from "./dns-wire.ts";

/** Applies without `dns.networks`, which only a port on loopback or `security.insecure` allows. */
const DEFAULT_NETWORKS = networks.parse(PRIVATE_NETWORKS);

export const STREAMS_MAX = 256;
/** The maximum number of questions that wait for their turn, or for other nodes. */
const IN_FLIGHT_MAX = 1_000;
const IDLE_MS = 30_000;
/** A client that doesn't read its answers loses its connection. */
const QUEUED_BYTES_MAX = 2 ** 20;

/** The DNS server for services, over UDP and TCP. DNS has no tokens, so only the configured networks may query it. */
export class Dns {
  readonly #parts: GatewayParts;
  readonly #zone: Zone;
  readonly #streams = new Set<Stream>();
  readonly #encoding: Pace;
  #inFlight = 0;

  constructor(parts: GatewayParts, directory: CatalogSync) {
    const { env, replica } = parts;
    const { owners, region } = replica;
    this.#parts = parts;
    this.#encoding = new Pace(env);
    this.#zone = {
      datacenter: region,
      get datacenters() {
        return [region, ...owners.regionNames];
      },
      instancesOf: async (datacenter, name) => (await directory.find({ datacenter, name })).listed,
      addressOfNode: (datacenter, node) =>
        owners.all.some((owner) => owner.id === node && owner.region === datacenter)
          ? (clientAddressOf(parts, node)?.host ?? null)
          : null,
      rng: env.rng,
    };
  }

  async open(bind: Address, closers: Closer[]): Promise<void> {
    const { network, log } = this.#parts.env;
    const socket: DatagramSocket = await network.bindDatagrams(bind, (bytes, from) => {
      // The sender of a datagram may be forged, so other networks don't even get a refusal.
      if (this.#mayQuery(from))
        void this.#answer(bytes, datagramBytesOf).then((reply) => reply && socket.send(from, reply));
    });
    closers.push(async () => socket.close());
    const listener = await network.listen(socket.local, (stream) => this.#serve(stream));
    this.#parts.ports.add("dns", listener, socket);
    closers.push(() => {
      for (const stream of this.#streams) stream.close();
      return listener.close();
    });
    log.info("gateway.listening", { gateway: "dns", at: formatAddress(socket.local) });
  }

  #mayQuery({ host }: Address): boolean {
    return isIn(this.#parts.config.settings["dns.networks"] ?? DEFAULT_NETWORKS, host);
  }

  async #answer(message: Uint8Array, bytesMaxOf: (question: DnsQuestion) => number): Promise<Uint8Array | null> {
    const question = readQuestion(message.slice());
    if (!question) return null;
    const encode = (reply: Reply): Uint8Array => encodeReply(question, reply, bytesMaxOf(question));
    if (question.fault !== null) return encode({ code: question.fault });
    // After a server failure, a resolver keeps its previous result or tries another node.
    if (this.#inFlight >= IN_FLIGHT_MAX) return encode({ code: CODE.failed });
    this.#inFlight += 1;
    try {
      const reply = await replyTo(question, this.#zone);
      return await this.#encoding.run(() => encode(reply));
    } catch (error) {
      if (!isTransient(error)) throw error;
      return encode({ code: CODE.failed });
    } finally {
      this.#inFlight -= 1;
    }
  }

  #serve(stream: Stream): void {
    const { timers } = this.#parts.env;
    let idle = timers.after(IDLE_MS, () => stream.close());
    let unread = EMPTY_BYTES;
    const send = (reply: Uint8Array | null): void => {
      if (!reply || stream.queuedBytes > QUEUED_BYTES_MAX) stream.close();
      else stream.write(concatBytes([bigEndian(reply.length, 2), reply]));
    };
    stream.open({
      onData: (bytes) => {
        unread = concatBytes([unread, bytes]);
        for (let end = endOfFirst(unread); end <= unread.length; end = endOfFirst(unread)) {
          void this.#answer(unread.subarray(2, end), () => STREAM_BYTES_MAX).then(send);
          unread = unread.subarray(end);
          idle.cancel();
          idle = timers.after(IDLE_MS, () => stream.close());
        }
      },
      onClose: () => {
        idle.cancel();
        this.#streams.delete(stream);
      },
    });
    if (this.#streams.size >= STREAMS_MAX || !this.#mayQuery(stream.remote)) stream.close();
    else this.#streams.add(stream);
  }
}

/** Returns where the first message ends. Over TCP, each message is prefixed with its length. */
function endOfFirst(bytes: Uint8Array): number {
  return bytes.length < 2 ? Number.POSITIVE_INFINITY : 2 + new BinaryCursor(bytes, "a length").uint(2);
}
