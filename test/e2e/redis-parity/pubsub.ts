import { once } from "node:events";
import { connect } from "node:net";
import { decodeReply, encodeCommand } from "../../api/redis/resp.ts";

// A conversation of pub/sub, whose bytes must be the same at Valkey and at a node.

/** Commands of a subscriber, and with `>` those of a second connection. */
const STEPS = [
  ...["UNSUBSCRIBE", "PUNSUBSCRIBE a", "SUNSUBSCRIBE", "SUBSCRIBE", "PUBLISH a", "PUBSUB", "PUBSUB NUMPAT x"],
  ...["SUBSCRIBE a b a", "PSUBSCRIBE a* [ab]", "PUNSUBSCRIBE [ab]", "SSUBSCRIBE a", "PING", "PING x", "PING x y"],
  ...["GET k", "ECHO x", "PUBLISH a own", ">PUBLISH a \xff\r\n", ">PUBLISH ab 2", ">PUBLISH c 3", ">SPUBLISH a 4"],
  ...[">SELECT 3", ">PUBLISH b 5", ">PUBSUB NUMSUB a c a", ">PUBSUB NUMSUB", ">PUBSUB NUMPAT", ">PUBSUB CHANNELS b*"],
  ...[">PUBSUB SHARDCHANNELS", ">PUBSUB SHARDNUMSUB a b", ">PUBSUB CHANNELS a b"],
  ...["UNSUBSCRIBE b c", "UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE", "PING", "SUBSCRIBE a", "RESET", ">PUBLISH a 6"],
  ...["GET k", "SUBSCRIBE a", "QUIT"],
];

/** The bytes that each of the two connections receives, without the reply to HELLO. */
export async function pubSubTranscript(port: number, version: 2 | 3): Promise<string[][]> {
  const clients = [0, 1].map(() => {
    const client = { socket: connect({ host: "127.0.0.1", port, noDelay: true }), text: "" };
    client.socket.on("data", (bytes: Buffer) => {
      client.text += bytes.toString("latin1");
    });
    return client;
  });
  for (const [at, step] of [`HELLO ${version}`, `>HELLO ${version}`, ...STEPS].entries()) {
    const client = clients[Number(step.startsWith(">"))] as (typeof clients)[number];
    client.socket.write(encodeCommand(step.replace(/^>/, "").split(" ")));
    if (step === "QUIT") await once(client.socket, "close");
    else {
      // PING works in every mode, and marks the end of a step's replies.
      client.socket.write(encodeCommand(["PING", `step ${at}.`]));
      while (!client.text.includes(`step ${at}.`)) await once(client.socket, "data");
    }
  }
  for (const { socket } of clients) socket.destroy();
  return clients.map(({ text }) => text.slice(decodeReply(text)?.[1]).split(/step \d+\./));
}
