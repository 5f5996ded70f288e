import { utf8 } from "../../kernel/bytes.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { BufferedResponse, Env } from "../../runtime/env/env.ts";
import { PLAIN_HEADERS } from "../listener/gateway-port.ts";
import type { CatalogResult } from "./catalog-sync.ts";

/** A slice ends with the item that reaches this length. A client gets its next slice when it has read the previous one. */
export const SLICE_CHARS = 64 * 2 ** 10;
/** A slice also ends when this much input was read for it, even if that produced little output. */
const READ_CHARS = 2 ** 20;
const ITEMS_MAX = 200_000;
/** The fixed overhead of a cache entry. */
const ENTRY = { bytes: 512, items: 20 } as const;

/** A JSON array or object whose items are encoded only when a client is ready for them. */
export interface Listing {
  readonly open: string;
  readonly close: string;
  readonly length: number;
  /** An item's JSON, with the comma before it. The first call for each item comes after those for all earlier items. */
  textAt(position: number): string;
  /** How much `textAt` reads, if that can be far more than it returns. */
  readCharsAt?(position: number): number;
}

const commaBefore = (position: number): string => (position === 0 ? "" : ",");

export function arrayOf<T>(items: readonly T[], viewOf: (item: T) => unknown): Listing {
  const textAt = (position: number): string => commaBefore(position) + JSON.stringify(viewOf(items[position] as T));
  return { open: "[", close: "]", length: items.length, textAt };
}

export function objectOf<T>(items: readonly T[], entryOf: (item: T) => readonly [string, unknown]): Listing {
  const textAt = (position: number): string =>
    commaBefore(position) +
    entryOf(items[position] as T)
      .map((part) => JSON.stringify(part))
      .join(":");
  return { open: "{", close: "}", length: items.length, textAt };
}

export function listingOfValue(value: unknown): Listing {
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
  /** The position of the next slice's first item; null in the last slice. */
  readonly next: number | null;
}

/** Builds a response once for all clients with the same request, and sends it in slices that they share. So no turn of the event loop
 *  encodes a whole list, and a client that doesn't read holds only one slice. */
export class ResponseCache {
  /** A listing is kept only while both its request and its list are, so the instances of an outdated list don't stay in memory. */
  readonly #listings = new WeakMap<CatalogResult["listed"], WeakMap<object, Shared>>();
  readonly #requests = new LruMap<string, object>(ITEMS_MAX);
  readonly #slices: LruMap<string, Slice>;
  readonly #beginning: Pace;
  /** A separate queue, so that short responses don't wait behind the slices of long ones. */
  readonly #continuing: Pace;
  #count = 0;

  constructor(env: Pick<Env, "clock" | "timers" | "memory">) {
    this.#slices = new LruMap(sizesOf(env).consulCacheBytes);
    this.#beginning = new Pace(env);
    this.#continuing = new Pace(env);
  }

  /** @param request everything that the listing depends on, besides the index of `result` */
  to(request: string, result: CatalogResult, list: () => Listing): Promise<BufferedResponse | Response> {
    return this.#beginning.run((): BufferedResponse | Response => {
      const key = `${result.index} ${request}`;
      const requestHandle = this.#requests.get(key) ?? {};
      const ofList = this.#listings.get(result.listed) ?? new WeakMap<object, Shared>();
      const shared = ofList.get(requestHandle) ?? { number: ++this.#count, listing: list() };
      this.#listings.set(result.listed, ofList.set(requestHandle, shared));
      this.#requests.set(key, requestHandle, shared.listing.length + ENTRY.items + (key.length >> 4));
      const [{ bytes, next }, headers] = [this.#sliceOf(shared, 0), headersOf(result)];
      return next === null ? { status: 200, headers, body: bytes } : new Response(this.#streamOf(shared), { headers });
    });
  }

  #streamOf(shared: Shared): ReadableStream<Uint8Array> {
    let position: number | null = 0;
    const send = (stream: ReadableStreamDefaultController<Uint8Array>): void => {
      if (position === null) return;
      const { bytes, next } = this.#sliceOf(shared, position);
      position = next;
      stream.enqueue(bytes);
      if (next === null) stream.close();
    };
    const cancel = (): void => {
      position = null;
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
    let [text, position, readChars] = [first === 0 ? listing.open : "", first, 0];
    const isFull = (): boolean => position > first && (text.length >= SLICE_CHARS || readChars >= READ_CHARS);
    for (; position < listing.length && !isFull(); position++) {
      text += listing.textAt(position);
      readChars += listing.readCharsAt?.(position) ?? 0;
    }
    const isLast = position === listing.length;
    const slice = { bytes: utf8(isLast ? text + listing.close : text), next: isLast ? null : position };
    this.#slices.set(key, slice, slice.bytes.length + ENTRY.bytes);
    return slice;
  }
}
