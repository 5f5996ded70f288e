import { evictOldest } from "./eviction.ts";
import type { Place } from "./routes.ts";

// A stream is no part of its client's session, or each read would wait for all that it has told. But a removal is meant for the values on
// the screen, so it carries the session token with which a stream has told its record.

// A stream keeps the tokens of so many records. Those that changed earlier have most likely reached all nodes.
const RECORDS_MAX = 10_000;

/** The tokens of one open stream. */
export class StreamedSessions {
  readonly #bucket: string;
  readonly #byKey = new Map<string, readonly [token: string, serial: number]>();
  #serial = 0;

  constructor(bucket: string) {
    this.#bucket = bucket;
  }

  /** @param key undefined when a snapshot begins
   *  @param token undefined if the record is gone, or if all nodes have it */
  note(key: string | undefined, token: string | undefined): void {
    const byKey = this.#byKey;
    if (key === undefined) byKey.clear();
    else byKey.delete(key);
    if (key && token) byKey.set(key, [token, this.#serial++]);
    evictOldest(byKey, RECORDS_MAX);
  }

  /** The newest come first, since a request has room for a few. */
  of(places: readonly Place[]): string[] {
    return places
      .map(({ bucket, key }) => (bucket === this.#bucket ? this.#byKey.get(key) : undefined))
      .filter((one) => one !== undefined)
      .sort((a, b) => b[1] - a[1])
      .map(([token]) => token);
  }
}
