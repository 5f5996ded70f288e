import { toBase64Url, utf8, Writer } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";

// The fingerprint of a request: a hash of its JSON, by which a node tells a retry from another request with the same idempotency key.
//
// Receipts store it, and all versions compare it, so the bytes must stay those of `JSON.stringify(request, plain)`. That call leaves V8's
// fast path for each value, and took 5 % of a PUT, so the common values are serialized by hand here.

/** Longer text is left to the built-in encoders. */
const SHORT_TEXT = 256;

export function fingerprintOf(sha256: Sha256, request: readonly unknown[]): Uint8Array {
  const out = new Writer();
  writeValue(out, request);
  return out.finishInto(sha256);
}

function plain(_: string, value: unknown): unknown {
  if (typeof value === "bigint") return `${value}n`;
  return value instanceof Uint8Array ? toBase64Url(value) : value;
}

function writeValue(out: Writer, value: unknown): void {
  const prototype: unknown = typeof value === "object" && value !== null && Object.getPrototypeOf(value);
  if (typeof value === "string") writeString(out, value);
  else if (prototype === Uint8Array.prototype) writeUnescaped(out, base64Of(value as Uint8Array));
  else if (prototype === Array.prototype) writeArray(out, value as unknown[]);
  else if (prototype === Object.prototype && !Object.hasOwn(value as object, "toJSON"))
    writeObject(out, value as Record<string, unknown>);
  else out.raw(utf8(JSON.stringify(value, plain) ?? "null"));
}

function writeArray(out: Writer, values: readonly unknown[]): void {
  out.u8(0x5b); // [
  for (let i = 0; i < values.length; i++) writeValue(i > 0 ? out.u8(0x2c) : out, values[i]);
  out.u8(0x5d);
}

function writeObject(out: Writer, members: Record<string, unknown>): void {
  const empty = out.u8(0x7b).length; // {
  for (const name of Object.keys(members)) {
    const value = members[name];
    if (value === undefined) continue;
    writeString(out.length > empty ? out.u8(0x2c) : out, name);
    writeValue(out.u8(0x3a), value);
  }
  out.u8(0x7d);
}

function writeString(out: Writer, text: string): void {
  if (text.length <= SHORT_TEXT && !needsEncoding(text)) writeUnescaped(out, text);
  else out.raw(utf8(JSON.stringify(text)));
}

function needsEncoding(text: string): boolean {
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x20 || unit > 0x7e || unit === 0x22 || unit === 0x5c) return true;
  }
  return false;
}

/** @param text ASCII that needs no escapes */
function writeUnescaped(out: Writer, text: string): void {
  out.u8(0x22); // "
  if (text.length > SHORT_TEXT) out.raw(utf8(text));
  else out.ascii(text);
  out.u8(0x22);
}

/** Node's own encoder makes the same text as `toBase64Url`, in less time. */
function base64Of({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString("base64url");
}
