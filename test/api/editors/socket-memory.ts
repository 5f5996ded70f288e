import { SocketMemory } from "../../../src/db/documents/socket-memory.ts";
import { documentMemoryOf } from "../../../src/replica/documents/document-memory.ts";
import type { Env } from "../../../src/runtime/env/env.ts";
import { makeTestEnv } from "../http/test-env.ts";

/** By default with an account that has ample room. */
export function socketMemory({ account, timers }: Pick<Env, "account" | "timers"> = makeTestEnv().env): SocketMemory {
  return new SocketMemory(documentMemoryOf(account), timers);
}
