import { createSocket } from "node:dgram";
import { connect } from "node:net";
import { Envelope } from "../../gossip/wire/envelope.ts";
import { Keyring } from "../../gossip/wire/keyring.ts";
import { decodePacket, encodePacket } from "../../gossip/wire/packet.ts";
import { encodeStream } from "../../gossip/wire/stream.ts";
import { EMPTY_BYTES, fromBase64 } from "../../src/kernel/bytes.ts";
import { type Address, type Log, parseAddress } from "../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../src/runtime/env/real/env.ts";

const silent: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silent };
const { aead } = makeRealEnv({ log: silent });

/** As whoever has these keys speaks, in base64; none: in plain text. */
function envelopeWith(keys: readonly string[]): Envelope {
  const keyring = keys.length > 0 ? new Keyring(aead, keys.map(fromBase64)) : undefined;
  return new Envelope({ label: "", compress: false, keyring });
}

/** Pings a member of a pool, and asks for its table as who joins does.
 *  @param keys of who asks
 *  @param members that the pool has
 *  @returns over what there was an answer */
export async function answered(
  to: string,
  keys: readonly string[],
  members: readonly string[],
): Promise<{ readonly udp: boolean; readonly tcp: boolean }> {
  const at = parseAddress(to);
  return {
    udp: await pinged(at, envelopeWith(keys), envelopeWith(members)),
    tcp: await joined(at, envelopeWith(keys)),
  };
}

/** A member's ping goes behind: when that is answered, the one before was heard. */
function pinged(at: Address, asker: Envelope, member: Envelope): Promise<boolean> {
  const socket = createSocket("udp4");
  const ping = (seq: number, envelope: Envelope): void => {
    // Strangers get no answer that is longer than their question.
    const source = { node: "", sourceAddr: "", sourcePort: 0, sourceNode: "somebody" };
    socket.send(encodePacket([{ type: "ping", seq, ...source }], envelope, false), at.port, at.host);
  };
  return new Promise((resolve) => {
    let isAnswered = false;
    socket.on("message", (bytes) => {
      for (const message of decodePacket(new Uint8Array(bytes), member).messages) {
        if (message.type !== "ack") continue;
        isAnswered ||= message.seq === 1;
        if (message.seq !== 2) continue;
        socket.removeAllListeners("message").close();
        resolve(isAnswered);
      }
    });
    ping(1, asker);
    ping(2, member);
    const again = setInterval(() => ping(2, member), 1_000);
    socket.once("close", () => clearInterval(again));
  });
}

function joined(at: Address, asker: Envelope): Promise<boolean> {
  const table = encodeStream({ type: "push-pull", join: true, nodes: [], userState: EMPTY_BYTES }, asker);
  return new Promise((resolve) => {
    const socket = connect(at, () => socket.write(table));
    socket.once("data", () => {
      resolve(true);
      socket.destroy();
    });
    socket.once("close", () => resolve(false)).on("error", () => {});
  });
}
