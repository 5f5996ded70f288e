import { evictOldest } from "./eviction.ts";
import type { Place } from "./routes.ts";

// A stream is no part of its client's session, or each read would wait for all that it has told. But a removal is meant for the values that
// were on the screen, so it carries the session tokens with which streams have told its record.

// A client keeps the tokens of so many records. Those that changed earlier have most likely reached all nodes.
const RECORDS_MAX = 10_000;

/** One connection of a stream. */
export interface Source {
  readonly node: string | null;
  isOpen: boolean;
  hasTold?: true;
}

export class StreamedSessions {
  readonly #byRecord = new Map<string, (readonly [token: string, serial: number, source: Source])[]>();
  #serial = 0;

  /** A token replaces only those of its own node: another one may have told values that this one lacks.
   *  @param token undefined if the record is gone, or if all nodes have it */
  note(place: Place, token: string | undefined, source: Source): void {
    const [id, byRecord] = [idOf(place), this.#byRecord];
    // Another open stream may be ahead of this one.
    const isKept = (other: Source): boolean => other !== source && (other.isOpen || other.node !== source.node);
    const tokens = byRecord.get(id)?.filter(([, , other]) => isKept(other)) ?? [];
    if (token) tokens.push([token, this.#serial++, source]);
    byRecord.delete(id);
    if (tokens.length > 0) evictOldest(byRecord.set(id, tokens), RECORDS_MAX);
  }

  /** Forgets the records whose keys begin like this one, or else all. */
  forget(start?: Place): void {
    for (const id of this.#byRecord.keys()) if (!start || id.startsWith(idOf(start))) this.#byRecord.delete(id);
  }

  /** The newest come first, since a request has room for a few. */
  of(places: readonly Place[]): string[] {
    return places
      .flatMap((place) => this.#byRecord.get(idOf(place)) ?? [])
      .sort((a, b) => b[1] - a[1])
      .map(([token]) => token);
  }
}

function idOf({ bucket, key }: Place): string {
  return `${bucket}/${key}`;
}
