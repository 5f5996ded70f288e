import { utf8 } from "../../kernel/bytes.ts";
import { hasRoomForConnection } from "../../runtime/env/connections.ts";
import { type Address, formatAddress, type Stream } from "../../runtime/env/env.ts";
import type { Closer } from "../../storage/close-all.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import { type ConnectionParts, RedisConnection } from "./connection.ts";
import type { ConnectionMemory } from "./connection-memory.ts";
import { Keyspace } from "./keyspace.ts";
import type { Broker } from "./pubsub/broker.ts";
import { ScriptCache } from "./scripts/cache.ts";

export { ConnectionMemory } from "./connection-memory.ts";
export { Broker } from "./pubsub/broker.ts";

// Accepts connections, and limits their number.

/** Opens the port, and returns what closes it. */
export async function listen(
  parts: GatewayParts,
  bind: Address,
  broker: Broker,
  memory: ConnectionMemory,
): Promise<Closer> {
  const { env, config, db, version } = parts;
  const { connections } = memory;
  let accepted = 0;
  const shared: ConnectionParts = {
    ...parts,
    server: {
      keyspace: new Keyspace(db),
      broker,
      scripts: new ScriptCache(parts),
      version,
      wallMs: () => env.clock.wallMs(),
    },
    memory,
  };
  const idPrefix = `redis-${env.rng.u32().toString(16)}`;
  const accept = (stream: Stream): void => {
    if (connections.size >= config.limits.connections || !hasRoomForConnection(env.account, connections.size)) {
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
    memory.stop();
  };
}
