import { createHash, randomBytes } from "node:crypto";
import { holderOf, type ObjectRecord, type SendRequest } from "../../cluster/backup/restore/objects.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { Chunker, type ChunkerEnv } from "../../db/objects/chunker.ts";
import { mapConcurrently } from "../../runtime/async/map-concurrently.ts";
import { type Body, OWN_KEYS } from "../../storage/blobs/manifest.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { preview } from "../output/output.ts";

// Seals the plain bodies of a backup for a bucket that is encrypted now. The command does so itself, with the chunker of uploads, so that
// no plain chunk reaches a node's disk even for a moment.

const KEY_BYTES = 32;

/** Bodies of one record, by their pieces. The versions of an object can share a body. */
type Bodies = Map<string | undefined, Body>;

/** The archive has a chunk missing or damaged. */
class Lacking extends Error {}

/** A first plan notes the plain bodies that it would write. Then they are sent, and a second plan names the sealed ones. */
export class Sealing {
  readonly #plain = new Map<ObjectRecord, Bodies>();
  readonly #sealed = new Map<ObjectRecord, Bodies>();

  /** Returns the body as it is. */
  note(object: ObjectRecord, body: Body): Body {
    if (isPlainBodyOf(object, body))
      this.#plain.set(object, (this.#plain.get(object) ?? new Map()).set(body.pieces, body));
    return body;
  }

  /** All parts of an upload must have the one key that was chosen when it began, and a plain upload has none. */
  mustBePossible(): void {
    const upload = [...this.#plain.keys()].find(({ key }) => key.startsWith(OWN_KEYS));
    if (upload)
      throw new CliError(
        EXIT.failed,
        `the record ${preview(upload.key, 200)} belongs to an unfinished upload in plain text, and the bucket is encrypted now: begin that upload again. Nothing is written`,
      );
  }

  /** Gives each noted body a new key, and sends its sealed chunks to a holder. Returns the records of which the archive lacks a chunk. */
  async send(env: Pick<ChunkerEnv, "aead" | "timers">, ask: SendRequest): Promise<ObjectRecord[]> {
    const lacking = await mapConcurrently([...this.#plain], async ([object, bodies]) => {
      const chunker = chunkerOf(env, object, ask);
      const sealed: Bodies = new Map();
      try {
        for (const [pieces, body] of bodies) {
          const key = randomBytes(KEY_BYTES).toString("base64");
          sealed.set(pieces, await chunker.write(chunker.read(body), { key, mayInline: false }));
        }
      } catch (error) {
        if (error instanceof Lacking) return [object];
        throw error;
      }
      this.#sealed.set(object, sealed);
      return [];
    });
    return lacking.flat();
  }

  /** The body that the record is to name in the place of this one. */
  sealed(object: ObjectRecord, body: Body): Body {
    const sealed = isPlainBodyOf(object, body) ? this.#sealed.get(object)?.get(body.pieces) : body;
    if (sealed) return sealed;
    throw new CliError(
      EXIT.failed,
      `the record ${preview(object.key, 200)} was changed while its bytes were sent: repeat the restore. No record is written`,
    );
  }
}

/** The record without the bodies whose chunks must not be sent as they are. */
export function withoutPlainBodies(object: ObjectRecord): ObjectRecord {
  return { ...object, bodies: object.bodies.filter(({ key }) => key !== undefined) };
}

/** JSON of a client can look like a manifest, so only the bodies that the record really has count. */
function isPlainBodyOf({ bodies }: ObjectRecord, body: Body): boolean {
  return body.key === undefined && bodies.some(({ pieces }) => pieces === body.pieces);
}

/** It reads from the archive, and writes to the living cluster. */
function chunkerOf(
  { aead, timers }: Pick<ChunkerEnv, "aead" | "timers">,
  object: ObjectRecord,
  ask: SendRequest,
): Chunker {
  const { archive } = object;
  const holder = holderOf(object, ask);
  return new Chunker(
    { aead, timers, isBusy: () => false },
    {
      get: (name) =>
        archive.getChunk(archive.chunkName(name)).catch((error: unknown) => {
          throw error instanceof InputError ? new Lacking(error.message) : error;
        }),
      async put(bytes) {
        const name = createHash("sha256").update(bytes).digest("hex");
        await holder.put(name, bytes);
        return name;
      },
      pin: async () => {},
    },
  );
}
