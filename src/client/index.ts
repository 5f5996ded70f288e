// `starlingdb/client`: the client library for Node.js, browsers and workers. It needs only `fetch`.

import { bucketOf } from "./bucket.ts";
import { type DeclaredBucket, nameOf } from "./codec.ts";
import { type Imported, type ImportOptions, type ImportRow, importRows } from "./import.ts";
import { checkBody, checkConnectOptions, checkNoMore } from "./options.ts";
import type { Ask, Options } from "./transport.ts";
import { Transport } from "./transport.ts";
import type { Bucket, Keys, Register } from "./types.ts";

export { NotYetDurableError, OutcomeUnknownError, StarlingError } from "./errors.ts";
export type { Imported, ImportOptions, ImportRow } from "./import.ts";
export { keySegment } from "./segment.ts";
export type { Ask, Options, ReadLevel, ReadOptions } from "./transport.ts";
export type * from "./types.ts";

/** A client of a cluster. Its reads include everything that it wrote before, at any node. To continue this session in another process,
 *  pass on `session`. */
export class Starling {
  readonly #transport: Transport;
  readonly #buckets = new Map<string | DeclaredBucket, unknown>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  get session(): string | undefined {
    return this.#transport.session;
  }

  /** The option of `connect`, which queries follow, too. */
  get evenIfOlder(): boolean | undefined {
    return this.#transport.options.evenIfOlder;
  }

  /** Returns a client with a separate session, for example for each user of a server. */
  withSession(token?: string): Starling {
    return new Starling(this.#transport.fork(token));
  }

  /** Sends any request to a reachable node, for calls that have no method here. A write is applied at most once: if its route accepts an
   *  `Idempotency-Key`, the client retries it with the same key. Otherwise the client doesn't retry a write that may have arrived,
   *  and rejects with OutcomeUnknownError. */
  async send(request: Ask): Promise<Response> {
    checkBody(request);
    return this.#transport.send(request);
  }

  /** Writes many records, each of which replaces the existing record. If several imports have the same `name`, each row is applied once,
   *  however often they run, and at whichever node. */
  import(
    rows: Iterable<ImportRow | string> | AsyncIterable<ImportRow | string>,
    options?: ImportOptions,
  ): Promise<Imported> {
    return importRows(this.#transport, rows, options);
  }

  /** Returns a bucket of the application's declaration, which gives it its types, defaults and checks. */
  bucket<S>(declared: DeclaredBucket<S>): Bucket<S>;
  /** Returns a bucket. The type `S` says what its keys hold; a key can be a pattern: [cart: `cart/${string}`] */
  bucket<S extends Keys<S> = { readonly [key: string]: Register<unknown> }>(name: string): Bucket<S>;
  bucket(name: string | DeclaredBucket, ...more: unknown[]): unknown {
    checkNoMore(more);
    // The same name always gives the same object, because React would take a new object for another bucket.
    const bucket = this.#buckets.get(name) ?? bucketOf(this.#transport, nameOf(name));
    this.#buckets.set(name, bucket);
    return bucket;
  }
}

export function connect(options: Options): Starling {
  checkConnectOptions(options);
  return new Starling(new Transport(options));
}
