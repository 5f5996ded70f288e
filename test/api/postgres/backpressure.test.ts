import { serialize } from "pg-protocol";
import { expect, it } from "vitest";
import { type Authenticator, serveConnection } from "../../../src/api/postgres/connection.ts";
import type { QueriesApi } from "../../../src/db/api.ts";
import type { Env, Stream } from "../../../src/runtime/env/env.ts";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";

const MIB = 2 ** 20;

/** Lets the session run until it waits for its client. It waits for nothing else here. */
async function idle(): Promise<void> {
  for (let step = 0; step < 10_000; step++) await Promise.resolve();
}

it("the statements of one message wait for a client that doesn't read, and end with its connection", async () => {
  let handlers: Parameters<Stream["open"]>[0] | undefined;
  let runs = 0;
  const stream = {
    queuedBytes: 0,
    open: (given: typeof handlers) => {
      handlers = given;
    },
    write: ({ length }: Uint8Array) => {
      stream.queuedBytes += length;
    },
    pause() {},
  };
  const run = async (): ReturnType<QueriesApi["run"]> => {
    runs += 1;
    return { columns: [{ name: "a", type: "text" }], rows: [["v".repeat(MIB)]] };
  };
  const account = new MemoryAccount({ accountBytes: 3 * MIB, reserveBytes: 0 });
  const held = (): number => account.bytesMax - account.freeBytes("requests");
  serveConnection(stream as unknown as Stream, {
    clock: { monotonicMs: () => 0 } as Env["clock"],
    timers: { after: () => ({ cancel() {} }) } as unknown as Env["timers"],
    queries: { tables: () => [], run } as unknown as QueriesApi,
    gate: { requiresToken: false } as Authenticator,
    onLogin() {},
    account,
    onEnd() {},
  });
  const messages = [
    serialize.startup({}),
    serialize.parse({ text: "select 1" }),
    serialize.query("select 1;".repeat(50)),
  ];
  handlers?.onData(Buffer.concat(messages));
  await idle();
  expect([runs, held() > MIB]).toEqual([1, true]);
  stream.queuedBytes = 0;
  handlers?.onDrain?.();
  await idle();
  expect(runs).toBe(2);
  handlers?.onClose("reset");
  await idle();
  expect([runs, held()]).toEqual([2, 0]);
});
