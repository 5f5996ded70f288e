import { toHex, utf8 } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";

// The hash chain of the audit log. An event is one line of JSON in the log. It contains the hash of the line before it, and ends with its
// own hash. That hash covers the text before it, so a line can be checked without serializing it again.

type Detail = string | number | boolean | null | readonly Detail[] | { readonly [name: string]: Detail };

export interface AuditEvent {
  /** For example `config.set-policy` or `refused.forbidden`. Readers can filter events by a prefix of this name. */
  readonly what: string;
  /** Who caused the event; null if unknown. */
  readonly by: string | null;
  /** Id of the request that caused the event. */
  readonly request?: string | undefined;
  readonly [detail: string]: Detail | undefined;
}

/** Identifies a line by its number and hash, so that a replaced line is detected. */
export interface Head {
  readonly line: number;
  readonly hash: string;
}

/** The position before the first line. */
export const NOTHING: Head = { line: 0, hash: "0".repeat(64) };

/** Also accepts times outside the range of Date, because some come from other nodes. */
export function timeText(wallMs: number): string {
  return Math.abs(wallMs) <= 8.64e15 ? new Date(wallMs).toISOString() : `${wallMs} ms`;
}

/** Longer texts from users are truncated: they only serve to find an event again. */
const TEXT_CHARS_MAX = 256;

export function writeLine(
  sha256: Sha256,
  previous: Head,
  { at, node }: { readonly at: string; readonly node: string },
  { what, by, ...details }: AuditEvent,
): { readonly text: string; readonly head: Head } {
  const line = previous.line + 1;
  const truncate = (_: string, value: unknown): unknown =>
    typeof value === "string" ? value.slice(0, TEXT_CHARS_MAX) : value;
  const hashedText = JSON.stringify({ line, at, node, what, by, ...details, prev: previous.hash }, truncate).slice(
    0,
    -1,
  );
  const hash = hashOf(sha256, hashedText);
  return { text: `${hashedText},"hash":"${hash}"}`, head: { line, hash } };
}

function hashOf(sha256: Sha256, hashedText: string): string {
  return toHex(sha256(utf8(hashedText)));
}

export interface ReadLine extends Head {
  readonly at: string;
  readonly node: string;
  readonly what: string;
  readonly by: string | null;
  readonly prev: string;
  readonly [detail: string]: unknown;
}

const HASHED_LINE = /^(\{.*),"hash":"([0-9a-f]{64})"\}$/;

/** Returns null if the line is malformed or doesn't match its hash. */
export function readLine(sha256: Sha256, text: string): ReadLine | null {
  const [, hashedText, hash] = HASHED_LINE.exec(text) ?? [];
  if (hashedText === undefined || hashOf(sha256, hashedText) !== hash) return null;
  try {
    const read = JSON.parse(text) as ReadLine;
    return Number.isSafeInteger(read.line) ? read : null;
  } catch {
    return null; // the hash matches, but the text is not JSON
  }
}
