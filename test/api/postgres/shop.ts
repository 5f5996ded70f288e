import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Authenticator } from "../../../src/api/postgres/connection.ts";
import { servePostgres } from "../../../src/api/postgres/listener.ts";
import type { QueriesApi, TableStatus } from "../../../src/db/sql/api.ts";
import type { Engine } from "../../../src/db/sql/backend.ts";
import { rowsSeen, sees } from "../../../src/db/sql/row-security.ts";
import { SqliteTables } from "../../../src/db/sql/sqlite/table-files.ts";
import { InputError } from "../../../src/kernel/assert.ts";
import type { Log, Network } from "../../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../../src/runtime/env/real/env.ts";

export const LOG: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => LOG };

const COLUMNS = [
  { name: "name", type: "text" },
  { name: "price", type: "real" },
  { name: "qty", type: "integer" },
  { name: "hot", type: "boolean" },
  { name: "country", type: "text" },
  { name: "tags", type: "json" },
] as const;

export const WHOLE = 9_007_199_254_740_993n;

const ROWS = [
  ["ale", 2.5, 4, 0, "NO", '{"n":3,"c":"red"}'],
  ["Bun", 4, 6, 1, "NO", '{"n":4.5}'],
  ["cake", 6, 18, 1, "SE", null],
  ["dip", 8, WHOLE, 0, "SE", null],
  ["egg", null, null, null, "DK", null],
] as const;

/** The engine starts a process from a compiled file, so it is the one that was built. */
const ENGINE = new URL("../../../dist/src/db/sql/sqlite/engine.js", import.meta.url);

/** Errors of what was built are of another class than those of the sources. */
function fromSources(error: unknown): unknown {
  return error instanceof Error && "slug" in error ? new InputError(String(error.slug), error.message) : error;
}

export const OPEN: Authenticator = { requiresToken: false, check: () => null, login() {}, holderOf: () => null };

/** Tables as a node has them, asked by its own engine through its own listener: all but the node. */
export class Shop {
  readonly dir = mkdtempSync(join(tmpdir(), "starling-postgres-"));
  readonly queries: QueriesApi;
  readonly #tables: readonly TableStatus[];
  readonly #engine: Engine;
  readonly #ends: (() => Promise<void>)[] = [];

  private constructor({ QueryProcess }: typeof import("../../../src/db/sql/sqlite/engine.ts")) {
    this.#engine = new QueryProcess(this.dir, makeRealEnv({ log: LOG }));
    this.#tables = ["shop", "secret"].map((table, i) => ({
      table,
      version: i + 1,
      declaration: { bucket: table, columns: COLUMNS.map((one) => ({ ...one, path: [one.name] })), indexes: [] },
      state: "ready",
      done: 0,
      total: 0,
      behind: 0,
      problem: null,
    }));
    this.queries = {
      tables: () => this.#tables,
      statuses: async () => this.#tables,
      run: (query) => {
        const tables = this.#tables
          .filter((table) => sees(query.reads, table))
          .map((table) => ({ ...table, ranges: rowsSeen(query.reads, table) }));
        return this.#engine.run({ ...query, tables }).catch((error: unknown) => Promise.reject(fromSources(error)));
      },
      subscribe: () => Promise.reject(new Error("nobody subscribes")),
    };
  }

  static async open(): Promise<Shop> {
    const shop = new Shop(await import(ENGINE.href));
    const files = new SqliteTables(shop.dir, LOG);
    for (const table of shop.#tables) {
      const file = await files.open(table);
      const rows = ROWS.map((values, i) => ({ key: `p${i + 1}`, values, conflict: false, expiresMs: null }));
      await file.fill(null, null, rows);
      await file.close();
    }
    return shop;
  }

  /** Returns the port. */
  async serve(
    gate: Authenticator = OPEN,
    tls?: { readonly cert: string; readonly key: string; readonly ca: string },
  ): Promise<number> {
    const { network, clock, timers, account } = makeRealEnv({ log: LOG, ...(tls && { tls }) });
    let port = 0;
    const listen: Network["listen"] = async (...args) => {
      const listener = await network.listen(...args);
      port = listener.local.port;
      return listener;
    };
    const env = { network: { ...network, listen }, clock, timers, account, log: LOG };
    this.#ends.push(await servePostgres({ bind: { host: "127.0.0.1", port: 0 } }, env, this.queries, gate));
    return port;
  }

  async close(): Promise<void> {
    for (const end of this.#ends) await end();
    this.#engine.stop();
    rmSync(this.dir, { recursive: true });
  }
}
