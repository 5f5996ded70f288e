import type { IdempotencyKey } from "../../../crdt/index.ts";
import { REQUEST_BODY_BYTES, REQUEST_ID_BYTES } from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { toHex, Writer } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { type MemorySizes, sizesOf } from "../../kernel/memory-sizes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite } from "../../replica/api.ts";
import { otherBody } from "../../replica/idempotency/deduplication.ts";
import type { Context } from "../context.ts";
import { fingerprintOf } from "./fingerprint.ts";
import type { WritePosition } from "./write-position.ts";

const NAME_CHARS_MAX = 128;

/** The parts of a write that must be equal when a request is repeated. */
interface Write extends Pick<ClientWrite, "bucket" | "key" | "life"> {
  readonly ops: unknown;
}

/** The response to a request, and what the request wrote. */
export interface Outcome<A> {
  readonly answer: A;
  readonly wrote: WritePosition;
  /** True if the request had already been applied. */
  readonly isRepeated: boolean;
}

/** One kind of response that is cached for retries. */
export interface ResultKind<A> {
  /** The memory that a response takes besides its fixed part. */
  bytesOf(answer: A): number;
}

interface CachedResponse {
  readonly body: string;
  readonly kind: ResultKind<unknown>;
  readonly outcome: Outcome<unknown>;
}

/** Makes sure that a request with an `Idempotency-Key` is applied once, at this node and at all others
 *  (replica/idempotency/deduplication.ts). */
export class Idempotency {
  readonly #sha256: Sha256;
  readonly #running = new Set<string>();
  /** Replayed verbatim. If a response was evicted, or another node gave it, a retry gets the record's current state. */
  #responses: LruMap<string, CachedResponse>;
  #shard = 0;

  constructor(sha256: Sha256, sizes: MemorySizes = sizesOf()) {
    this.#responses = new LruMap(sizes.responseCacheBytes);
    this.#sha256 = sha256;
  }

  /** An instance for a shard, sharing the cache. Only the replica that gave a response replays it, because it names that replica's dots. */
  of(shard: number): Idempotency {
    const ofShard = new Idempotency(this.#sha256);
    ofShard.#responses = this.#responses;
    ofShard.#shard = shard;
    return ofShard;
  }

  /** The idempotency key of one write of a request; undefined if the request has no `Idempotency-Key`. `part` is the
   *  write's number in the request. Throws `bad-idempotency-key`. */
  keyOf(context: Context, author: string, write: Write, part = 0): IdempotencyKey | undefined {
    const name = this.#nameOf(context);
    return name === null ? undefined : this.#keyFor(author, name, part, this.#bodyOf(asked(write)));
  }

  /** The idempotency keys of writes that are applied atomically. Each write has its own id, but all share one hash,
   *  which covers all the writes. */
  keysOf(context: Context, author: string, writes: readonly Write[]): readonly IdempotencyKey[] | null {
    const name = this.#nameOf(context);
    if (name === null) return null;
    const body = this.#bodyOf([author, name, writes.map(asked)]);
    return writes.map((_, part) => this.#keyFor(author, name, part, body));
  }

  /** The idempotency key of one record's part of a device's edit. The edit's id alone identifies it, because an upgrade
   *  of the application may rewrite its operations. */
  keyOfEdit(author: string, id: number, { bucket, key }: Pick<Write, "bucket" | "key">): IdempotencyKey {
    // No Idempotency-Key can have a line break.
    return this.#keyFor(author, `edit\n${bucket}/${key}`, id, new Uint8Array(REQUEST_BODY_BYTES));
  }

  #nameOf({ idempotencyKey: name }: Context): string | null {
    if (name === undefined) return null;
    if (name === "" || name.length > NAME_CHARS_MAX)
      throw new InputError("bad-idempotency-key", `an Idempotency-Key has 1 to ${NAME_CHARS_MAX} characters`);
    return name;
  }

  #keyFor(author: string, name: string, part: number, body: Uint8Array): IdempotencyKey {
    const hash = new Writer().text(author).text(name).uint(part).finishInto(this.#sha256);
    return { id: hash.slice(0, REQUEST_ID_BYTES), body };
  }

  #bodyOf(request: readonly unknown[]): Uint8Array {
    return fingerprintOf(this.#sha256, request).slice(0, REQUEST_BODY_BYTES);
  }

  /** Runs a request that has an idempotency key. A retry gets the first response again, or 409 while the first request
   *  is still running. */
  async once<A>(
    idempotencyKey: IdempotencyKey | undefined,
    kind: ResultKind<A>,
    run: () => Promise<Outcome<A>>,
  ): Promise<Outcome<A>> {
    if (!idempotencyKey) return run();
    const id = `${this.#shard} ${toHex(idempotencyKey.id)}`;
    const cached = this.#responses.get(id);
    if (cached && (cached.body !== toHex(idempotencyKey.body) || cached.kind !== kind)) throw otherBody();
    if (cached) return repeated(cached.outcome as Outcome<A>);
    if (this.#running.has(id))
      throw new ProblemError(
        "in-progress",
        "the first request with this Idempotency-Key is still in progress: retry shortly",
        {
          headers: { "retry-after": "1" },
        },
      );
    this.#running.add(id);
    try {
      const outcome = await run();
      if (outcome.isRepeated) return repeated(outcome);
      this.#responses.set(id, { body: toHex(idempotencyKey.body), kind, outcome }, 512 + kind.bytesOf(outcome.answer));
      return outcome;
    } finally {
      this.#running.delete(id);
    }
  }
}

/** Gives the writes of an atomic batch their idempotency keys. A key's id includes the write's position, so a batch
 *  with the same `Idempotency-Key` in another order would be applied again. Each record therefore also checks whether
 *  it was the first record of such a batch. */
export function withIdempotencyKeys(
  requests: readonly ClientWrite[],
  idempotencyKeys: readonly IdempotencyKey[] | null,
): readonly ClientWrite[] {
  const [first] = requests;
  if (!idempotencyKeys || !first) return requests;
  const firstKeyId = present(idempotencyKeys[0], "each write has an idempotency key").id;
  return requests.map((request, at) => ({
    ...request,
    idempotencyKey: present(idempotencyKeys[at], "each write has an idempotency key"),
    ...((request.key !== first.key || request.bucket !== first.bucket) && { firstKeyId }),
  }));
}

function repeated<A>({ answer, wrote }: Outcome<A>): Outcome<A> {
  return { answer, wrote: { ...wrote, isNew: false }, isRepeated: true };
}

function asked({ bucket, key, ops, life }: Write): readonly unknown[] {
  const plain = Array.isArray(ops) && ops.some((op) => op?.needsMap) ? ops.map(withoutNeedsMap) : ops;
  return life === undefined ? [bucket, key, plain] : [bucket, key, plain, life];
}

/** 0.2.0 hashes a removal without this member, and a request that such a node took may be repeated here. */
function withoutNeedsMap({ needsMap: _, ...op }: { readonly needsMap?: true }): object {
  return op;
}
