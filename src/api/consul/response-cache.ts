import { NoMemory } from "../../db/api.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { BufferedResponse, Env } from "../../runtime/env/env.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import { PLAIN_HEADERS } from "../listener/gateway-port.ts";
import { heldBody, type Sink } from "../listener/stalled-clients.ts";
import type { CatalogResult } from "./catalog-sync.ts";

/** A slice ends with the item that reaches this length. A client gets its next slice when it has read the previous one. */
export const SLICE_CHARS = 64 * 2 ** 10;
/** A slice also ends when this much input was read for it, even if that produced little output. */
const READ_CHARS = 2 ** 20;
const ITEMS_MAX = 200_000;
/** The fixed overhead of a cache entry. */
const ENTRY = { bytes: 512, items: 20 } as const;
/** What a listing takes for each item. The instances themselves belong to the catalog. */
const ITEM_BYTES = 128;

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
  /** The slices that clients are reading, by the position of their first item. */
  readonly sending: Map<number, { readonly slice: Slice; readers: number }>;
  /** Counts the listing and those slices once for all clients, while there are any. */
  readonly claim: MemoryClaim;
}

type CacheEnv = Pick<Env, "clock" | "timers" | "memory" | "account">;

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
  readonly #env: CacheEnv;
  #count = 0;

  constructor(env: CacheEnv) {
    this.#env = env;
    this.#slices = new LruMap(sizesOf(env).consulCacheBytes);
    this.#beginning = new Pace(env);
    this.#continuing = new Pace(env);
  }

  /** Rejects with NoMemory if a response of several slices doesn't fit.
   *  @param request everything that the listing depends on, besides the index of `result` */
  to(request: string, result: CatalogResult, list: () => Listing): Promise<BufferedResponse | Response> {
    return this.#beginning.run((): BufferedResponse | Response => {
      const key = `${result.index} ${request}`;
      const requestHandle = this.#requests.get(key) ?? {};
      const ofList = this.#listings.get(result.listed) ?? new WeakMap<object, Shared>();
      const shared: Shared = ofList.get(requestHandle) ?? {
        number: ++this.#count,
        listing: list(),
        sending: new Map(),
        claim: this.#env.account.claim("requests"),
      };
      this.#listings.set(result.listed, ofList.set(requestHandle, shared));
      this.#requests.set(key, requestHandle, shared.listing.length + ENTRY.items + (key.length >> 4));
      const [slice, headers] = [this.#sliceOf(shared, 0), headersOf(result)];
      if (slice.next === null) return { status: 200, headers, body: slice.bytes };
      if (shared.sending.size === 0) {
        const listingBytes = ITEM_BYTES * shared.listing.length;
        if (!shared.claim.tryResize(listingBytes + slice.bytes.length)) throw new NoMemory();
        shared.claim.resize(listingBytes);
      }
      return new Response(this.#streamOf(shared), { headers });
    });
  }

  #streamOf(shared: Shared): ReadableStream<Uint8Array> {
    let leave = this.#hold(shared, 0).leave;
    let position: number | null = 0;
    const sendNext = ({ send, close }: Sink): void => {
      if (position === null) return;
      const held = this.#hold(shared, position);
      leave();
      [leave, position] = [held.leave, held.slice.next];
      send(held.slice.bytes);
      if (position === null) close();
    };
    const release = (): void => {
      position = null;
      leave();
    };
    return heldBody(this.#env, { pull: (sink) => this.#continuing.run(() => sendNext(sink)), release });
  }

  /** Counts a slice until its last reader leaves it. */
  #hold(shared: Shared, first: number): { readonly slice: Slice; readonly leave: () => void } {
    const { sending, claim } = shared;
    const entry = sending.get(first) ?? { slice: this.#sliceOf(shared, first), readers: 0 };
    const { slice } = entry;
    sending.set(first, entry);
    if (++entry.readers === 1) claim.resize(claim.bytes + slice.bytes.length);
    const leave = (): void => {
      if (--entry.readers > 0) return;
      sending.delete(first);
      claim.resize(sending.size === 0 ? 0 : claim.bytes - slice.bytes.length);
    };
    return { slice, leave };
  }

  #sliceOf({ number, listing, sending }: Shared, first: number): Slice {
    const key = `${number} ${first}`;
    const known = sending.get(first)?.slice ?? this.#slices.get(key);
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
