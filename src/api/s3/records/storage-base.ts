import type { Row } from "../../../../crdt/index.ts";
import { toBase64, toHex } from "../../../core/kernel/bytes.ts";
import { isEncrypted } from "../../../core/metadata/default-key.ts";
import type { ObjectBodies, ObjectRouter } from "../../../db/api.ts";
import { nextTurn } from "../../../runtime/async/sleep.ts";
import { MANY_CELLS } from "../../../storage/blobs/manifest.ts";
import { finishInTurns, Mutex } from "../../../storage/mutex.ts";
import type { GatewayParts } from "../../gateway/gateway.ts";
import { findingVersions, type Version, versionsIn } from "./layout.ts";

/** Finds the versions in committed records. A record with many of them is worked out once for all requests, in turns of the event
 *  loop of its own. */
class Versions {
  readonly #pause: () => Promise<void>;
  readonly #turns = new Mutex();
  readonly #known = new WeakMap<Row, Promise<readonly Version[]>>();

  constructor(pause: () => Promise<void>) {
    this.#pause = pause;
  }

  in(row: Row): readonly Version[] | Promise<readonly Version[]> {
    if (row.cells.size < MANY_CELLS) return versionsIn(row);
    const versions = this.#known.get(row) ?? this.#turns.run(() => finishInTurns(findingVersions(row), this.#pause));
    this.#known.set(row, versions);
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

  /** In an encrypted bucket each body has a key of its own. The key stands in a record, which the bucket's key seals. */
  newKey(bucket: string): string | undefined {
    const { env, plane } = this.parts;
    return isEncrypted(plane.state, bucket) ? toBase64(env.secretBytes(KEY_BYTES)) : undefined;
  }
}
