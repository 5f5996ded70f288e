import { utf8 } from "../../kernel/bytes.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import { type Address, formatAddress, type Stream } from "../../runtime/env/env.ts";
import type { Closer } from "../../storage/close-all.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import { type ConnectionParts, RedisConnection } from "./connection.ts";
import { Keyspace } from "./keyspace.ts";
import type { Broker } from "./pubsub/broker.ts";
import { ScriptCache } from "./scripts/cache.ts";

export { Broker } from "./pubsub/broker.ts";

// Accepts connections, and limits their number and their memory together.

/** Opens the port, and returns what closes it. */
export async function listen(parts: GatewayParts, bind: Address, broker: Broker): Promise<Closer> {
  const { env, config, db, version } = parts;
  const connections = new Set<RedisConnection>();
  const bytesMax = sizesOf(env).redisBytes;
  let [bytes, accepted, isEvicting] = [0, 0, false];
  const evictLargest = (): void => {
    isEvicting = true;
    const sized = [...connections].map((connection) => ({ connection, size: connection.measure() }));
    for (const { connection } of sized.sort((a, b) => b.size - a.size))
      if (bytes > bytesMax)
        connection.evict(`the commands and unread replies of all connections have at most ${bytesMax} bytes`);
    isEvicting = false;
  };
  const shared: ConnectionParts = {
    ...parts,
    server: {
      keyspace: new Keyspace(db),
      broker,
      scripts: new ScriptCache(parts),
      version,
      wallMs: () => env.clock.wallMs(),
    },
    onGrowth(growth) {
      bytes += growth;
      if (bytes > bytesMax && growth > 0 && !isEvicting) evictLargest();
    },
    onEnd: (connection) => void connections.delete(connection),
  };
  const idPrefix = `redis-${env.rng.u32().toString(16)}`;
  const accept = (stream: Stream): void => {
    if (connections.size >= config.limits.connections) {
      stream.write(utf8("-ERR max number of clients reached\r\n"));
      stream.close();
      return;
    }
    const connection = new RedisConnection(shared, stream, ++accepted, idPrefix);
    connections.add(connection);
    connection.open();
  };
  const listener = await env.network.listen(bind, accept, "redis");
  parts.ports.add("redis", listener);
  env.log.info("gateway.listening", { gateway: "redis", at: formatAddress(listener.local) });
  return async () => {
    await listener.close();
    for (const connection of connections) connection.drop();
  };
}
