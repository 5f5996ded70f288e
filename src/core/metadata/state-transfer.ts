import { z } from "zod";
import { InputError } from "../../kernel/assert.ts";
import { fromUtf8, Reader, utf8, Writer } from "../../kernel/bytes.ts";
import { canonicalJson, type Json } from "./codec.ts";
import { commandSchema, type Kind } from "./commands.ts";
import { author, count, reasonText, requestId, timeMs } from "./schemas.ts";
import { FEED_EVENTS_MAX, type PastVersion, type VersionEvent } from "./watch-feed.ts";

// State transfer: the form in which nodes send a state to others and save it for the next start. It includes the last versions that led
// to the state, so that watchers miss none.

/** The limit for the versions that accompany a state; the oldest are left out. If changes are larger than about 4 KiB each, watchers get
 *  `reset` after fewer versions than the feed keeps. */
export const PAST_BYTES_MAX: number = 2 ** 20;

export interface StateTransfer {
  readonly state: Uint8Array;
  /** Newest first. */
  readonly past: readonly PastVersion[];
}

/** @param events the versions that led to the state, oldest first */
export function encodeStateTransfer(state: Uint8Array, events: readonly VersionEvent[]): Uint8Array {
  const writer = new Writer().bytes(state);
  const bytesMax = writer.length + PAST_BYTES_MAX;
  for (const event of events.toReversed()) {
    const bytes = bytesOf(event);
    if (writer.length + bytes.length > bytesMax) break;
    writer.bytes(bytes);
  }
  return writer.finish();
}

/** Encoded versions. Each is sent many times: with every later version, and to every node. */
const encodedVersions = new WeakMap<VersionEvent, Uint8Array>();

function bytesOf(event: VersionEvent): Uint8Array {
  const cached = encodedVersions.get(event);
  if (cached) return cached;
  const bytes = utf8(canonicalJson(pastOf(event)));
  encodedVersions.set(event, bytes);
  return bytes;
}

/** Leaves out what can be derived from the state. */
function pastOf({ changes, ...event }: VersionEvent): Json {
  // The first version has no earlier view to return to.
  if (event.previous === null) return { ...event, undo: [] };
  return {
    ...event,
    undo: changes.map(({ path, before }) => ({ path, ...(before !== undefined && { after: before }) })),
  };
}

/** Throws InputError if there is no state in the bytes. Ignores earlier versions that can't be read: a later release may write
 *  them in another form, and the state is what counts. */
export function decodeStateTransfer(bytes: Uint8Array): StateTransfer {
  if (isStateAlone(bytes)) return { state: bytes, past: [] };
  const reader = new Reader(bytes);
  const state = reader.bytes();
  try {
    return { state, past: pastIn(reader) };
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    return { state, past: [] };
  }
}

/** Data directories of 2026-11 hold only the state's JSON, which begins with these two bytes. The newer form begins with a
 *  length, which never does. */
function isStateAlone([first, second]: Uint8Array): boolean {
  return first === 0x7b && second === 0x22;
}

function pastIn(reader: Reader): PastVersion[] {
  const past: PastVersion[] = [];
  if (reader.left > 2 * PAST_BYTES_MAX) throw malformed();
  while (reader.left > 0 && past.length < FEED_EVENTS_MAX) past.push(versionIn(reader.bytes()));
  return past;
}

function versionIn(bytes: Uint8Array): PastVersion {
  const text = fromUtf8(bytes);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw malformed(); // no node can have written this
  }
  const { success, data } = pastSchema.safeParse(value);
  if (!success) throw malformed();
  return data;
}

function malformed(): InputError {
  return new InputError("bad-past", "the list of earlier versions is malformed");
}

/** No record of a state is nested deeper than this. Without the limit, a value could be nested without end. */
const DEPTH_MAX = 8;

function valueWithin(depth: number): z.ZodType<Json> {
  const plain = z.union([z.string(), z.int(), z.boolean(), z.null()]);
  if (depth === 0) return plain;
  const inner = valueWithin(depth - 1);
  return z.union([plain, z.array(inner), z.record(z.string(), inner)]);
}

const value = valueWithin(DEPTH_MAX);
const pastSchema = z.strictObject({
  version: count,
  previous: count.nullable(),
  kind: z.enum(commandSchema.options.map(({ shape }) => shape.kind.value) as Kind[]),
  by: author,
  atMs: timeMs,
  reason: reasonText.nullable(),
  request: requestId.exactOptional(),
  undo: z.array(
    z.union([
      z.strictObject({ path: z.array(z.string()).min(1).max(DEPTH_MAX) }),
      z.strictObject({ path: z.array(z.string()).min(1).max(DEPTH_MAX), after: value }),
    ]),
  ),
});
