import { utf8 } from "../../core/kernel/bytes.ts";
import { LruMap } from "../../core/kernel/lru-map.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { BufferedResponse, Env } from "../../runtime/env/env.ts";
import { PLAIN_HEADERS } from "../listener/gateway-port.ts";
import type { CatalogResult } from "./catalog-sync.ts";

/** A slice ends with the item that reaches this length. A client gets its next slice when it has taken the one before. */
export const SLICE_CHARS = 64 * 2 ** 10;
/** A slice also ends when so much was read for it, of which little may show. */
const READ_CHARS = 2 ** 20;
const SLICES_BYTES_MAX = 32 * 2 ** 20;
const ITEMS_MAX = 200_000;
/** What an entry of a cache weighs by itself. */
const ENTRY = { bytes: 512, items: 20 } as const;

/** A JSON array or object whose items are encoded only when a client is ready for them. */
export interface Listing {
  readonly open: string;
  readonly close: string;
  readonly length: number;
  /** With the comma before it. An item is first asked for after all before it. */
  textAt(place: number): string;
  /** How much `textAt` reads, if that can be far more than it returns. */
  readCharsAt?(place: number): number;
}

const commaBefore = (place: number): string => (place === 0 ? "" : ",");

export function arrayOf<T>(items: readonly T[], viewOf: (item: T) => unknown): Listing {
  const textAt = (place: number): string => commaBefore(place) + JSON.stringify(viewOf(items[place] as T));
  return { open: "[", close: "]", length: items.length, textAt };
}

export function objectOf<T>(items: readonly T[], entryOf: (item: T) => readonly [string, unknown]): Listing {
  const textAt = (place: number): string =>
    commaBefore(place) +
    entryOf(items[place] as T)
      .map((part) => JSON.stringify(part))
      .join(":");
  return { open: "{", close: "}", length: items.length, textAt };
}

export function wholeOf(value: unknown): Listing {
  return { open: JSON.stringify(value), close: "", length: 0, textAt: () => "" };
}

export function headersOf({ index = 1, silenceMs = null }: Partial<CatalogResult> = {}): Record<string, string> {
  return {
    ...PLAIN_HEADERS,
    "content-type": "application/json",
    "x-consul-index": String(index),
    "x-consul-knownleader": String(silenceMs === null),
    "x-consul-lastcontact": String(Math.round(silenceMs ?? 0)),
  };
}

interface Shared {
  readonly number: number;
  readonly listing: Listing;
}

interface Slice {
  readonly bytes: Uint8Array;
  /** The place of the next slice's first item; null in the last slice. */
  readonly next: number | null;
}

/** Makes an answer once for all clients that ask the same, and sends it in slices that they share. So no turn of the event loop encodes a
 *  whole list, and a client that doesn't read holds one slice. */
export class ResponseCache {
  /** A listing is kept while both its question and its list are. So the instances of an outdated list don't stay in memory. */
  readonly #listings = new WeakMap<CatalogResult["listed"], WeakMap<object, Shared>>();
  readonly #questions = new LruMap<string, object>(ITEMS_MAX);
  readonly #slices = new LruMap<string, Slice>(SLICES_BYTES_MAX);
  readonly #beginning: Pace;
  /** Short answers don't wait behind the slices of long ones. */
  readonly #continuing: Pace;
  #count = 0;

  constructor(env: Pick<Env, "clock" | "timers">) {
    this.#beginning = new Pace(env);
    this.#continuing = new Pace(env);
  }

  /** @param question all that the listing depends on, besides the index of what was found */
  to(question: string, found: CatalogResult, list: () => Listing): Promise<BufferedResponse | Response> {
    return this.#beginning.run((): BufferedResponse | Response => {
      const key = `${found.index} ${question}`;
      const asked = this.#questions.get(key) ?? {};
      const ofList = this.#listings.get(found.listed) ?? new WeakMap<object, Shared>();
      const shared = ofList.get(asked) ?? { number: ++this.#count, listing: list() };
      this.#listings.set(found.listed, ofList.set(asked, shared));
      this.#questions.set(key, asked, shared.listing.length + ENTRY.items + (key.length >> 4));
      const [{ bytes, next }, headers] = [this.#sliceOf(shared, 0), headersOf(found)];
      return next === null ? { status: 200, headers, body: bytes } : new Response(this.#streamOf(shared), { headers });
    });
  }

  #streamOf(shared: Shared): ReadableStream<Uint8Array> {
    let place: number | null = 0;
    const send = (stream: ReadableStreamDefaultController<Uint8Array>): void => {
      if (place === null) return;
      const { bytes, next } = this.#sliceOf(shared, place);
      place = next;
      stream.enqueue(bytes);
      if (next === null) stream.close();
    };
    const cancel = (): void => {
      place = null;
    };
    return new ReadableStream(
      { pull: (stream) => this.#continuing.run(() => send(stream)), cancel },
      { highWaterMark: 0 },
    );
  }

  #sliceOf({ number, listing }: Shared, first: number): Slice {
    const key = `${number} ${first}`;
    const known = this.#slices.get(key);
    if (known) return known;
    let [text, place, readChars] = [first === 0 ? listing.open : "", first, 0];
    const isFull = (): boolean => place > first && (text.length >= SLICE_CHARS || readChars >= READ_CHARS);
    for (; place < listing.length && !isFull(); place++) {
      text += listing.textAt(place);
      readChars += listing.readCharsAt?.(place) ?? 0;
    }
    const isLast = place === listing.length;
    const slice = { bytes: utf8(isLast ? text + listing.close : text), next: isLast ? null : place };
    this.#slices.set(key, slice, slice.bytes.length + ENTRY.bytes);
    return slice;
  }
}
