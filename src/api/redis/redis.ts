import type { Closer } from "../../storage/close-all.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import { type Receiver, servePubSub } from "./pubsub/calls.ts";
import { loadCommands, PROGRAM, READS, WRITES } from "./shard-ops.ts";

// The Redis protocol, for sessions, caches and counters. A command takes this path:
//
//   connection.ts → command-reader.ts → session.ts → plans.ts (one call for each key) → routing.ts → holder.ts → key-commands/
//
// A command whose writes depend on other keys, and a transaction (transaction.ts) that has one, run as a program:
//
//   session.ts → routing.ts → programs/runner.ts → programs/table.ts (with scripts/) or key-commands/
//
// layout.ts says how Redis' values are stored as records. pubsub/ has the channels, which store nothing.
// room.ts and connection-memory.ts take the memory from the node's account.

let listener: typeof import("./listener.ts") | undefined;

/** Only a node with a Redis port loads the listener. A simulation calls this first, because its virtual time doesn't wait for files. */
export async function loadListener(): Promise<NonNullable<typeof listener>> {
  await loadCommands();
  listener ??= await import("./listener.ts");
  return listener;
}

/** Serves the calls of other nodes, and returns the function that opens this node's port, if `redis.bind` is set. */
export function serveRedis(parts: GatewayParts): (closers: Closer[]) => Promise<void> {
  parts.db.router.serve(READS);
  parts.db.router.serve(WRITES);
  parts.db.router.serve(PROGRAM);
  let receiver: Receiver | undefined;
  if (parts.placement) servePubSub(parts.placement.links, () => receiver);
  return async (closers) => {
    const bind = parts.config.settings["redis.bind"];
    if (!bind) return;
    const { Broker, ConnectionMemory, listen } = await loadListener();
    const memory = new ConnectionMemory(parts.env);
    const broker = new Broker(parts, memory);
    receiver = broker;
    closers.push(() => broker.stop(), await listen(parts, bind, broker, memory));
  };
}
