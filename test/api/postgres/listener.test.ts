import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Client, type ClientConfig } from "pg";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Session } from "../../../src/api/postgres/session.ts";
import { InputError } from "../../../src/kernel/assert.ts";
import { ProblemError } from "../../../src/kernel/problem-error.ts";
import { Unavailable } from "../../../src/replica/api.ts";
import { Principal } from "../../../src/security/auth/principal.ts";
import { type Authority, issue, makeAuthority, makeKeyPair } from "../../../src/security/pki/authority.ts";
import { Shop, WHOLE } from "./shop.ts";
import { unlimited, WireClient } from "./wire-client.ts";

// A real client against the listener, by TLS and with tokens.

/** By the password that causes them. */
const LOGIN_FAILURES: Record<string, [Error, state: string]> = {
  wrong: [new InputError("unauthorized", "this token is unknown here"), "28P01"],
  limited: [new InputError("too-many-requests", "wait"), "53300"],
  noIssuer: [new ProblemError("issuer-unreachable", "wait", { status: 503 }), "57P03"],
  starting: [new Unavailable("catching-up", "wait"), "57P03"],
};

let wasRevoked = false;
let bucketPrefix = "shop";
const gate = {
  requiresToken: true,
  check: () => null,
  login(_: unknown, token: string): void {
    if (Object.hasOwn(LOGIN_FAILURES, token)) throw LOGIN_FAILURES[token]?.[0];
    if (token !== "right" || wasRevoked) throw new InputError("unauthorized", "this token is unknown here");
  },
  holderOf: () => (wasRevoked ? null : new Principal("me", [{ verb: "read", bucketPrefix }])),
};

let authority: Authority;
let shop: Shop;
let port = 0;

beforeAll(async () => {
  shop = await Shop.open();
  authority = await makeAuthority("birds");
  const { publicKey, privateKey } = makeKeyPair();
  const files = { cert: join(shop.dir, "crt"), key: join(shop.dir, "key"), ca: join(shop.dir, "ca") };
  writeFileSync(files.cert, await issue(authority, { node: "n1", publicKey, hosts: [], lifeMs: 86_400_000 }));
  writeFileSync(files.key, privateKey);
  writeFileSync(files.ca, authority.certificate);
  port = await shop.serve(gate, files);
});
afterAll(() => shop?.close());

async function withClient<T>(use: (client: Client) => Promise<T>, more: ClientConfig = {}): Promise<T> {
  const ssl = { ca: authority.certificate };
  const client = new Client({ host: "localhost", port, user: "me", password: "right", ssl, ...more });
  client.on("error", () => {});
  try {
    await client.connect();
    return await use(client);
  } finally {
    await client.end().catch(() => {});
  }
}

describe("clients of Postgres", () => {
  it("get rows with their types, with parameters and without", async () => {
    const row = { name: "dip", price: 8, qty: String(WHOLE), hot: false, tags: null, more: String(WHOLE + 1n) };
    const said = "SELECT name, price, qty, hot, tags, qty + 1 AS more FROM public.shop WHERE";
    await withClient(async (client) => {
      expect((await client.query(`${said} price > 7`)).rows).toEqual([row]);
      expect((await client.query(`${said} price > $1 AND name <> $2`, [7, "it's"])).rows).toEqual([row]);
      expect((await client.query("SELECT tags FROM shop WHERE key = 'p1'")).rows).toEqual([
        { tags: { n: 3, c: "red" } },
      ]);
    });
  });

  it("see no tables but those of buckets that their token may read, asked for each statement", async () => {
    const all = "SELECT table_name FROM information_schema.tables";
    await withClient(async (client) => {
      expect((await client.query(all)).rows).toEqual([{ table_name: "shop" }]);
      expect((await client.query("SELECT relname FROM pg_class WHERE relkind = 'r'")).rows).toEqual([
        { relname: "shop" },
      ]);
      await expect(client.query("SELECT * FROM secret")).rejects.toMatchObject({ code: "42P01" });
      bucketPrefix = "other";
      expect((await client.query(all)).rows).toEqual([]);
      await expect(client.query("SELECT * FROM shop")).rejects.toMatchObject({ code: "42P01" });
      bucketPrefix = "shop";
    });
  });

  it("lose their session with its token, so that a pool logs in again", async () => {
    for (const values of [[], [1]])
      await withClient(async (client) => {
        wasRevoked = true;
        const query = client.query(`SELECT * FROM shop LIMIT ${values.length > 0 ? "$1" : 1}`, values);
        await expect(query).rejects.toMatchObject({ code: "28000", severity: "FATAL" });
      }).finally(() => {
        wasRevoked = false;
      });
  });

  it("lose a session without a token when the node begins to require one", async () => {
    const changing = { ...gate, requiresToken: false };
    await withClient(
      async (client) => {
        await client.query("SELECT * FROM shop");
        changing.requiresToken = true;
        await expect(client.query("SELECT * FROM shop")).rejects.toMatchObject({ code: "28000", severity: "FATAL" });
      },
      { host: "127.0.0.1", port: await shop.serve(changing), ssl: false },
    );
  });

  it.each(Object.entries(LOGIN_FAILURES))("learn whether another password would help: %s", (password, [, code]) =>
    expect(withClient(async () => {}, { password })).rejects.toMatchObject({ code }),
  );

  it("learn that the node has too many sessions", async () => {
    const config = { host: "127.0.0.1", port: await shop.serve(), user: "me" };
    const clients = Array.from({ length: 100 }, () => new Client(config));
    await Promise.all(clients.map((client) => client.connect()));
    await expect(new Client(config).connect()).rejects.toMatchObject({ code: "53300" });
    await Promise.all(clients.map((client) => client.end()));
  });

  it("can't change their role, and a transaction runs nothing after the attempt", () =>
    withClient(async (client) => {
      const changes = ["ROLE guest", "LOCAL ROLE guest", "role = 'guest'", "SESSION AUTHORIZATION guest"];
      for (const change of [...changes.map((one) => `SET ${one}`), "SELECT set_config('role', 'guest', true)"]) {
        await expect(client.query(`BEGIN; ${change}`), change).rejects.toMatchObject({ code: "42501" });
        await expect(client.query("SELECT * FROM shop")).rejects.toMatchObject({ code: "25P02" });
        await client.query("ROLLBACK");
      }
      await client.query("SET ROLE NONE; SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; SET application_name = role");
    }));

  it("are refused with a reason: a wrong token, a plain connection", async () => {
    const nothing = async (): Promise<void> => {};
    await expect(withClient(nothing, { password: "wrong" })).rejects.toThrow("this token is unknown here");
    await expect(withClient(nothing, { ssl: false })).rejects.toThrow("sslmode=require");
  });
});

/** What a session answers to these bytes, without a socket. */
async function answers(...messages: readonly string[]): Promise<{ readonly said: string; readonly hasEnded: boolean }> {
  const said: string[] = [];
  let hasEnded = false;
  const session = new Session({
    ...unlimited(),
    queries: shop.queries,
    login: null,
    reads: () => null,
    write: (bytes) => said.push(Buffer.from(bytes).toString("latin1")),
    end: () => {
      hasEnded = true;
    },
  });
  for (const message of messages) await session.take(Buffer.from(message, "latin1"));
  return { said: said.join(""), hasEnded };
}

describe("the protocol", () => {
  const hello = "\0\0\0\x09\0\x03\0\0\0";

  it.each([
    [new Unavailable("no-holder", "wait"), "55000"],
    [new Unavailable("not-serving", "wait"), "55000"],
    [new InputError("no-queries", "wait"), "55000"],
    [new InputError("staleness-not-met", "wait"), "55000"],
    [new InputError("forbidden", "no"), "42501"],
    [new InputError("too-many-statements", "no"), "42000"],
  ])("a refused statement doesn't look like a broken connection: %o", async (error, state) => {
    const client = await WireClient.open({ ...shop.queries, run: () => Promise.reject(error) });
    expect((await client.simple("SELECT 1")).state).toBe(state);
    expect((await client.described("SELECT 1")).state).toBe(state);
    expect(String((await client.simple("SHOW timezone")).value)).toBe("UTC");
  });

  it("who asks for more than a message holds is let go", async () => {
    expect((await answers(hello)).hasEnded).toBe(false);
    const { said, hasEnded } = await answers(hello, "Q\x7f\xff\xff\xff");
    expect([hasEnded, said]).toEqual([true, expect.stringContaining("at most 2097152 are taken")]);
  });

  it("who wants newer options than there are is told which of them are unknown", async () => {
    const options = "user\0me\0_pq_.cursor\x001\0\0";
    const { said } = await answers(`\0\0\0${String.fromCharCode(8 + options.length)}\0\x03\0\0${options}`);
    expect(said).toContain("v\0\0\0\x18\0\x03\0\0\0\0\0\x01_pq_.cursor\0");
  });
});
