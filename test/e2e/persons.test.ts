import { readFileSync } from "node:fs";
import { join } from "node:path";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import pg from "pg";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import WebSocket from "ws";
import * as Y from "yjs";
import { type ServedIssuer, serveTrialIssuer, TRIAL_AUDIENCE } from "../../src/cli/demo/trial-issuer.ts";
import type { Json } from "../api/http/harness.ts";
import { bearer, CUSTOMER } from "../security/oidc/persons.ts";
import { ANSWER_MS, freePorts, until } from "./cluster.ts";
import { starlingWith } from "./command.ts";
import { LifeCluster } from "./life.ts";

// Persons at a real node: which rows each caller gets by SQL, by a live query and from Postgres' port.

const PATIENCE = { timeout: 60_000, interval: 50 };
const RECORDS = {
  "cart/ada/tea": { note: "[1]", n: 1 },
  "cart/ada0": { note: "next to ada's keys", n: 2 },
  "cart/adam/tea": { note: "no JSON", n: 4 },
  "cart/o'b%2F\"é/tea": { note: "[2]", n: 8 },
  "product/tea": { note: "[3]", n: 16 },
  "profile/ada": { note: "[4]", n: 32 },
  "profile/adam": { note: "no JSON", n: 64 },
  "secret/plan": { note: "no JSON", n: 128 },
};
const KEYS = Object.keys(RECORDS);
const [ADA, , ADAM, ODD, TEA, ADAS, ADAMS] = KEYS;
/** The keys that each caller may read. */
const SEEN: Readonly<Record<string, readonly unknown[]>> = {
  ada: [ADA, TEA, ADAS],
  adam: [ADAM, TEA, ADAMS],
  "o'b/\"é": [ODD, TEA],
  "%": [TEA],
  admin: KEYS,
};

const cluster = new LifeCluster(false);
let trial: ServedIssuer;
let [url, admin, port] = ["", "", 0];

const tokenOf = (caller: string): string => (caller === "admin" ? admin : trial.issuer.token(caller));

function send(caller: string, method: string, path: string, data?: unknown, more: RequestInit = {}): Promise<Response> {
  const headers = { ...bearer(tokenOf(caller)), "content-type": "application/json" };
  return fetch(url + path, { method, headers, ...(data !== undefined && { body: JSON.stringify(data) }), ...more });
}

const ask = async (...asked: Parameters<typeof send>): Promise<Json> =>
  JSON.parse((await (await send(...asked)).text()) || "{}");
const write = (key: string, value: unknown): Promise<Json> =>
  ask("admin", "PUT", `/v1/kv/shop/${encodeURIComponent(key)}`, value);

beforeAll(async () => {
  [port = 0] = await freePorts(1);
  trial = await serveTrialIssuer(0, "persons");
  const node = await cluster.add("eu1", ["--security.clients", "tokens", "--postgres.bind", `127.0.0.1:${port}`]);
  await cluster.printed(null, "init", "--node.data_dir", node.dataDir, "--cluster.name", "birds");
  await cluster.start("eu1");
  url = node.url;
  admin = readFileSync(join(node.dataDir, "admin-token"), "utf8").trim();
  const grants = [...CUSTOMER, { verb: "read", bucketPrefix: "shop", keyPattern: "profile/{sub}" }];
  await until(
    "the role is set",
    async () => (await send("admin", "PUT", "/v1/roles/customer", { grants })).ok,
    ANSWER_MS,
  );
  const trust = ["--url", trial.issuer.url, "--audience", TRIAL_AUDIENCE, "--role", "customer"];
  const tokenFile = ["--token-file", join(node.dataDir, "admin-token")];
  expect(await cluster.printed(node, "issuer", "set", "shop", ...trust, ...tokenFile)).toContain("keys known: 1");
  for (const [key, value] of Object.entries(RECORDS)) await write(key, value);
  const columns = [
    { name: "note", type: "text", path: ["note"] },
    { name: "n", type: "integer", path: ["n"] },
  ];
  for (const [table, prefix] of Object.entries({ shop: undefined, products: "product/", secrets: "secret/" }))
    await ask("admin", "PUT", `/v1/tables/${table}`, { bucket: "shop", prefix, columns, indexes: [["note"], ["n"]] });
  const areBuilt = async (): Promise<boolean> =>
    (await ask("admin", "GET", "/v1/tables")).tables.every(({ state }: Json) => state === "ready");
  await until("the tables are built", areBuilt, ANSWER_MS);
});
afterAll(async () => {
  await cluster.stopAll();
  await trial?.close();
});

async function follow(caller: string, sql: string, params: unknown[] = []): Promise<Json[]> {
  const ending = new AbortController();
  onTestFinished(() => ending.abort());
  const response = await send(caller, "POST", "/v1/query?live", { sql, params }, { signal: ending.signal });
  if (!response.ok) return [await response.json()];
  const events: Json[] = [];
  await new Promise<void>((resolve, reject) => {
    const read = async (): Promise<void> => {
      let text = "";
      for await (const part of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
        const whole = (text + part).split("\n\n");
        text = whole.pop() ?? "";
        for (const [, data = ""] of whole.join("\n").matchAll(/^data: (.*)/gm)) events.push(JSON.parse(data));
        if (events.length > 0) resolve();
      }
    };
    read().catch(reject);
  });
  return events;
}

async function connect(caller: string): Promise<pg.Client> {
  const client = new pg.Client({ host: "127.0.0.1", port, user: "any", password: tokenOf(caller) });
  client.on("error", () => {}); // its statements fail too
  onTestFinished(() => client.end());
  await client.connect();
  return client;
}

/** Answers with the first column as texts, or with the error's message. */
type Asker = (sql: string, ...params: string[]) => Promise<string[] | string>;

const WAYS: Readonly<Record<string, (caller: string) => Promise<Asker> | Asker>> = {
  SQL:
    (caller) =>
    async (sql, ...params) => {
      const { rows, detail } = await ask(caller, "POST", "/v1/query", { sql, params });
      return detail ?? rows.map((row: Json) => String(row[0]));
    },
  "a live query":
    (caller) =>
    async (sql, ...params) => {
      const [{ rows, detail }] = await follow(caller, sql, params);
      return detail ?? rows.map(({ values }: Json) => String(values[0]));
    },
  async Postgres(caller) {
    const client = await connect(caller);
    return (text, ...values) =>
      client.query({ text, values, rowMode: "array" }).then(
        ({ rows }) => rows.map((row) => String(row[0])),
        (error: Error) => error.message,
      );
  },
};

test.for(Object.entries(WAYS))(
  "%s: each caller gets its own rows, and another's as if it were missing",
  async ([, way]) => {
    for (const [caller, seen] of Object.entries(SEEN)) {
      const sql = await way(caller);
      const sum = Object.entries(RECORDS).reduce((all, [key, { n }]) => all + (seen.includes(key) ? n : 0), 0);
      const cases: [asked: Parameters<Asker>, expected: unknown][] = [
        ...[...KEYS, "cart/ada/missing", "cart/nobody/tea"].map((key): (typeof cases)[number] => [
          ["SELECT key FROM shop WHERE key = $1", key],
          seen.filter((one) => one === key),
        ]),
        [["SELECT key FROM shop"], seen],
        [["SELECT sum(n) FROM shop WHERE n > 0 OR 1 = 1"], [`${sum}`]],
        [['SELECT count(*) FROM shop a, "SHOP" b, products'], [`${seen.length ** 2}`]],
        [["SELECT (SELECT count(*) FROM shop) FROM products WHERE key IN (SELECT key FROM shop)"], [`${seen.length}`]],
        [["SELECT key FROM secrets"], caller === "admin" ? ["secret/plan"] : "no such table: secrets"],
      ];
      for (const [asked, expected] of cases)
        expect([caller, asked, await sql(...asked)]).toEqual([caller, asked, expected]);
    }
  },
);

test.for(Object.entries(WAYS))("%s: no error and no other name tells of another's row", async ([, way]) => {
  const [ada, adam] = [await way("ada"), await way("adam")];
  // The index on `note` offers these rows before any condition on the key is looked at.
  const failing = "SELECT key FROM shop WHERE note > 'n' AND json(note) IS NULL";
  expect([await ada(failing), await adam(failing)]).toEqual([[], expect.stringContaining("JSON")]);
  const names = ["shop.shop", "temp.shop", '"whole file".shop', "products.shop", "products._facts", "'_facts'"];
  const inner = ["pragma_database_list", "'pragma_database_list'", "main.'dbstat'", "(SELECT total_changes())"];
  for (const name of [...names, ...inner])
    expect([name, await ada(`SELECT 1 FROM products, ${name}`)]).toEqual([name, expect.any(String)]);
  expect(await ada("SELECT key FROM main.shop")).toEqual(SEEN.ada);
  expect(await ada("SELECT 'pragma_is a text'")).toEqual(["pragma_is a text"]);
});

test("lists of tables have no table outside a person's rules, and no figure that counts records", async () => {
  const { tables } = await ask("ada", "GET", "/v1/tables");
  expect(tables.map(({ table }: Json) => table)).toEqual(["products", "shop"]);
  expect(Object.keys(tables[1]).sort()).toEqual(["bucket", "columns", "indexes", "state", "table", "version"]);
  expect((await ask("ada", "GET", "/v1/tables/secrets")).type).toBe("no-such-table");
  const listed = await (await connect("ada")).query("SELECT relname, reltuples FROM pg_class WHERE relkind = 'r'");
  expect(listed.rows.map((row) => `${row.relname} ${row.reltuples}`)).toEqual(["products -1", "shop -1"]);
});

test("a person's live query isn't run for another's write, and goes on with a new key of the issuer", async () => {
  // Each run has another result, and would be sent.
  const sql = "SELECT count(*), random() FROM shop";
  const cy = await follow("cy", sql);
  trial.issuer.rotate();
  const dan = await follow("dan", sql);
  for (let i = 1; i <= 3; i++) {
    await write(`cart/dan/${i}`, {});
    await expect.poll(() => dan.length, PATIENCE).toBe(1 + i);
  }
  await write("cart/cy/1", {});
  await expect.poll(() => cy.at(-1).changes?.at(-1).values[0], PATIENCE).toBe(2);
  expect(cy).toHaveLength(2);
  for (const key of ["cy/1", "dan/1", "dan/2", "dan/3"]) await ask("admin", "DELETE", `/v1/kv/shop/cart/${key}`);
});

test("Postgres' port refuses an expired JWT, and counts a person's sessions", async () => {
  const password = trial.issuer.token("ada", { exp: 1 });
  const late = new pg.Client({ host: "127.0.0.1", port, user: "any", password });
  await expect(late.connect()).rejects.toMatchObject({ code: "28P01", message: expect.stringContaining("expired") });
  await ask("admin", "PUT", "/v1/limits/shop:eve", { streams: 1 });
  await connect("eve");
  await expect(connect("eve")).rejects.toMatchObject({ code: "53300" });
});

test("an editor that sends a JWT after it has connected edits under that person's name", async () => {
  const websocketProvider = new HocuspocusProviderWebsocket({
    url: `${url.replace("http", "ws")}/v1/hocuspocus/shop`,
    WebSocketPolyfill: WebSocket,
  });
  const refused: string[] = [];
  for (const name of ["cart/fay/list", "cart/ada/list"]) {
    const document = new Y.Doc();
    document.getText("t").insert(0, "tea");
    const onAuthenticationFailed = (): void => void refused.push(name);
    const token = trial.issuer.token("fay", { jti: name });
    const provider = new HocuspocusProvider({ websocketProvider, name, document, token, onAuthenticationFailed });
    provider.attach();
    onTestFinished(() => provider.destroy());
  }
  onTestFinished(() => websocketProvider.destroy());
  const history = async (): Promise<string> =>
    (await send("fay", "GET", "/v1/documents/shop/cart/fay/list/history")).text();
  await expect.poll(history, PATIENCE).toContain('"shop:fay"');
  await expect.poll(() => refused, PATIENCE).toEqual(["cart/ada/list"]);
});

test("the trial issuer signs in for pages of this machine, and for no others", async () => {
  const from = (origin: string) => fetch(`${trial.issuer.url}/token?name=gil`, { headers: { origin } });
  const [own, foreign] = [await from("http://localhost:5173"), await from("https://elsewhere.test")];
  expect([own.headers.get("access-control-allow-origin"), foreign.status]).toEqual(["http://localhost:5173", 403]);
  const headers = bearer(((await own.json()) as Json).access_token);
  expect(await ask("nobody", "GET", "/v1/login", undefined, { headers })).toMatchObject({ name: "shop:gil" });
});

test("issuer set keeps the claim that chooses a user's roles", async () => {
  const trust = ["--url", trial.issuer.url, "--audience", TRIAL_AUDIENCE, "--role", "customer"];
  const set = (...more: string[]) =>
    starlingWith(
      { STARLING_NODE: url, STARLING_TOKEN: admin },
      ["issuer", "set", "shop", ...trust, ...more],
      ANSWER_MS,
    );
  expect(await set("--roles-claim", "roles")).toMatchObject({ code: 0, stderr: "" });
  expect(JSON.parse((await set("--skew", "2m", "--json")).stdout)).toMatchObject({ rolesClaim: "roles" });
  expect(JSON.parse((await set("--roles-claim", "none", "--json")).stdout)).not.toHaveProperty("rolesClaim");
});
