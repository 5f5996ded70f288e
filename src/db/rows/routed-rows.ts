import { z } from "zod";
import { decodeRow, encodePartialRow, type Row } from "../../../crdt/index.ts";
import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import { fromBase64Url, toBase64Url } from "../../kernel/bytes.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { Principal } from "../../security/auth/principal.ts";
import type { RowKey } from "../../storage/store.ts";
import { isCounting, usualLevel } from "../consistency/levels.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import { type LocalShard, livesHere } from "../local-shard.ts";
import { shardsOfPrefix, whileUnmoved } from "../router/fan-out.ts";
import { MergedScan, pagesOver, type Scan } from "../router/merged-scan.ts";
import { type Router, retryIfMoved } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, type JsonForm, jsonCodec } from "../router/wire.ts";
import { jsonOfChange, type PlainChange, plainChangeSchema } from "./plain-changes.ts";
import { Rows, type Writer } from "./rows.ts";

// Row-level access through the router, for a protocol whose buckets may have a home. It offers only what can be sent to a holder: no
// guard, and no feed of commits.

export type { PlainChange, PlainOp } from "./plain-changes.ts";

export interface KeyPage {
  readonly keys: readonly string[];
  /** The key after which the next page begins; null at the end. */
  readonly next: string | null;
}

export interface RowPage {
  readonly rows: readonly { readonly key: string; readonly row: Row }[];
  /** The next page begins after it; null at the end. */
  readonly next: { readonly key: string } | null;
}

const PAGE_KEYS = 500;
const PAGE_BYTES = 2 ** 20;

/** The context for reads, and for writes that no client requested. */
export const OWN: Context = { caller: new Principal("starling", null), requestId: "gateway", from: "" };

export function contextOf(writer: Writer): Context {
  return writer ? { caller: writer.caller, requestId: writer.id, from: "" } : OWN;
}

/** The rows of buckets with or without a home. Callers check rights. */
export class RoutedRows {
  /** This node's replica of the buckets without a home: its readiness, and its commits. */
  readonly everywhere: Rows;
  readonly #router: Router;

  constructor(router: Router) {
    this.#router = router;
    this.everywhere = new Rows(router.everywhere);
    router.serve(READ);
    router.serve(KEYS);
    router.serve(PAGE);
    router.serve(WRITE);
    router.serve(MEET_LEVEL);
  }

  get opsMax(): number {
    return this.everywhere.opsMax;
  }

  get clocks(): Rows["clocks"] {
    return this.everywhere.clocks;
  }

  /** Waits until a holder of each shard meets the bucket's default read level. Throws 503 `level-not-met`.
   *  @param keys null if any record may be read */
  async meetReadLevel(bucket: string, keys: readonly string[] | null = null): Promise<void> {
    const router = this.#router;
    if (!isCounting(usualLevel(router.everywhere, "r", bucket))) return;
    const meetAt = (shard: Shard): Promise<null> | null => {
      const shardKeys = keys?.filter((key) => router.shardOf({ bucket, key }).number === shard.number);
      return shardKeys?.length === 0 ? null : router.one(shard, MEET_LEVEL, OWN, { bucket, keys: shardKeys });
    };
    await this.#reading(() => Promise.all(shardsOfPrefix(router, bucket, "").map(meetAt)));
  }

  read({ bucket, key }: RowKey): Promise<Row> {
    return this.#reading(() => this.#router.one(this.#router.shardOf({ bucket, key }), READ, OWN, { bucket, key }));
  }

  /** The keys after a key, in their order. */
  keys(bucket: string, prefix: string, after: string | undefined, limit: number = PAGE_KEYS): Promise<KeyPage> {
    const router = this.#router;
    const pageAt = (shard: Shard, from: string | undefined, most: number): Promise<KeyPage> =>
      router.one(shard, KEYS, OWN, { bucket, prefix, after: from, limit: most });
    const scanOf =
      (shard: Shard): Scan =>
      async (from, size) => {
        const { keys, next } = await pageAt(shard, from, size.limit);
        return { entries: keys.map((key) => [key, key]), next };
      };
    return this.#reading(async () => {
      const shards = shardsOfPrefix(router, bucket, prefix);
      const [only] = shards;
      if (only && shards.length === 1) return pageAt(only, after, limit);
      const { entries, next } = await new MergedScan(shards.map(scanOf), after).page({ limit, maxBytes: PAGE_BYTES });
      return { keys: entries.map(([key]) => key), next };
    });
  }

  /** The records after a key, in the order of their keys. A page may be short, or empty, before the end. */
  page(bucket: string, prefix: string, after: string | undefined, limit: number = PAGE_KEYS): Promise<RowPage> {
    const router = this.#router;
    const size = { limit, maxBytes: PAGE_BYTES };
    return this.#reading(async () => {
      const rowsByKey = new Map<string, Row>();
      const scanOf =
        (shard: Shard): Scan =>
        async (from, share) => {
          const { rows, next } = await router.one(shard, PAGE, OWN, { bucket, prefix, after: from, ...share });
          for (const { key, row } of rows) rowsByKey.set(key, row);
          return { entries: rows.map(({ key }) => [key, key]), next: next?.key ?? null };
        };
      const { entries, next } = await pagesOver(shardsOfPrefix(router, bucket, prefix).map(scanOf), after).page(size);
      return {
        rows: entries.map(([key]) => ({ key, row: rowsByKey.get(key) as Row })),
        next: next === null ? null : { key: next },
      };
    });
  }

  async *scan(bucket: string, prefix: string): AsyncGenerator<RowPage["rows"][number]> {
    for (let after: string | undefined; ;) {
      const { rows, next } = await this.page(bucket, prefix, after);
      yield* rows;
      if (!next) return;
      after = next.key;
    }
  }

  /** The changes of one shard are atomic, and use the default level of their first bucket. The shard of the first change is written last,
   *  so that change is applied only if all others are. A change may be applied twice if a link breaks, or a bucket moves. */
  async write(writer: Writer, changes: readonly PlainChange[]): Promise<void> {
    const router = this.#router;
    const context = contextOf(writer);
    const writeAt = ([shard, shardChanges]: readonly [Shard, readonly PlainChange[]]): Promise<null> =>
      router.one(shard, WRITE, context, { changes: shardChanges, isOfClient: writer !== null }, { mayRepeat: true });
    const once = async (): Promise<void> => {
      const [last, ...others] = [...Map.groupBy(changes, (change) => router.shardOf(change).number).values()].map(
        (shardChanges) => [router.shardOf(shardChanges[0] as PlainChange), shardChanges] as const,
      );
      if (others.length > 0) await Promise.all(others.map(writeAt));
      if (last) await writeAt(last);
    };
    await retryIfMoved(once);
  }

  async #reading<T>(read: () => Promise<T>): Promise<T> {
    return this.#router.everywhere.plane.state?.homes.size ? whileUnmoved(this.#router, read) : read();
  }
}

// ---- at the holder

/** A gateway decides itself what to do while the data without a home is stale. It can't know whether a shard is, so this waits. */
async function readable(local: LocalShard, bucket: string): Promise<Rows> {
  if (local.shard.number !== EVERYWHERE.number) await mustBeReadable(local);
  return rowsOf(local, [{ bucket }]);
}

function rowsOf(local: LocalShard, places: readonly Pick<RowKey, "bucket">[]): Rows {
  if (!places.every(({ bucket }) => livesHere(local, bucket))) throw new Moved();
  return new Rows(local);
}

const keySchema = z.object({ bucket: z.string(), key: z.string() });
const NOTHING = asIs(z.null());

const rowSchema = z.string().transform((text) => decodeRow(fromBase64Url(text)));
const ROW_FORM: JsonForm<Row> = {
  encode: (row) => toBase64Url(encodePartialRow(row)),
  decode: (json) => parseBody(rowSchema, json),
};

const READ: ShardOp<RowKey, Row> = {
  name: "rows-read",
  isRead: true,
  codec: jsonCodec<RowKey, Row>(asIs(keySchema), ROW_FORM),
  run: async (local, _, key) => (await readable(local, key.bucket)).read(key),
};

const rangeSchema = z.object({
  bucket: z.string(),
  prefix: z.string(),
  after: z.string().optional(),
  limit: z.int().min(1),
});

const KEYS: ShardOp<z.infer<typeof rangeSchema>, KeyPage> = {
  name: "rows-keys",
  isRead: true,
  codec: jsonCodec(
    asIs(rangeSchema),
    asIs<KeyPage>(z.object({ keys: z.array(z.string()), next: z.string().nullable() })),
  ),
  async run(local, _, { bucket, prefix, after, limit }) {
    const { rows, next } = await (await readable(local, bucket)).page(bucket, prefix, after, limit);
    return { keys: rows.map(({ key }) => key), next: next?.key ?? null };
  },
};

const boundedRangeSchema = rangeSchema.extend({ maxBytes: z.int().min(1) });
const pageSchema = z.object({
  rows: z.array(z.object({ key: z.string(), row: rowSchema })),
  next: z.object({ key: z.string() }).nullable(),
});

const PAGE: ShardOp<z.infer<typeof boundedRangeSchema>, RowPage> = {
  name: "rows-page",
  isRead: true,
  codec: jsonCodec(asIs(boundedRangeSchema), {
    encode: ({ rows, next }: RowPage) => ({
      rows: rows.map(({ key, row }) => ({ key, row: ROW_FORM.encode(row) })),
      next,
    }),
    decode: (json): RowPage => parseBody(pageSchema, json),
  }),
  run: async (local, _, { bucket, prefix, after, limit, maxBytes }) =>
    (await readable(local, bucket)).page(bucket, prefix, after, limit, maxBytes),
};

const levelSchema = z.object({ bucket: z.string(), keys: z.array(z.string()).optional() });

export const MEET_LEVEL: ShardOp<z.infer<typeof levelSchema>, null> = {
  name: "rows-meet-level",
  isRead: true,
  codec: jsonCodec(asIs(levelSchema), NOTHING),
  async run(local, _, { bucket, keys }) {
    await rowsOf(local, [{ bucket }]).meetReadLevel(bucket, keys);
    return null;
  },
};

interface Write {
  readonly changes: readonly PlainChange[];
  /** Only the write of a client waits for its level. */
  readonly isOfClient: boolean;
}

const writeSchema = z.object({ isOfClient: z.boolean(), changes: z.array(plainChangeSchema) });

const WRITE_FORM: JsonForm<Write> = {
  encode: ({ changes, isOfClient }) => ({ isOfClient, changes: changes.map(jsonOfChange) }),
  decode: (json) => parseBody(writeSchema, json),
};

export const WRITE: ShardOp<Write, null> = {
  name: "rows-write",
  isRead: false,
  codec: jsonCodec(WRITE_FORM, NOTHING),
  async run(local, { caller, requestId }, { changes, isOfClient }) {
    await rowsOf(local, changes).write(isOfClient ? { caller, id: requestId } : null, changes);
    return null;
  },
};
