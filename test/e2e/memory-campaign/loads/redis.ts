// Redis clients: commands, scripts and pub/sub. The ledger reads their keys over HTTP.

import { Connection, type Item, type Parser } from "../connection.ts";
import { type Client, type ClientLoad, CONNECTIONS_MAX, type Stage } from "../load.ts";
import { put, recordAt } from "../records.ts";
import { errorOf, Setback } from "../setbacks.ts";
import { joined, MIB, sizeOf, textValue, VALUE_BYTES_MAX, type Value } from "../values.ts";

const REDIS = { port: "redis", clientsMax: CONNECTIONS_MAX, bytesMax: VALUE_BYTES_MAX } as const;
/** Below the limits on a command and on a reply. */
const READ = { bytesMax: 15 * MIB, keysMax: 200 };
const SCRIPT = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[2])";
/** A publisher takes a message as lost if no subscriber has received a byte for this time. */
const LOST_MS = 2_000;

function command(...words: readonly (string | Value)[]): Value {
  const values = words.map((word) => joined(word));
  return joined(`*${words.length}\r\n`, ...values.map((value) => joined(`$${sizeOf(value)}\r\n`, value, "\r\n")));
}

function errorIn(line: string): Error {
  // A script's time is wall-clock time, which overload uses up.
  if (/^ERR the script was stopped.* ms\b/.test(line)) return new Setback("refused", "the script was stopped");
  if (line.startsWith("ERR connection closed")) return new Setback("closed", line);
  if (line.startsWith("ERR max number of clients")) return new Setback("refused", line);
  const [, code, type, detail = line] = /^([A-Z]+) ([a-z-]+): (.*)/.exec(line) ?? [];
  return errorOf({ status: code === "UNAVAILABLE" ? 503 : type === "outcome-unknown" ? 504 : 400, type, detail });
}

/** Parses RESP 2. */
function replyParser(): Parser {
  let itemsLeft = 0;
  return (input): Item | undefined => {
    const end = input.indexOf("\r\n");
    if (end < 0) return undefined;
    const [type, line] = [input.toString("latin1", 0, 1), input.toString("latin1", 1, end)];
    itemsLeft = Math.max(1, itemsLeft) - 1 + (type === "*" ? Math.max(0, Number(line)) : 0);
    const valueBytes = type === "$" && line !== "-1" ? Number(line) + 2 : 0;
    return { bytes: end + 2 + valueBytes, endsReply: itemsLeft === 0, error: type === "-" ? errorIn(line) : undefined };
  };
}

const open = (client: Client): Connection => new Connection(client, "redis", replyParser());

async function sharedKey({ id, bytes, rng, node, operator, ledger }: Stage): Promise<string> {
  const record = recordAt("redis", `${id}/shared`);
  const more = { headers: { "content-type": "application/octet-stream" } };
  await operator.persist("writing the shared value", node, (caller) =>
    put(caller, ledger, record, textValue(rng, bytes), more),
  );
  return record.key;
}

/** Records a command that sets one of the client's keys. */
function set(
  { id, bytes, ledger }: Stage,
  client: Client,
  write: (key: string, value: Value) => Promise<void>,
): Promise<void> {
  const [record, value] = [
    recordAt("redis", `${id}/${client.index}/${client.rng.below(4)}`),
    textValue(client.rng, bytes),
  ];
  return ledger.record([[record, value]], () => write(record.key, value));
}

export const redis: ClientLoad = {
  ...REDIS,
  async prepare(stage) {
    const shared = await sharedKey(stage);
    const get = Buffer.concat(command("GET", shared));
    const keysMax = Math.min(READ.keysMax, Math.floor(READ.bytesMax / stage.bytes));
    return async (client) => {
      const { rng, pace } = client;
      using connection = open(client);
      const write = (key: string, value: Value): Promise<void> =>
        connection.exchange(command("SET", key, value), 1, pace);
      const read = (count: number): Promise<void> =>
        rng.below(2)
          ? connection.download(command("MGET", ...Array<string>(count).fill(shared)), 1, pace)
          : connection.download(Array<Buffer>(count).fill(get), count, pace);
      do await (rng.below(2) ? set(stage, client, write) : read(1 + rng.below(keysMax)));
      while (await client.next());
    };
  },
};

export const scripts: ClientLoad = {
  ...REDIS,
  async prepare(stage) {
    const shared = await sharedKey(stage);
    return async (client) => {
      using connection = open(client);
      const transfer = client.rng.below(2) ? "exchange" : "download";
      const run = (key: string, value: Value): Promise<void> =>
        connection[transfer](command("EVAL", SCRIPT, "2", key, shared, value), 1, client.pace);
      do await set(stage, client, run);
      while (await client.next());
    };
  },
};

/** Client 0 publishes. It waits for the fast subscribers after each message, so they keep up however busy this process is. */
export const pubsub: ClientLoad = {
  ...REDIS,
  async prepare({ id, bytes }) {
    const fast = new Set<Connection>();
    let behind = new Set<Connection>();

    async function publish(client: Client): Promise<void> {
      using connection = open(client);
      const isArriving = (): boolean =>
        behind.size > 0 && [connection, ...fast].some(({ receivedMs }) => performance.now() - receivedMs < LOST_MS);
      do {
        behind = new Set(fast);
        await connection.exchange(command("PUBLISH", id, textValue(client.rng, bytes)), 1, "fast");
        while (isArriving() && !client.round.isOver) await client.round.pause(20);
        await client.round.pause(20);
      } while (!client.round.isOver);
    }

    async function subscribe(client: Client): Promise<void> {
      using connection = open(client);
      await connection.exchange(command("SUBSCRIBE", id), 1, "fast");
      if (client.pace === "fast") fast.add(connection);
      try {
        for (;;) {
          await connection.receive(client.pace);
          behind.delete(connection);
          client.served();
        }
      } finally {
        fast.delete(connection);
        behind.delete(connection);
      }
    }

    return (client) => (client.index === 0 ? publish(client) : subscribe(client));
  },
};
