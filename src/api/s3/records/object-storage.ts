import { type BodyLease, type ObjectBodies, ObjectRouter, type RoutedRows, type Writer } from "../../../db/api.ts";
import type { RowKey } from "../../../storage/store.ts";
import { HolderOps, type OwnWrite } from "./holder-ops.ts";
import type { LookupScope } from "./shard-storage.ts";
import { type S3Parts, StorageBase } from "./storage-base.ts";

export type { S3Parts } from "./storage-base.ts";

/** One record, or all with a prefix. */
type Place = RowKey | { readonly bucket: string; readonly prefix: string };

/** The records and chunks of all buckets, as the node that serves a client reaches them. */
export class ObjectStorage extends StorageBase {
  readonly records: RoutedRows;
  readonly bodies: ObjectBodies;
  readonly ops: HolderOps;

  constructor(parts: S3Parts) {
    super(parts, new ObjectRouter(parts.db.router));
    this.records = parts.db.rows;
    this.bodies = parts.bodies;
    this.ops = new HolderOps(parts, this.router);
  }

  /** Throws 503 while this node lacks records. */
  async mustBeReady(): Promise<void> {
    await this.router.stallBarrier.passed();
    await this.parts.db.rows.everywhere.mustBeReadable();
  }

  /** Lets the holders that answer this node fetch what other holders have. False if there is no other holder to ask. */
  async catchUp(reach: LookupScope, place: Place): Promise<boolean> {
    const { router, ops } = this;
    const { bucket } = place;
    if ("key" in place) return router.atRecord(place, ops.catchUp, { reach, record: { bucket, key: place.key } });
    return (await router.atPrefix(bucket, place.prefix, ops.catchUp, { reach, record: null })).includes(true);
  }

  /** Looks again after other nodes were asked, if the first look finds nothing. */
  async find<T>(reach: LookupScope, place: Place, look: () => Promise<T | null | undefined>): Promise<T | null> {
    return (await look()) ?? ((await this.catchUp(reach, place)) ? ((await look()) ?? null) : null);
  }

  /** Writes one of the gateway's own records.
   *  @param lease has the body that the record names */
  async write(writer: Writer, write: OwnWrite, lease?: BodyLease): Promise<void> {
    await this.router.write(writer, write.change, this.ops.write, write, { lease, mayRepeat: true });
  }
}
