import { z } from "zod";
import {
  asIs,
  type Codec,
  type JsonForm,
  jsonCodec,
  jsonOfChange,
  type LocalShard,
  type ObjectRouter,
  type PlainChange,
  plainChangeSchema,
  type ShardOp,
  type Writer,
} from "../../../db/api.ts";
import { type Body, bodySchema } from "../../../storage/blobs/manifest.ts";
import type { RowKey } from "../../../storage/store.ts";
import { ConditionalWrites } from "./conditional-writes.ts";
import {
  changeSchema,
  type ObjectChange,
  type Outcome,
  outcomeSchema,
  type Removal,
  removalSchema,
} from "./object-changes.ts";
import { Objects } from "./objects.ts";
import { Quorum } from "./quorum.ts";
import { type LookupScope, ShardStorage } from "./shard-storage.ts";
import type { S3Parts } from "./storage-base.ts";

// The operations that a shard's holder runs for the node that serves an S3 client. The serving node has checked the client's rights.

/** The object store's components for one replica on this node. */
export interface Holder {
  readonly storage: ShardStorage;
  readonly majority: Quorum;
  readonly objects: Objects;
  readonly conditionalWrites: ConditionalWrites;
}

/** A write of a record about a bucket, an upload or a part. */
export interface OwnWrite {
  readonly change: PlainChange;
  /** The body that the record names. */
  readonly body?: Body | undefined;
  /** True if the write is accepted even when the bucket is full. */
  readonly ignoresQuota?: boolean | undefined;
  /** The live holders that the write briefly waits for, in addition to its bucket's level. With `node` it waits for no other node. */
  readonly reach: LookupScope | "node";
}

const writeSchema = z.object({
  change: plainChangeSchema,
  body: bodySchema.optional(),
  ignoresQuota: z.boolean().optional(),
  reach: z.enum(["node", "region", "everywhere"]),
});
const WRITE: JsonForm<OwnWrite> = {
  ...asIs<OwnWrite>(writeSchema),
  encode: (write) => ({ ...write, change: jsonOfChange(write.change) }),
};
const catchUpSchema = z.object({
  reach: z.enum(["region", "everywhere"]),
  record: z.object({ bucket: z.string(), key: z.string() }).nullable(),
});

export const codecOf = <I, O>(input: z.ZodType<I>, output: z.ZodType<O>): Codec<I, O> =>
  jsonCodec(asIs(input), asIs(output));

export class HolderOps {
  readonly change: ShardOp<ObjectChange, Outcome>;
  readonly removeVersions: ShardOp<Removal, Outcome[]>;
  readonly write: ShardOp<OwnWrite, null>;
  /** `record` is null for all records. */
  readonly catchUp: ShardOp<{ readonly reach: LookupScope; readonly record: RowKey | null }, boolean>;
  /** The barriers of a lock, as in release consistency. `release` takes a bucket name, and sends all the holder's data to a majority. */
  readonly release: ShardOp<string, null>;
  /** Brings the holder, and the other holders of its region, up to date with a majority. */
  readonly acquire: ShardOp<null, null>;
  readonly #parts: S3Parts;
  readonly #router: ObjectRouter;
  readonly #holders = new WeakMap<LocalShard, Holder>();

  constructor(parts: S3Parts, router: ObjectRouter) {
    this.#parts = parts;
    this.#router = router;
    this.change = this.define("change", "writes", codecOf(changeSchema, outcomeSchema), (holder, request, writer) =>
      (request.conditions ? holder.conditionalWrites : holder.objects).change(writer, request),
    );
    const removalCodec = codecOf(removalSchema, z.array(outcomeSchema));
    this.removeVersions = this.define("remove-versions", "writes", removalCodec, ({ objects }, removal, writer) =>
      objects.removeVersions(writer, removal),
    );
    this.write = this.define("write", "writes", jsonCodec(WRITE, asIs(z.null())), writeOwn);
    this.catchUp = this.define(
      "catch-up",
      "reads",
      codecOf(catchUpSchema, z.boolean()),
      ({ storage }, { reach, record }) => storage.catchUp(reach, record),
    );
    this.release = this.define("release", "reads", codecOf(z.string(), z.null()), async ({ majority }, bucket) => {
      await majority.mustGather(bucket);
      await majority.mustHaveAll();
      return null;
    });
    this.acquire = this.define("acquire", "reads", codecOf(z.null(), z.null()), async ({ majority, storage }) => {
      await majority.mustJoin(null);
      await storage.shareInRegion();
      return null;
    });
  }

  define<I, O>(
    name: string,
    kind: "reads" | "writes",
    codec: Codec<I, O>,
    run: (holder: Holder, input: I, writer: Writer) => Promise<O>,
  ): ShardOp<I, O> {
    return this.#router.serve({
      name: `s3-${name}`,
      isRead: kind === "reads",
      codec,
      run: (local, { caller, requestId }, input) => run(this.holderOf(local), input, { caller, id: requestId }),
    });
  }

  holderOf(local: LocalShard): Holder {
    const cached = this.#holders.get(local);
    if (cached) return cached;
    const storage = new ShardStorage(this.#parts, this.#router, local);
    const majority = new Quorum(storage);
    const objects = new Objects(storage, majority);
    const holder = { storage, majority, objects, conditionalWrites: new ConditionalWrites(storage, objects, majority) };
    this.#holders.set(local, holder);
    return holder;
  }
}

function writeOwn(
  { storage }: Holder,
  { change, body, reach, ignoresQuota = false }: OwnWrite,
  writer: Writer,
): Promise<null> {
  return storage.bodies.holding(body, async () => {
    if (reach === "node") await storage.records.commit(writer, [{ ...change, isOfObjectStore: true }]);
    else
      await storage.write(writer, [{ ...change, settles: ignoresQuota }], {
        reach,
        hasChunks: body?.pieces !== undefined,
      });
    return null;
  });
}
