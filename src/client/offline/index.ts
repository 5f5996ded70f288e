// `starlingdb/client/offline`: a part of a bucket on the device, which can be read and edited without a connection.

import { type DeclaredBucket, nameOf } from "../codec.ts";
import { refused } from "../json.ts";
import { checkConnectOptions, checkNoMore, checkPlainOptions, checkPrefix } from "../options.ts";
import type { Options } from "../transport.ts";
import type { Keys, NamedBucket, Register } from "../types.ts";
import { openBrowser } from "./browser.ts";
import { openOn } from "./offline.ts";
import type { OfflineStorage } from "./storage/types.ts";
import type { Offline, OfflineOptions } from "./types.ts";

export { StarlingError } from "../errors.ts";
export type { Counter, Flag, MapOf, Register, SetOf, ValueOf } from "../types.ts";
export type { Status } from "./device.ts";
export type { OfflineStorage } from "./storage/types.ts";
export type * from "./types.ts";

export interface OpenOptions extends OfflineOptions {
  /** Where the local store is kept, such as `await openSqlite(database)`. The default is the browser's IndexedDB. */
  readonly storage?: OfflineStorage | Promise<OfflineStorage> | undefined;
}

/** Opens the user's local store of a bucket. Resolves when the disk is read; it waits for no node. */
export async function openOffline<S>(bucket: NamedBucket<S>, options: OpenOptions): Promise<Offline<S>> {
  const { person, issuer = "", prefix = "", storage } = options;
  if (!person) throw refused("a copy needs a person");
  checkPlainOptions(options, "prefix issuer version upgrade storage");
  checkPrefix(prefix);
  const source = bucket.source();
  const name = JSON.stringify(["starling", issuer, person, source.bucket, prefix]);
  return openOn(await (storage ? (await storage).open(name, source.options) : openBrowser(name)), bucket, options);
}

/** The same as `connect` of `starlingdb/client`, for applications that use buckets only through `openOffline`. They need not load
 *  the rest of the client. */
export function connect(options: Pick<Options, "nodes" | "token" | "timeoutMs" | "headers" | "fetch">): {
  bucket<S>(declared: DeclaredBucket<S>): NamedBucket<S>;
  bucket<S extends Keys<S> = { readonly [key: string]: Register<unknown> }>(name: string): NamedBucket<S>;
} {
  checkConnectOptions(options);
  return {
    bucket(given: string | DeclaredBucket, ...more: unknown[]) {
      checkNoMore(more);
      const source = { ...nameOf(given), options };
      return { source: () => source };
    },
  };
}
