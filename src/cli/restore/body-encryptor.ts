import { createHash, randomBytes } from "node:crypto";
import { holderOf, type ObjectRecord, type SendRequest } from "../../cluster/backup/restore/objects.ts";
import { Chunker, type ChunkerEnv } from "../../db/objects/chunker.ts";
import { InputError } from "../../kernel/assert.ts";
import { mapConcurrently } from "../../runtime/async/map-concurrently.ts";
import { type Body, OWN_KEYS } from "../../storage/blobs/manifest.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { preview } from "../output/output.ts";

// Encrypts the plain bodies of a backup for a bucket that is encrypted now. The command does so itself, with the chunker of uploads, so
// that no plain chunk reaches a node's disk even for a moment.

const KEY_BYTES = 32;

/** Bodies of one record, by their pieces. The versions of an object can share a body. */
type Bodies = Map<string | undefined, Body>;

/** A chunk in the archive is missing or damaged. */
class MissingChunk extends Error {}

/** A first plan records the plain bodies that it would write. They are encrypted and sent, and a second plan uses the new bodies. */
export class BodyEncryptor {
  readonly #plain = new Map<ObjectRecord, Bodies>();
  readonly #encrypted = new Map<ObjectRecord, Bodies>();

  /** Records a plain body for `send`, and returns the body unchanged. */
  note(object: ObjectRecord, body: Body): Body {
    if (isPlainBodyOf(object, body))
      this.#plain.set(object, (this.#plain.get(object) ?? new Map()).set(body.pieces, body));
    return body;
  }

  /** Throws for an unfinished upload: all its parts must use the key that was chosen when it began, and a plain upload has none. */
  mustBePossible(): void {
    const upload = [...this.#plain.keys()].find(({ key }) => key.startsWith(OWN_KEYS));
    if (upload)
      throw new CliError(
        EXIT.failed,
        `the record ${preview(upload.key, 200)} belongs to an unfinished upload in plain text, and the bucket is encrypted now: begin that upload again. Nothing is written`,
      );
  }

  /** Encrypts each recorded body with a new key, and sends the chunks to a holder. Returns the records with chunks that are missing. */
  async send(env: Pick<ChunkerEnv, "aead" | "timers">, sendRequest: SendRequest): Promise<ObjectRecord[]> {
    const incomplete = await mapConcurrently([...this.#plain], async ([object, bodies]) => {
      const chunker = chunkerOf(env, object, sendRequest);
      const encrypted: Bodies = new Map();
      try {
        for (const [pieces, body] of bodies) {
          const key = randomBytes(KEY_BYTES).toString("base64");
          encrypted.set(pieces, await chunker.write(chunker.read(body), { key, mayInline: false }));
        }
      } catch (error) {
        if (error instanceof MissingChunk) return [object];
        throw error;
      }
      this.#encrypted.set(object, encrypted);
      return [];
    });
    return incomplete.flat();
  }

  /** Returns the body that the restored record must refer to instead of `body`. */
  encryptedBody(object: ObjectRecord, body: Body): Body {
    const encrypted = isPlainBodyOf(object, body) ? this.#encrypted.get(object)?.get(body.pieces) : body;
    if (encrypted) return encrypted;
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

/** A client's JSON can look like a manifest, so only the bodies that the record really has count. */
function isPlainBodyOf({ bodies }: ObjectRecord, body: Body): boolean {
  return body.key === undefined && bodies.some(({ pieces }) => pieces === body.pieces);
}

/** Returns a chunker that reads from the archive, and writes to the live cluster. */
function chunkerOf(
  { aead, timers }: Pick<ChunkerEnv, "aead" | "timers">,
  object: ObjectRecord,
  sendRequest: SendRequest,
): Chunker {
  const { archive } = object;
  const holder = holderOf(object, sendRequest);
  return new Chunker(
    { aead, timers, isBusy: () => false },
    {
      get: (name) =>
        archive.getChunk(archive.chunkName(name)).catch((error: unknown) => {
          throw error instanceof InputError ? new MissingChunk(error.message) : error;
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
