import { assert, InputError } from "../../src/kernel/assert.ts";
import { fromUtf8, utf8, Writer } from "../../src/kernel/bytes.ts";

// A MessagePack codec for memberlist's old dialect.

/** Deepest nesting that the value of an unknown key may have. Messages with more are refused. */
const MAX_SKIP_DEPTH = 8;
/** The maximum number of keys in a message. Memberlist's largest message has 8. */
const MAX_FIELDS = 32;
const MAX_KEY_BYTES = 64;
/** The maximum number of list and map items to skip. It is limited because a stream is parsed again for each new chunk. */
const MAX_SKIPPED_ITEMS = 1024;
/** A reusable buffer for an encoded float and its tag. Every ack carries eleven floats, and a new DataView for each would cost more
 *  than the rest of the encoding. */
const FLOAT: Uint8Array<ArrayBuffer> = Uint8Array.of(0xcb, 0, 0, 0, 0, 0, 0, 0, 0);
const FLOAT_VIEW = new DataView(FLOAT.buffer);

/** Reasons to reject a message. They are also the names of the counters that operators see. */
export const REJECT_KINDS = [
  "foreign-label",
  "undecipherable",
  "unencrypted",
  "bad-crc",
  "bad-compression",
  "truncated",
  "malformed",
  "nested",
  "unknown-type",
  "unsupported",
  "too-large",
] as const;
export type RejectKind = (typeof REJECT_KINDS)[number];

/** Makes an error without a stack trace: the trace costs several times as much as reading the packet, and in a flood the attacker
 *  decides how often that happens. */
export function reject(kind: RejectKind, message: string): InputError {
  const { stackTraceLimit } = V8;
  V8.stackTraceLimit = 0;
  const error = new InputError(kind, message);
  V8.stackTraceLimit = stackTraceLimit;
  return error;
}

const V8 = Error as ErrorConstructor & { stackTraceLimit: number | undefined };

/** Writes MessagePack as it was before 2013, which memberlist uses: text and byte strings are both "raw" (a0–bf, da, db), and
 *  str8 and bin don't exist. Integers take their shortest unsigned form. */
export class MsgpackWriter {
  readonly #out = new Writer();

  map(count: number): this {
    if (count < 16) this.#out.u8(0x80 | count);
    else
      this.#out
        .u8(0xde)
        .u8(count >> 8)
        .u8(count & 255);
    return this;
  }

  list(count: number): this {
    if (count < 16) this.#out.u8(0x90 | count);
    else
      this.#out
        .u8(0xdc)
        .u8(count >> 8)
        .u8(count & 255);
    return this;
  }

  raw(bytes: Uint8Array): this {
    const { length } = bytes;
    if (length < 32) this.#out.u8(0xa0 | length);
    else if (length < 0x10000)
      this.#out
        .u8(0xda)
        .u8(length >> 8)
        .u8(length & 255);
    else this.#u32(0xdb, length);
    this.#out.raw(bytes);
    return this;
  }

  text(text: string): this {
    return this.raw(utf8(text));
  }

  uint(value: number): this {
    assert(Number.isSafeInteger(value) && value >= 0, "MsgpackWriter.uint takes a non-negative safe integer");
    if (value < 0x80) this.#out.u8(value);
    else if (value < 0x100) this.#out.u8(0xcc).u8(value);
    else if (value < 0x10000)
      this.#out
        .u8(0xcd)
        .u8(value >> 8)
        .u8(value & 255);
    else if (value < 0x1_0000_0000) this.#u32(0xce, value);
    else this.#u32(0xcf, Math.floor(value / 0x1_0000_0000)).#tail32(value % 0x1_0000_0000);
    return this;
  }

  float(value: number): this {
    FLOAT_VIEW.setFloat64(1, value);
    this.#out.raw(FLOAT);
    return this;
  }

  bool(value: boolean): this {
    this.#out.u8(value ? 0xc3 : 0xc2);
    return this;
  }

  nil(): this {
    this.#out.u8(0xc0);
    return this;
  }

  /** Writes bytes that aren't MessagePack: a message's type before its map, or user state after it. */
  plain(bytes: Uint8Array): this {
    this.#out.raw(bytes);
    return this;
  }

  plainByte(byte: number): this {
    this.#out.u8(byte);
    return this;
  }

  finish(): Uint8Array {
    return this.#out.finish();
  }

  #u32(tag: number, value: number): this {
    this.#out.u8(tag);
    return this.#tail32(value);
  }

  #tail32(value: number): this {
    this.#out
      .u8(value >>> 24)
      .u8((value >>> 16) & 255)
      .u8((value >>> 8) & 255)
      .u8(value & 255);
    return this;
  }
}

/** A scalar in a message's map. Nested values of unknown keys are skipped and count as absent. */
type Scalar = number | boolean | Uint8Array | null;

/** Reads what MsgpackWriter writes, and also the newer str8 and bin forms, which later versions of memberlist may send. Throws
 *  InputError "truncated" if the bytes end too early (more may come), and "malformed" if more bytes can't help. */
export class MsgpackReader {
  readonly #bytes: Uint8Array;
  #at: number;
  #neededBytes = 0;
  #view: DataView | undefined;
  #skipped = 0;

  constructor(bytes: Uint8Array, at = 0) {
    this.#bytes = bytes;
    this.#at = at;
  }

  /** After "truncated": the minimum number of bytes, counted from the beginning, that a retry needs. */
  get neededBytes(): number {
    return this.#neededBytes;
  }

  get at(): number {
    return this.#at;
  }

  get left(): number {
    return this.#bytes.length - this.#at;
  }

  u8(): number {
    this.#need(1);
    return this.#bytes[this.#at++] as number;
  }

  /** Returns a copy, so that a stored value doesn't keep its whole packet in memory. */
  take(length: number): Uint8Array {
    this.#need(length);
    const out = this.#bytes.slice(this.#at, this.#at + length);
    this.#at += length;
    return out;
  }

  map(maxCount: number): number {
    const tag = this.u8();
    const count = tag >= 0x80 && tag <= 0x8f ? tag & 15 : tag === 0xde ? this.#readUint(2) : undefined;
    if (count === undefined) throw reject("malformed", "expected a map");
    if (count > maxCount) throw reject("malformed", `map of ${count} keys; at most ${maxCount} here`);
    return count;
  }

  /** Reads the length of a list. Nil counts as an empty list, because Go may write one that way. */
  list(maxCount: number): number {
    const tag = this.u8();
    const count =
      tag === 0xc0 ? 0 : tag >= 0x90 && tag <= 0x9f ? tag & 15 : tag === 0xdc ? this.#readUint(2) : undefined;
    if (count === undefined) throw reject("malformed", "expected a list");
    if (count > maxCount) throw reject("malformed", `list of ${count} items; at most ${maxCount} here`);
    return count;
  }

  bytes(maxBytes: number): Uint8Array {
    const value = this.scalar();
    if (!(value instanceof Uint8Array) || value.length > maxBytes)
      throw reject("malformed", `expected at most ${maxBytes} bytes`);
    return value;
  }

  float(): number {
    const tag = this.u8();
    if (tag !== 0xcb) throw reject("malformed", "expected a 64-bit float");
    this.#need(8);
    this.#view ??= new DataView(this.#bytes.buffer, this.#bytes.byteOffset);
    const value = this.#view.getFloat64(this.#at);
    this.#at += 8;
    return value;
  }

  uint(max: number): number {
    const value = this.scalar();
    if (typeof value !== "number" || value < 0 || value > max)
      throw reject("malformed", `expected an integer from 0 to ${max}`);
    return value;
  }

  text(maxBytes: number): string {
    return textOf(this.bytes(maxBytes));
  }

  /** Returns the next value if it is a scalar. Otherwise skips it and returns undefined. */
  scalar(): Scalar | undefined {
    const tag = this.u8();
    if (tag < 0x80) return tag;
    if (tag >= 0xa0 && tag < 0xc0) return this.take(tag & 31);
    if (tag >= 0xe0) return tag - 0x100;
    switch (tag) {
      case 0xc0:
        return null;
      case 0xc2:
      case 0xc3:
        return tag === 0xc3;
      case 0xc4:
      case 0xd9:
        return this.take(this.#readUint(1));
      case 0xc5:
      case 0xda:
        return this.take(this.#readUint(2));
      case 0xc6:
      case 0xdb:
        return this.take(this.#readUint(4));
      case 0xcc:
      case 0xcd:
      case 0xce:
      case 0xcf:
        return this.#readUint(1 << (tag - 0xcc));
      case 0xd0:
      case 0xd1:
      case 0xd2:
      case 0xd3:
        return this.#readInt(1 << (tag - 0xd0));
      default:
        this.#skipNested(tag, 0);
        return undefined;
    }
  }

  #skipNested(tag: number, depth: number): void {
    if (depth > MAX_SKIP_DEPTH) throw reject("malformed", `values nest deeper than ${MAX_SKIP_DEPTH}`);
    const fixedBytes = FIXED_BYTES.get(tag);
    if (fixedBytes !== undefined) {
      this.#need(fixedBytes);
      this.#at += fixedBytes;
      return;
    }
    const items = this.#readItemCount(tag);
    this.#skipped += items;
    if (this.#skipped > MAX_SKIPPED_ITEMS) throw reject("malformed", "the message has too many unexpected items");
    // Each item takes at least one byte, so a forged count is rejected before the loop.
    this.#need(items);
    for (let i = 0; i < items; i++) {
      const next = this.#bytes[this.#at];
      if (next !== undefined && isNested(next)) {
        this.#at += 1;
        this.#skipNested(next, depth + 1);
      } else this.scalar();
    }
  }

  #readItemCount(tag: number): number {
    if (tag >= 0x80 && tag <= 0x8f) return 2 * (tag & 15);
    if (tag >= 0x90 && tag <= 0x9f) return tag & 15;
    switch (tag) {
      case 0xdc:
        return this.#readUint(2);
      case 0xdd:
        return this.#readUint(4);
      case 0xde:
        return 2 * this.#readUint(2);
      case 0xdf:
        return 2 * this.#readUint(4);
      default:
        throw reject("malformed", `unknown MessagePack tag 0x${tag.toString(16)}`);
    }
  }

  #readUint(bytes: number): number {
    this.#need(bytes);
    let value = 0;
    for (let i = 0; i < bytes; i++) value = value * 256 + this.u8();
    if (!Number.isSafeInteger(value)) throw reject("malformed", "integer above 2^53");
    return value;
  }

  /** Newer versions of go-msgpack write Go's signed integers in this form, positive ones too. */
  #readInt(bytes: number): number {
    this.#need(bytes);
    let value = 0n;
    for (let i = 0; i < bytes; i++) value = (value << 8n) | BigInt(this.u8());
    return Number(BigInt.asIntN(8 * bytes, value));
  }

  #need(bytes: number): void {
    if (bytes <= this.left) return;
    this.#neededBytes = this.#at + bytes;
    throw reject("truncated", `${bytes} bytes announced, ${this.left} left`);
  }
}

/** Sizes of floats. Most messages have no use for them, so they are skipped. */
const FIXED_BYTES: ReadonlyMap<number, number> = new Map([
  [0xca, 4],
  [0xcb, 8],
]);

function isNested(tag: number): boolean {
  return (tag >= 0x80 && tag <= 0x9f) || (tag >= 0xdc && tag <= 0xdf);
}

function textOf(bytes: Uint8Array): string {
  try {
    return fromUtf8(bytes);
  } catch (error) {
    if (error instanceof InputError) throw reject("malformed", error.message);
    throw error;
  }
}

/** The map of one message. As in Go, a missing key reads as zero. A value of the wrong type makes the message invalid. */
export class Fields {
  readonly #values = new Map<string, Scalar>();

  /** @param nested functions that read lists and maps among the values; other lists and maps are skipped */
  constructor(reader: MsgpackReader, nested: Readonly<Record<string, () => void>> = {}) {
    const count = reader.map(MAX_FIELDS);
    for (let i = 0; i < count; i++) {
      const key = reader.text(MAX_KEY_BYTES);
      if (Object.hasOwn(nested, key)) {
        nested[key]?.();
        continue;
      }
      const value = reader.scalar();
      if (value !== undefined) this.#values.set(key, value);
    }
  }

  uint(key: string, max: number): number {
    const value = this.#values.get(key) ?? 0;
    if (typeof value !== "number" || value < 0 || value > max)
      throw reject("malformed", `${key} must be an integer from 0 to ${max}`);
    return value;
  }

  bool(key: string): boolean {
    const value = this.#values.get(key) ?? false;
    if (typeof value !== "boolean") throw reject("malformed", `${key} must be true or false`);
    return value;
  }

  bytes(key: string, maxBytes: number): Uint8Array {
    const value = this.#values.get(key) ?? NO_BYTES;
    if (!(value instanceof Uint8Array) || value.length > maxBytes)
      throw reject("malformed", `${key} must be at most ${maxBytes} bytes`);
    return value;
  }

  text(key: string, maxBytes: number): string {
    return textOf(this.bytes(key, maxBytes));
  }
}

const NO_BYTES = new Uint8Array(0);
