import { Decoder, Encoder } from "cbor-x";
import { InputError } from "../../kernel/assert.ts";

// The CBOR of automerge-repo's messages. A message is checked before it is decoded, because one byte can become an object.

const FORM = { useRecords: false, tagUint8Array: false } as const;
const encoder = new Encoder(FORM);
const decoder = new Decoder(FORM);

/** The most values in a message. Edits travel in one byte string, so only lists of ids and heads have more than a few. */
export const VALUES_MAX = 65_536;
/** Dates, byte arrays, sets and maps. Other tags can refer to values, so that a short message stands for a huge one. */
const TAGS: ReadonlySet<number> = new Set([0, 1, 64, 258, 259]);
const MAJOR = { bytes: 2, text: 3, tag: 6 } as const;

export function encodeCbor(value: unknown): Uint8Array {
  return encoder.encode(value);
}

/** Throws InputError `bad-message`. */
export function decodeCbor(message: Uint8Array): unknown {
  checkValues(message);
  try {
    return decoder.decode(message);
  } catch {
    throw new InputError("bad-message", "this is not CBOR");
  }
}

/** Walks over the heads of all values (RFC 8949, section 3). Nesting needs no attention: a container's items follow its head. */
function checkValues(message: Uint8Array): void {
  for (let at = 0, values = 0; at < message.length;) {
    if (++values > VALUES_MAX) throw new InputError("bad-message", `a message has at most ${VALUES_MAX} values`);
    const head = message[at++] ?? 0;
    const [major, info] = [head >> 5, head & 31];
    let argument = info < 24 ? info : 0;
    if (info >= 24 && info <= 27)
      for (const end = at + 2 ** (info - 24); at < end; at++) argument = 256 * argument + (message[at] ?? 0);
    if (major === MAJOR.bytes || major === MAJOR.text) at += argument;
    if (major === MAJOR.tag && !TAGS.has(argument))
      throw new InputError("bad-message", `a message can't have the CBOR tag ${argument}`);
  }
}
