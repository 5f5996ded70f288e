import type { Database } from "../../db/api.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { fail, keywordOf, syntaxError } from "./arguments.ts";
import type { Words } from "./command-reader.ts";
import type { DatabaseCommands, Scope } from "./database-commands.ts";
import { type Glob, globOf } from "./glob.ts";
import { binaryOfText, type Hold, isError, OK, type Reply, ReplyError, sizeOf, textOf } from "./replies.ts";
import { route } from "./routing.ts";
import { cursorOf, scanOptionsOf } from "./scan-options.ts";

// Commands about all keys of a database.

/** Clients parse a cursor as a number, which is too short for a key. So a node remembers this many of the cursors that it gave out. */
export const CURSORS_MAX = 10_000;
/** The most keys that one SCAN looks at. */
export const PAGE_MAX = 1_000;
/** The most keys that KEYS looks at. */
export const KEYS_MAX = 100_000;
const TYPES = ["string", "hash", "set", "list", "zset", "stream"];
const POLL_MS = 20;
/** How long FLUSHDB waits for all owners. After that, it waits only for those that can be reached. */
const ALL_OWNERS_MS = 3_000;

interface Page {
  readonly keys: readonly string[];
  readonly cursor: string | null;
}

export class Keyspace implements DatabaseCommands {
  readonly #db: Database;
  readonly #cursors = new LruMap<number, string>(CURSORS_MAX);

  constructor(db: Database) {
    this.#db = db;
  }

  async scan(scope: Scope, [first = "", ...options]: Words): Promise<Reply> {
    const number = cursorOf(first);
    const { glob, count, type } = scanOptionsOf(options, "scan");
    if (type !== null && !TYPES.includes(type)) fail(`unknown type name '${type}'`);
    const from = this.#cursors.get(number);
    if (number !== 0 && from === undefined)
      fail("invalid cursor: it is from another node or too old, so begin again with 0");
    const page = await this.#page(scope, glob, Math.min(count, PAGE_MAX), from);
    const keys = type === null ? page.keys : await this.#ofType(scope, page.keys, type);
    return [String(this.#numberOf(page.cursor)), keys.map(binaryOfText)];
  }

  async keys(scope: Scope, pattern: string, hold: Hold): Promise<Reply> {
    const glob = globOf(pattern);
    const keys: string[] = [];
    let cursor: string | undefined;
    for (let [looked, bytes] = [0, 0]; looked < KEYS_MAX; looked += PAGE_MAX) {
      const page = await this.#page(scope, glob, PAGE_MAX, cursor);
      keys.push(...page.keys.map(binaryOfText));
      if (page.cursor === null) return keys;
      cursor = page.cursor;
      bytes += sizeOf(page.keys.map(binaryOfText));
      if (!(await hold(bytes))) return null;
    }
    fail(`KEYS looks at no more than ${KEYS_MAX} keys: use SCAN`);
  }

  size({ context, bucket }: Scope): Promise<Reply> {
    return this.#db.ranges.countBucket(context, bucket);
  }

  /** Replies when the keys are gone, also with ASYNC: a later read must not find them. */
  async flush({ context, bucket }: Scope, options: Words): Promise<Reply> {
    if (options.length > 1 || options.some((option) => !/^a?sync$/.test(keywordOf(option)))) syntaxError();
    const { ranges, router } = this.#db;
    let deletion = await ranges.delete(context, { bucket, prefix: "" });
    const { clock, timers } = router.everywhere.env;
    const untilMs = clock.monotonicMs() + ALL_OWNERS_MS;
    while (deletion.state === "running") {
      if (deletion.swept !== undefined && clock.monotonicMs() > untilMs)
        return deletion.swept ? OK : fail("the deletion continues, but too few nodes have confirmed it yet");
      await sleep(timers, POLL_MS);
      deletion =
        (await ranges.deletion(context, deletion.id)) ??
        fail("the deletion has begun, but you may not read its progress");
    }
    return deletion.state === "done"
      ? OK
      : fail(binaryOfText(`only some keys were deleted: ${deletion.problems[0] ?? deletion.state}`));
  }

  async #page({ context, bucket }: Scope, glob: Glob, limit: number, cursor: string | undefined): Promise<Page> {
    // A wildcard may stand in the middle of a character's bytes.
    const prefix = textOf(glob.prefix) ?? /^[\0-\x7f]*/.exec(glob.prefix)?.[0] ?? "";
    const request = { bucket, prefix, delimiter: "", limit, withValues: false, isPartial: false, cursor };
    const page = await this.#db.ranges.scan(context, request);
    const keys = page.items.map(({ text }) => (JSON.parse(text) as { readonly key: string }).key);
    return { keys: keys.filter((key) => glob.matches(binaryOfText(key))), cursor: page.cursor };
  }

  async #ofType({ context, bucket }: Scope, keys: readonly string[], type: string): Promise<readonly string[]> {
    if (keys.length === 0) return keys;
    const calls = keys.map((key) => ({ name: "type", key, args: [] }));
    const request = { bucket, calls, isWrite: false, isAtomic: false, needsMajority: false };
    const types = await route(this.#db.router, context, request);
    const failed = types.find(isError);
    if (failed) throw new ReplyError(failed.error);
    return keys.filter((_, at) => (types[at] as { readonly status: string }).status === type);
  }

  /** The number is random, so that another node, or this node after a restart, refuses it instead of continuing elsewhere. */
  #numberOf(cursor: string | null): number {
    if (cursor === null) return 0;
    const { rng } = this.#db.router.everywhere.env;
    const number = rng.u32() * 2 ** 16 + rng.below(2 ** 16) + 1;
    this.#cursors.set(number, cursor, 1);
    return number;
  }
}
