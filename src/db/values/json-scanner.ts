import type { InputError } from "../../kernel/assert.ts";
import { WEIGHTS } from "../request-limits.ts";
import { MAX_JSON_DEPTH, tooDeep } from "./json.ts";

// Estimates what JSON.parse would allocate for a text, chunk by chunk, without building any of it. It doesn't check the syntax.
//
// Objects with the same member names in the same order share a hidden class in V8. So a member of `{"a":1}` takes 8 bytes
// if an earlier object also began with "a", and about 130 otherwise. The scanner remembers such sequences of names, because
// a batch of similar documents would otherwise seem several times as heavy as it is.

/** A limit on the lists (and objects) directly inside the outermost value. */
export interface ListLimit {
  readonly itemsMax: number;
  readonly tooMany: () => InputError;
}

/** Up to this size, a text is charged as if it were the heaviest possible. That is cheaper than a scan. */
const UNSCANNED_BYTES = 1_024;

/** The weight of a complete text. Throws InputError as `JsonScanner.take` does. */
export function weighJson(json: Uint8Array, list?: ListLimit): number {
  // An item takes at least two bytes.
  if (json.length <= Math.min(UNSCANNED_BYTES, 2 * (list?.itemsMax ?? UNSCANNED_BYTES)))
    return json.length * WEIGHTS.anyByte;
  return new JsonScanner(list).take(json);
}

/** V8 stores an object with this many members as a dictionary, which shares nothing with other objects. */
const DICTIONARY_MEMBERS = 128;

/** A longer string counts once more, for the copy that is made when its value is serialized. Shorter copies don't add up. */
const LONG_STRING_CHARS = 2 ** 20;

interface Container {
  readonly isObject: boolean;
  commas: number;
  /** The names of the object's members so far, as a node of `NameTrie`. */
  names: number;
  /** How many of its members were charged as shared. */
  shared: number;
}

export class JsonScanner {
  readonly #list: ListLimit | undefined;
  readonly #trie = new NameTrie();
  readonly #open: Container[] = [];
  #weight = 0;
  /** The characters of the text and of its strings. Each takes two bytes if any of them is outside ASCII. */
  #chars = 0;
  #isWide = false;
  #isInString = false;
  #stringChars = 0;
  #isEscaped = false;
  /** The object whose member name is being read, or comes next. */
  #naming: Container | null = null;
  #isIndex = false;
  /** How many digits precede the current byte. */
  #digits = 0;

  constructor(list?: ListLimit) {
    this.#list = list;
  }

  /** Returns the weight of all chunks so far. Throws InputError `too-deep`, or the error of the list's limit. */
  take(chunk: Uint8Array): number {
    for (let at = 0; at < chunk.length;)
      at = this.#isInString ? this.#takeString(chunk, at) : this.#takeOthers(chunk, at);
    this.#chars += chunk.length;
    return this.#weight + this.#chars * (this.#isWide ? 2 : 1);
  }

  /** Reads up to the start of a string, and returns where to continue. */
  #takeOthers(chunk: Uint8Array, from: number): number {
    for (let at = from; at < chunk.length; at++) {
      const byte = chunk[at] as number;
      if (isDigit(byte)) {
        if (++this.#digits === 10) this.#weight += WEIGHTS.fraction;
        continue;
      }
      const isInNumber = this.#digits > 0;
      this.#digits = 0;
      if (byte === QUOTE) {
        this.#isInString = true;
        this.#isIndex = true;
        this.#stringChars = 0;
        return at + 1;
      }
      if (byte === COMMA) this.#nextItem();
      else if (byte === OPEN_BRACKET || byte === OPEN_BRACE) this.#begin(byte === OPEN_BRACE);
      else if (byte === CLOSE_BRACKET || byte === CLOSE_BRACE) this.#end();
      else if (byte === POINT || byte === MINUS) this.#weight += WEIGHTS.fraction;
      else if (isInNumber && (byte | LOWER_CASE) === LETTER_E) this.#weight += WEIGHTS.fraction + WEIGHTS.exponent;
    }
    return chunk.length;
  }

  #begin(isObject: boolean): void {
    const container = { isObject, commas: 0, names: ROOT, shared: 0 };
    if (this.#open.push(container) > MAX_JSON_DEPTH) throw tooDeep();
    this.#weight += WEIGHTS.container + WEIGHTS.slot;
    this.#naming = isObject ? container : null;
  }

  #end(): void {
    this.#open.pop();
    this.#naming = null;
  }

  #nextItem(): void {
    const container = this.#open[this.#open.length - 1];
    if (!container) return;
    this.#weight += WEIGHTS.slot;
    container.commas += 1;
    if (this.#list && this.#open.length === 2 && container.commas >= this.#list.itemsMax) throw this.#list.tooMany();
    if (!container.isObject) return;
    this.#naming = container;
    if (container.commas + 1 !== DICTIONARY_MEMBERS) return;
    this.#weight += container.shared * WEIGHTS.newMember;
    container.names = UNKNOWN;
  }

  /** Reads up to the end of a string, and returns where to continue. */
  #takeString(chunk: Uint8Array, from: number): number {
    const object = this.#naming;
    let at = from;
    for (; at < chunk.length; at++) {
      const byte = chunk[at] as number;
      if (this.#isEscaped) {
        this.#isEscaped = false;
        if (byte === LETTER_U) this.#isWide = true;
      } else if (byte === QUOTE) break;
      else if (byte === BACKSLASH) this.#isEscaped = true;
      else if (byte >= 0x80) this.#isWide = true;
      if (!object) continue;
      object.names = this.#trie.step(object.names, byte);
      // A digit may also be written as an escape.
      this.#isIndex &&= isDigit(byte) || byte === BACKSLASH || byte === LETTER_U;
    }
    this.#chars += at - from;
    this.#stringChars += at - from;
    if (at === chunk.length) return at;
    if (this.#stringChars > LONG_STRING_CHARS) this.#chars += this.#stringChars;
    this.#isInString = false;
    this.#naming = null;
    this.#weight += object ? this.#endName(object) : WEIGHTS.string;
    return at + 1;
  }

  #endName(object: Container): number {
    const known = this.#trie.sequences;
    object.names = this.#trie.endName(object.names);
    if (this.#isIndex) return WEIGHTS.indexMember;
    if (object.names === UNKNOWN || this.#trie.sequences > known) return WEIGHTS.newMember;
    object.shared += 1;
    return 0;
  }
}

const ROOT = 0;
/** Stands for all sequences that the trie has no room for. */
const UNKNOWN = -1;
const END_OF_NAME = 256;
/** V8 stops sharing at 1,536 successors of one hidden class. */
const SEQUENCES_MAX = 1_024;
const NODES_MAX = 32 * SEQUENCES_MAX;

/** The sequences of member names with which objects have begun, byte by byte. A node's children form a linked list. */
class NameTrie {
  sequences = 0;
  readonly #labels: number[] = [0];
  readonly #firstChild: number[] = [UNKNOWN];
  readonly #nextSibling: number[] = [UNKNOWN];

  step(node: number, label: number): number {
    if (node === UNKNOWN) return UNKNOWN;
    const first = this.#firstChild[node] as number;
    for (let child = first; child !== UNKNOWN; child = this.#nextSibling[child] as number)
      if (this.#labels[child] === label) return child;
    if (this.sequences >= SEQUENCES_MAX || this.#labels.length >= NODES_MAX) return UNKNOWN;
    if (label === END_OF_NAME) this.sequences += 1;
    this.#firstChild[node] = this.#labels.length;
    this.#firstChild.push(UNKNOWN);
    this.#nextSibling.push(first);
    return this.#labels.push(label) - 1;
  }

  endName(node: number): number {
    return this.step(node, END_OF_NAME);
  }
}

function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39;
}

const QUOTE = 0x22;
const COMMA = 0x2c;
const MINUS = 0x2d;
const POINT = 0x2e;
const OPEN_BRACKET = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_BRACKET = 0x5d;
const LETTER_E = 0x65;
const LETTER_U = 0x75;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;
/** The bit that makes an ASCII letter lower case. */
const LOWER_CASE = 0x20;
