import llhttpWasm from "undici/lib/llhttp/llhttp-wasm.js";
import { copyBytes } from "../../../kernel/bytes.ts";
import { memoizeLast } from "../../../kernel/memoize-last.ts";
import type { BufferedRequest, HeaderView } from "../env.ts";
import { CHUNK_BYTES_MAX } from "./shared-read-buffer.ts";

// A direct binding to the llhttp parser, for the fast path (http-fast-path.ts).

/** What undici's build of llhttp exports, as far as it is used here (llhttp's README, "API"). */
interface Llhttp {
  readonly memory: { readonly buffer: ArrayBuffer };
  malloc(sizeBytes: number): number;
  llhttp_alloc(type: number): number;
  /** 0 when all bytes were understood. */
  llhttp_execute(parser: number, at: number, sizeBytes: number): number;
  llhttp_reset(parser: number): void;
}

/** TypeScript declares this only in its libraries for browsers. */
declare const WebAssembly: {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object, imports: object) => { readonly exports: unknown };
};

const TYPE_REQUEST = 1;
const CONTINUE = 0;
/** With more headers, the pairwise check for duplicates takes longer than Node's server would. */
const HEADERS_MAX = 24;

const METHODS = ["GET", "PUT", "POST", "DELETE", "PATCH"];
/** By code unit: the characters of a request target that a URL parser leaves unchanged. */
const PLAIN = Array.from({ length: 128 }, (_, unit) => /[!$%&'()*+,\-./:;=?@\w~]/.test(String.fromCharCode(unit)));
const PERCENT = 0x25;
const DOT = 0x2e;
const SLASH = 0x2f;
/** Matches dot segments in a path. A URL parser would remove them, and with `..` also the segment before. */
export const DOT_SEGMENT = /\/(?:\.|%2e){1,2}(?:[/?]|$)/i;
/** Ports above 64,999 take the slow path, because most five-digit numbers from there on are not valid ports. */
const isPlainHost = memoizeLast((host) =>
  /^(?:[\w.-]+|\[[\da-f:.]+\])(?::(?:[1-5]?\d{1,4}|6[0-4]\d{3}))?$/i.test(host),
);

/** The offsets of a request's parts in its bytes, as numbers that can be sent to another thread. First the start and end of each header's
 *  name and value; then the start and end of the target and of the body; then the method's index in METHODS. */
export type RequestLayout = readonly number[];
/** How many of these numbers follow those of the headers. */
const AFTER_HEADERS = 5;

/** The request that `FastPathParser.locate` has found in these bytes. */
export function requestAt(chunk: Buffer, layout: RequestLayout): BufferedRequest {
  const end = layout.length - AFTER_HEADERS;
  return {
    method: METHODS[layout[end + 4] as number] as string,
    target: textAt(chunk, layout[end] as number, layout[end + 1] as number),
    headers: new Headers(chunk, layout, end),
    body: bytesAt(chunk, layout[end + 2] as number, layout[end + 3] as number),
  };
}

/** Parses requests that arrive in one read, as small ones do. It uses llhttp, the parser inside Node. What Node's server adds to that
 *  parser (streams, events and timers for each request) costs more than handling a small request. */
export class FastPathParser {
  readonly #llhttp: Llhttp;
  readonly #parser: number;
  readonly #at: number;
  readonly #memory: Uint8Array;

  // The parse state and offsets of the current chunk:
  #isComplete = false;
  #keepsAlive = false;
  #targetAt = 0;
  #targetEnd = 0;
  #headers: number[] = [];
  #bodyAt = 0;
  #bodyEnd = 0;

  constructor() {
    const instance = new WebAssembly.Instance(new WebAssembly.Module(llhttpWasm), { env: this.#callbacks() });
    this.#llhttp = instance.exports as Llhttp;
    this.#parser = this.#llhttp.llhttp_alloc(TYPE_REQUEST);
    this.#at = this.#llhttp.malloc(CHUNK_BYTES_MAX);
    this.#memory = new Uint8Array(this.#llhttp.memory.buffer, this.#at, CHUNK_BYTES_MAX);
  }

  #callbacks() {
    const noteHeader = (_: number, at: number, sizeBytes: number): number => {
      this.#headers.push(at - this.#at, at - this.#at + sizeBytes);
      return CONTINUE;
    };
    return {
      wasm_on_message_begin: () => {
        this.#isComplete = false;
        this.#headers = [];
        this.#bodyAt = 0;
        this.#bodyEnd = 0;
        return CONTINUE;
      },
      wasm_on_url: (_: number, at: number, sizeBytes: number) => {
        this.#targetAt = at - this.#at;
        this.#targetEnd = this.#targetAt + sizeBytes;
        return CONTINUE;
      },
      wasm_on_status: () => CONTINUE,
      wasm_on_header_field: noteHeader,
      wasm_on_header_value: noteHeader,
      wasm_on_headers_complete: (_: number, _status: number, upgrade: number, keepsAlive: number) => {
        this.#keepsAlive = keepsAlive === 1 && upgrade === 0;
        return CONTINUE;
      },
      wasm_on_body: (_: number, at: number, sizeBytes: number) => {
        this.#bodyAt = at - this.#at;
        this.#bodyEnd = this.#bodyAt + sizeBytes;
        return CONTINUE;
      },
      wasm_on_message_complete: () => {
        this.#isComplete = true;
        return CONTINUE;
      },
    };
  }

  /** Reads the one request in these bytes, if `locate` finds one. */
  read(chunk: Buffer, headerBytesMax: number): BufferedRequest | null {
    const layout = this.locate(chunk, headerBytesMax);
    return layout && requestAt(chunk, layout);
  }

  /** Finds the one request in these bytes. Returns null for anything else, and for a request that Node's server might understand
   *  differently: if two readers differ, a request can be smuggled past one of them. */
  locate(chunk: Buffer, headerBytesMax: number): RequestLayout | null {
    if (chunk.length > CHUNK_BYTES_MAX) return null;
    this.#memory.set(chunk);
    const isUnderstood = this.#llhttp.llhttp_execute(this.#parser, this.#at, chunk.length) === 0;
    if (!isUnderstood || !this.#isComplete || !this.#keepsAlive) {
      this.#llhttp.llhttp_reset(this.#parser);
      return null;
    }
    // If the chunk has two requests, this range includes the first request, and so matches no method.
    const method = METHODS.findIndex((known) => isAt(known, chunk, 0, this.#targetAt - 1));
    const layout = this.#headers;
    const headers = new Headers(chunk, layout, layout.length);
    const isPlain =
      isPlainTarget(chunk, this.#targetAt, this.#targetEnd) &&
      headers.endsAt <= headerBytesMax &&
      headers.areFewAndDistinct &&
      isPlainHost(headers.get("host") ?? "") &&
      // Leave chunked bodies and `Expect: 100-continue` to Node's server.
      !headers.has("transfer-encoding") &&
      !headers.has("expect");
    if (!isPlain || method < 0) return null;
    layout.push(this.#targetAt, this.#targetEnd, this.#bodyAt, this.#bodyEnd, method);
    return layout;
  }
}

/** False for a target that a URL parser would change (dot segments, characters that need escaping). Those take the slow path. */
function isPlainTarget(chunk: Buffer, start: number, end: number): boolean {
  if (chunk[start] !== SLASH) return false;
  let mayHaveDots = false;
  for (let i = start + 1; i < end; i++) {
    const unit = chunk[i] as number;
    if (!PLAIN[unit]) return false;
    mayHaveDots ||= unit === PERCENT || (unit === DOT && chunk[i - 1] === SLASH);
  }
  return !mayHaveDots || !DOT_SEGMENT.test(textAt(chunk, start, end));
}

/** Returns a separate string: a slice would keep the longer string alive, and some of these strings are stored. */
function textAt(chunk: Buffer, start: number, end: number): string {
  return chunk.toString("latin1", start, end);
}

/** Compares the bytes with `text`, one byte for each code unit. Creating a string only to compare it would cost more. */
function isAt(text: string, chunk: Buffer, start: number, end: number): boolean {
  if (end - start !== text.length) return false;
  for (let i = 0; i < text.length; i++) if (chunk[start + i] !== text.charCodeAt(i)) return false;
  return true;
}

/** A body may share a buffer that has up to this many other bytes. A separate buffer has as much overhead, and is slower to allocate. */
const KEPT_AROUND_BYTES = 256;

function bytesAt({ buffer, byteOffset }: Buffer, start: number, end: number): Uint8Array {
  const bytes = new Uint8Array(buffer, byteOffset + start, end - start);
  return buffer.byteLength - bytes.length <= KEPT_AROUND_BYTES ? bytes : copyBytes(bytes);
}

function isBlank(byte: number | undefined): boolean {
  return byte === 0x20 || byte === 0x09;
}

function lowerCase(byte = 0): number {
  return byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte;
}

/** Longer header values aren't cached: they differ from request to request, or are secrets. */
const REMEMBERED_CHARS = 64;
/** The last value of each header that was looked up, by name. */
const lastValues = new Map<string, string>();

/** A lazy view of a request's headers. Only two or three are usually read, so a value becomes a string only on lookup. */
class Headers implements HeaderView {
  readonly #chunk: Buffer;
  /** Four offsets for each header: the start and end of its name, and of its value. */
  readonly #spans: readonly number[];
  /** How many of `spans` are about headers. */
  readonly #end: number;

  constructor(chunk: Buffer, spans: readonly number[], end: number) {
    this.#end = end;
    this.#chunk = chunk;
    this.#spans = spans;
  }

  get(name: string): string | null {
    const i = this.#find(name);
    if (i < 0) return null;
    // Not trimEnd, which would treat the last byte of "à" in UTF-8 as a space.
    let end = this.#at(i + 3);
    while (end > this.#at(i + 2) && isBlank(this.#chunk[end - 1])) end -= 1;
    return this.#valueAt(name, this.#at(i + 2), end);
  }

  /** Reuses the previous request's string if the value is the same, as it usually is. */
  #valueAt(name: string, start: number, end: number): string {
    const last = lastValues.get(name);
    if (last !== undefined && isAt(last, this.#chunk, start, end)) return last;
    const value = textAt(this.#chunk, start, end);
    if (value.length <= REMEMBERED_CHARS) lastValues.set(name, value);
    return value;
  }

  has(name: string): boolean {
    return this.#find(name) >= 0;
  }

  get endsAt(): number {
    return this.#spans[this.#end - 1] ?? 0;
  }

  /** The meaning of a repeated header depends on its name, so such requests take the slow path. */
  get areFewAndDistinct(): boolean {
    if (this.#end > 4 * HEADERS_MAX) return false;
    for (let i = 0; i < this.#end; i += 4)
      for (let k = i + 4; k < this.#end; k += 4)
        if (this.#nameLength(k) === this.#nameLength(i) && this.#areNamedAlike(k, i)) return false;
    return true;
  }

  #find(name: string): number {
    for (let i = 0; i < this.#end; i += 4) if (this.#nameLength(i) === name.length && this.#isNamed(i, name)) return i;
    return -1;
  }

  #isNamed(i: number, name: string): boolean {
    const start = this.#at(i);
    for (let k = 0; k < name.length; k++) if (lowerCase(this.#chunk[start + k]) !== name.charCodeAt(k)) return false;
    return true;
  }

  #areNamedAlike(i: number, other: number): boolean {
    for (let k = 0; k < this.#nameLength(i); k++)
      if (lowerCase(this.#chunk[this.#at(i) + k]) !== lowerCase(this.#chunk[this.#at(other) + k])) return false;
    return true;
  }

  #at(i: number): number {
    return this.#spans[i] as number;
  }

  #nameLength(i: number): number {
    return this.#at(i + 1) - this.#at(i);
  }
}
