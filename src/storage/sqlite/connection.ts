import { fileURLToPath } from "node:url";
import { assert, present } from "../../kernel/assert.ts";
import { sqliteSyncPragma } from "../../platform.ts";
import { NotPreparedError, type OpenMode, type SqlFile, type SqlValue } from "./engine.ts";
import { sqlEngine } from "./engines.ts";
import { withSqliteCode } from "./errors.ts";
import { withStablePlan } from "./stable-plans.ts";

// A serialized connection with a cache of prepared statements.

export type { OpenMode, SqlValue } from "./engine.ts";
export { isFull, sqliteCode } from "./errors.ts";

const URI = "file:///";

/** One SQLite connection. Statements are prepared once and run one at a time: node-sqlite3 runs each call in some thread, so calls that
 *  aren't awaited one by one run in any order (this happened to a third of them). */
export class Connection {
  readonly #file: SqlFile;
  readonly #path: string;
  /** For each statement, the text that SQLite gets. */
  readonly #texts = new Map<string, string>();
  #running: string | undefined;

  private constructor(file: SqlFile, path: string) {
    this.#file = file;
    this.#path = path;
  }

  /** Opens a file. Rejects with SQLite's error, whose name `sqliteCode` returns. @param file a path, or a URI with SQLite's parameters */
  static async open(file: string, mode: OpenMode): Promise<Connection> {
    const engine = await sqlEngine();
    const path = file.startsWith(URI) ? fileURLToPath(file) : file;
    try {
      const opened = await engine.open(file, mode);
      const pragma = sqliteSyncPragma();
      if (pragma) await opened.exec(pragma);
      return new Connection(opened, path);
    } catch (error) {
      throw await withSqliteCode(error, path);
    }
  }

  /** Runs a statement to its end and returns all its rows. */
  async all<Row>(sql: string, ...values: SqlValue[]): Promise<Row[]> {
    return this.#runExclusive(sql, () => this.#file.all<Row>(this.#textOf(sql), values));
  }

  /** Returns the one row that the statement must have. */
  async one<Row>(sql: string, ...values: SqlValue[]): Promise<Row> {
    return present((await this.all<Row>(sql, ...values))[0], `no row from ${sql}`);
  }

  /** Runs a statement without result rows. Resolves to the number of rows that it inserted, updated or deleted. */
  async run(sql: string, ...values: SqlValue[]): Promise<number> {
    return this.#runExclusive(sql, () => this.#file.run(this.#textOf(sql), values));
  }

  /** Runs several statements without values. They are not kept prepared. */
  async exec(sql: string): Promise<void> {
    return this.#runExclusive(sql, () => this.#file.exec(sql));
  }

  async close(): Promise<void> {
    return this.#runExclusive("close", () => this.#file.close());
  }

  #textOf(sql: string): string {
    const known = this.#texts.get(sql);
    if (known !== undefined) return known;
    const text = withStablePlan(sql);
    this.#texts.set(sql, text);
    return text;
  }

  /** Names the error. A statement that can't be prepared is a bug in Starling, unless SQLite reports another cause. */
  async #classify(error: unknown): Promise<unknown> {
    if (!(error instanceof NotPreparedError)) return withSqliteCode(error, this.#path);
    const cause = await withSqliteCode(error.cause, this.#path);
    return new NotPreparedError(error.sql, cause instanceof Error ? cause : error);
  }

  async #runExclusive<T>(sql: string, job: () => Promise<T>): Promise<T> {
    assert(this.#running === undefined, () => `"${sql}" began while "${this.#running}" was running on its connection`);
    this.#running = sql;
    try {
      return await job();
    } catch (error) {
      throw await this.#classify(error);
    } finally {
      this.#running = undefined;
    }
  }
}
