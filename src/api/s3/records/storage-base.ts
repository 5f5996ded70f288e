import type { Row } from "../../../../crdt/index.ts";
import { isEncrypted } from "../../../core/metadata/default-key.ts";
import type { ObjectBodies, ObjectRouter } from "../../../db/api.ts";
import { toBase64, toHex } from "../../../kernel/bytes.ts";
import { nextTurn } from "../../../runtime/async/sleep.ts";
import { MANY_CELLS } from "../../../storage/blobs/manifest.ts";
import { finishInTurns, Mutex } from "../../../storage/mutex.ts";
import type { GatewayParts } from "../../gateway/gateway.ts";
import { findingVersions, type Version, versionsIn } from "./layout.ts";

/** Parses the versions in committed records. A record with many versions is parsed once for all requests, over several turns of the
 *  event loop. */
class Versions {
  readonly #pause: () => Promise<void>;
  readonly #turns = new Mutex();
  readonly #cache = new WeakMap<Row, Promise<readonly Version[]>>();

  constructor(pause: () => Promise<void>) {
    this.#pause = pause;
  }

  in(row: Row): readonly Version[] | Promise<readonly Version[]> {
    if (row.cells.size < MANY_CELLS) return versionsIn(row);
    const versions = this.#cache.get(row) ?? this.#turns.run(() => finishInTurns(findingVersions(row), this.#pause));
    this.#cache.set(row, versions);
    return versions;
  }
}

const KEY_BYTES = 32;

export interface S3Parts extends GatewayParts {
  readonly bodies: ObjectBodies;
}

/** What both sides of the object store use: the node that serves a client, and the holder of a shard. */
export class StorageBase {
  readonly parts: S3Parts;
  readonly router: ObjectRouter;
  /** Lets other requests run. */
  readonly pause = (): Promise<void> => nextTurn(this.parts.env.timers);
  readonly versions: Versions = new Versions(this.pause);

  constructor(parts: S3Parts, router: ObjectRouter) {
    this.parts = parts;
    this.router = router;
  }

  get nowMs(): number {
    return Math.floor(this.parts.env.clock.wallMs());
  }

  /** Ids sort by their time. */
  newId(): string {
    return this.nowMs.toString(16).padStart(12, "0") + toHex(this.parts.env.secretBytes(10));
  }

  /** In an encrypted bucket, each body has its own key. That key is stored in a record, which the bucket's key encrypts. */
  newKey(bucket: string): string | undefined {
    const { env, plane } = this.parts;
    return isEncrypted(plane.state, bucket) ? toBase64(env.secretBytes(KEY_BYTES)) : undefined;
  }
}
