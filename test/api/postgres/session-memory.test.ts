import { serialize } from "pg-protocol";
import { describe, expect, it } from "vitest";
import { STALLED_MS } from "../../../src/api/listener/stalled-clients.ts";
import { serveConnection } from "../../../src/api/postgres/connection.ts";
import { FrontendMessageReader } from "../../../src/api/postgres/frontend-messages.ts";
import type { QueriesApi } from "../../../src/db/api.ts";
import type { Stream } from "../../../src/runtime/env/env.ts";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";
import { makeTestEnv, type TestEnv } from "../http/test-env.ts";
import { OPEN } from "./shop.ts";

const MIB = 2 ** 20;
const { bind, describe: describing, execute, parse, query, sync } = serialize;

/** A connection to a node at which `select 1` has two short rows, and `select 2` has 2 MiB. */
class Client {
  queuedBytes = 0;
  isReading = true;
  isClosed = false;
  #handlers: Parameters<Stream["open"]>[0] | undefined;
  readonly #received = new FrontendMessageReader();

  static async connect(account: MemoryAccount, { env }: TestEnv = makeTestEnv()): Promise<Client> {
    const client = new Client();
    client.#received.hasBegun = true;
    const run: QueriesApi["run"] = async ({ sql }) => ({
      columns: [{ name: "a", type: "text" }],
      rows: sql.includes("2") ? Array.from({ length: 32 }, () => ["v".repeat(MIB / 16)]) : [["a"], ["b"]],
    });
    const queries = { tables: () => [], run } as unknown as QueriesApi;
    serveConnection(client as unknown as Stream, { ...env, account, queries, gate: OPEN, onLogin() {}, onEnd() {} });
    await client.send(serialize.startup({}));
    return client;
  }

  open(handlers: Parameters<Stream["open"]>[0]): void {
    this.#handlers = handlers;
  }

  write(bytes: Uint8Array): void {
    if (this.isReading) this.#received.push(bytes);
    else this.queuedBytes += bytes.length;
  }

  pause(): void {}

  close(): void {
    this.isClosed = true;
    this.#handlers?.onClose("closed");
  }

  /** Returns the SQLSTATE of the first error, or "ok". */
  async send(...messages: readonly Buffer[]): Promise<string> {
    const bytes = Buffer.concat(messages);
    for (let at = 0; at < bytes.length; at += 2 ** 16) this.#handlers?.onData(bytes.subarray(at, at + 2 ** 16));
    // The session waits for nothing but its client here.
    for (let step = 0; step < 20_000; step++) await Promise.resolve();
    const states: string[] = [];
    for (let next = this.#received.next(); next; next = this.#received.next())
      if (next.type === "E") states.push([1, 2, 3].map(() => next.body.cstring().slice(1))[2] ?? "");
    return states[0] ?? "ok";
  }
}

const accountOf = (mebibytes: number): MemoryAccount =>
  new MemoryAccount({ accountBytes: mebibytes * MIB, reserveBytes: 0 });
const heldIn = (account: MemoryAccount): number => account.usage().find(({ part }) => part === "postgres")?.bytes ?? -1;

describe("a portal lives as long as in PostgreSQL", () => {
  it.each([
    ["BEGIN", "SELECT 1", "ok"],
    ["SELECT 1", "SELECT 1", "34000"],
    ["BEGIN", "COMMIT; BEGIN", "34000"],
    ["BEGIN", "ROLLBACK; BEGIN", "34000"],
    ["BEGIN", "COMMIT AND CHAIN", "34000"],
    ["BEGIN; COMMIT AND CHAIN", "SELECT 1", "ok"],
    ["BEGIN", "CLOSE ALL", "34000"],
    ["BEGIN", 'CLOSE "Cursor"', "34000"],
    ["BEGIN", "CLOSE Cursor", "ok"],
    ["BEGIN", "DISCARD ALL", "34000"],
    ["BEGIN; SAVEPOINT s", "ROLLBACK TO s", "34000"],
    ["BEGIN; SAVEPOINT s", "RELEASE s; SAVEPOINT s; ROLLBACK TO s", "ok"],
  ])("bound after `%s`, and read after `%s`: %s", async (before, after, state) => {
    const client = await Client.connect(accountOf(12));
    const portal = "Cursor";
    const opening = [parse({ text: "select 1" }), bind({ portal }), execute({ portal, rows: 1 }), sync()];
    expect(await client.send(query(before), ...opening, query(after))).toBe("ok");
    expect(await client.send(execute({ portal }), sync())).toBe(state);
  });
});

it.each([
  ['DEALLOCATE "Name"', "Name", "26000"],
  ["DEALLOCATE PREPARE Name", "name", "26000"],
  ["DEALLOCATE Name", "Name", "ok"],
  ['DEALLOCATE "all"', "name", "ok"],
  ["DEALLOCATE ALL", "name", "26000"],
  ["DISCARD ALL", "name", "26000"],
  ["DISCARD TEMP; DISCARD SEQUENCES; DISCARD PLANS", "name", "ok"],
])("after `%s`, binding the statement %s gives %s", async (command, name, state) => {
  const client = await Client.connect(accountOf(12));
  expect(await client.send(parse({ name, text: "select 1" }), query(command))).toBe("ok");
  expect(await client.send(bind({ statement: name }), sync())).toBe(state);
});

it("a session keeps as many statements as pgx does, and they count until it ends", async () => {
  const account = accountOf(12);
  const client = await Client.connect(account);
  const statements = Array.from({ length: 513 }, (_, n) => parse({ name: `s${n}`, text: "select 1" }));
  expect(await client.send(...statements, sync())).toBe("ok");
  expect(heldIn(account)).toBeGreaterThan(513 * 100);
  client.close();
  expect(heldIn(account)).toBe(0);
});

it("with a full account, large results and long messages are refused, and ordinary statements work", async () => {
  const account = accountOf(12);
  const client = await Client.connect(account);
  const extended = (text: string): Buffer[] => [
    parse({ text }),
    bind({}),
    describing({ type: "P" }),
    execute(),
    sync(),
  ];
  const comment = `/*${" ".repeat(MIB)}*/`;
  const large = [[query("select 2")], extended("select 2"), [query(`select 1 ${comment}`)]];
  const other = account.claim("streams");
  other.resize(account.bytesMaxOf("streams"));
  for (const messages of large) {
    expect(await client.send(...messages)).toBe("53200");
    expect(await client.send(query("select 1"), ...extended("select 1"))).toBe("ok");
  }
  other.release();
  for (const messages of large) expect(await client.send(query("BEGIN"), ...messages)).toBe("ok");
  expect([client.isClosed, heldIn(account) < 4_096]).toEqual([false, true]);
});

it("a client that doesn't read its result loses its connection, but only when others are refused", async () => {
  const [account, time] = [accountOf(5), makeTestEnv()];
  const [stalled, healthy] = [await Client.connect(account, time), await Client.connect(account, time)];
  stalled.isReading = false;
  await stalled.send(query("select 2"));
  time.advance(10 * STALLED_MS);
  expect([stalled.isClosed, stalled.queuedBytes < MIB / 4]).toEqual([false, true]);
  expect(await healthy.send(query("select 2"))).toBe("53200");
  time.advance(STALLED_MS);
  await healthy.send();
  expect([stalled.isClosed, await healthy.send(query("select 2"))]).toEqual([true, "ok"]);
});
