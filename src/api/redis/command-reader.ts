import { ReplyError } from "./replies.ts";

// An incremental parser of requests: arrays of bulk strings, as client libraries send them, and inline commands, as people type them.

/** A command's name and arguments, as binary strings. */
export type Words = readonly string[];

/** The longest inline command, as in Redis. */
export const LINE_BYTES_MAX = 65_536;
/** The longest line with a length, such as `$1048576`. */
const HEAD_BYTES_MAX = 24;
/** What a word takes in memory besides its bytes. It counts towards the limit, so that empty words are not free. */
const WORD_BYTES = 16;
const GROWTH = 1.5;

const [STAR, DOLLAR, CR, LF] = [42, 36, 13, 10];
const EMPTY = Buffer.alloc(0);

export function sizeOfWords(words: Words): number {
  return words.reduce((sum, { length }) => sum + length + WORD_BYTES, 0);
}

export class CommandReader {
  /** True if the command that `next` has just returned was skipped. It has at most its name. */
  wasSkipped = false;
  /** The input, and the position of its first unread byte. */
  #buffer: Buffer = EMPTY;
  #at = 0;
  /** The buffer and the room behind it. It grows by a factor, so time and memory don't depend on how the input is cut into chunks. */
  #memory: Buffer = EMPTY;
  /** The state of an incomplete command: its words so far and their size, the number of missing words, and the length of the next. */
  #words: string[] = [];
  #wordBytes = 0;
  #missing = 0;
  #length: number | null = null;
  #isSkipping = false;

  /** The memory of the input that waits here. */
  get bytes(): number {
    return this.#memory.length + this.#wordBytes;
  }

  /** The size of the incomplete command, as far as it is announced. */
  get commandBytes(): number {
    return this.#isSkipping ? 0 : this.#wordBytes + (this.#length ?? 0);
  }

  /** Discards the arguments of the incomplete command, also those that arrive later. */
  skip(): void {
    this.#isSkipping = true;
    this.#words = this.#words.slice(0, 1).filter(({ length }) => length <= HEAD_BYTES_MAX);
    this.#wordBytes = 0;
  }

  push(bytes: Uint8Array): void {
    if (this.#buffer.length === 0) {
      this.#buffer = this.#memory = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
      return;
    }
    let end = this.#buffer.length;
    if (end + bytes.length > this.#memory.length) {
      this.#memory = Buffer.allocUnsafeSlow(Math.ceil(GROWTH * (end - this.#at + bytes.length)));
      end = this.#buffer.copy(this.#memory, 0, this.#at);
      this.#at = 0;
    }
    this.#memory.set(bytes, end);
    this.#buffer = this.#memory.subarray(0, end + bytes.length);
  }

  /** The next command; null until it is complete. Throws ReplyError as soon as the input is malformed, or announces more than `bytesMax`.
   *  The input can't be read after that. */
  next(bytesMax: number): Words | null {
    this.wasSkipped = false;
    while (this.#missing === 0) {
      if (!this.#has(1)) return null;
      if (this.#buffer[this.#at] !== STAR) {
        const line = this.#line(Math.min(LINE_BYTES_MAX, bytesMax), "too big inline request");
        if (line === null) return null;
        const words = inlineWords(line);
        if (words.length > 0) return words;
        continue;
      }
      const count = this.#integer("invalid multibulk length");
      if (count === null) return null;
      if (count * WORD_BYTES > bytesMax) throw tooLarge(bytesMax);
      this.#missing = Math.max(0, count);
    }
    while (this.#missing > 0) if (!this.#readWord(bytesMax)) return null;
    const words = this.#words;
    this.#words = [];
    this.#wordBytes = 0;
    this.wasSkipped = this.#isSkipping;
    this.#isSkipping = false;
    return words;
  }

  #readWord(bytesMax: number): boolean {
    if (this.#length === null) {
      if (!this.#has(1)) return false;
      const first = this.#buffer[this.#at] ?? 0;
      if (first !== DOLLAR) throw malformed(`expected '$', got '${String.fromCharCode(first)}'`);
      this.#length = this.#integer("invalid bulk length");
      if (this.#length === null) return false;
      if (this.#length < 0) throw malformed("invalid bulk length");
      if (this.#wordBytes + this.#length + WORD_BYTES > bytesMax) throw tooLarge(bytesMax);
    }
    if (this.#isSkipping) {
      const arrived = Math.min(this.#length, this.#buffer.length - this.#at);
      this.#advanceTo(this.#at + arrived);
      this.#length -= arrived;
    }
    if (!this.#has(this.#length + 2)) return false;
    const end = this.#at + this.#length;
    if (this.#buffer[end] !== CR || this.#buffer[end + 1] !== LF) throw malformed("invalid CRLF in request");
    if (!this.#isSkipping) {
      this.#words.push(this.#buffer.toString("latin1", this.#at, end));
      this.#wordBytes += this.#length + WORD_BYTES;
    }
    this.#advanceTo(end + 2);
    this.#length = null;
    this.#missing -= 1;
    return true;
  }

  #has(bytes: number): boolean {
    return this.#buffer.length - this.#at >= bytes;
  }

  #advanceTo(at: number): void {
    const isUsedUp = at === this.#buffer.length;
    if (isUsedUp) this.#buffer = this.#memory = EMPTY;
    this.#at = isUsedUp ? 0 : at;
  }

  #line(bytesMax: number, problem: string): string | null {
    const end = this.#buffer.indexOf(LF, this.#at);
    if ((end < 0 ? this.#buffer.length : end) - this.#at > bytesMax) throw malformed(problem);
    if (end < 0) return null;
    const line = this.#buffer.toString("latin1", this.#at, end);
    this.#advanceTo(end + 1);
    return line;
  }

  /** Reads a line such as `*3` or `$5`. */
  #integer(problem: string): number | null {
    const line = this.#line(HEAD_BYTES_MAX, problem);
    if (line === null) return null;
    if (!/^.(?:0|-?[1-9]\d*)\r$/.test(line)) throw malformed(problem);
    return Number(line.slice(1, -1));
  }
}

function malformed(problem: string): ReplyError {
  return new ReplyError(`ERR Protocol error: ${problem}`);
}

function tooLarge(bytesMax: number): ReplyError {
  return malformed(`a command has at most ${bytesMax} bytes (limits.body_bytes, and less before AUTH)`);
}

const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07" };

/** Spaces, bare bytes, bytes in double quotes, bytes in single quotes, or a quote that is never closed. */
const INLINE_PART = /[ \t\r]+|([^ \t\r"']+)|"((?:\\.|[^"\\])*)"|'((?:\\'|[^'])*)'|(.)/gs;

/** Splits a line at the spaces outside quotes. */
function inlineWords(line: string): string[] {
  const words: string[] = [];
  let word: string | null = null;
  for (const [, bare, double, single, stray] of `${line} `.matchAll(INLINE_PART)) {
    if (stray) throw malformed("unbalanced quotes in request");
    const part = bare ?? single?.replaceAll("\\'", "'") ?? (double && unescaped(double));
    if (part === undefined && word !== null) words.push(word);
    word = part === undefined ? null : `${word ?? ""}${part}`;
  }
  return words;
}

function unescaped(quoted: string): string {
  return quoted.replaceAll(/\\(?:x([\da-fA-F]{2})|(.))/gs, (_, hex: string | undefined, char: string) =>
    hex ? String.fromCharCode(Number.parseInt(hex, 16)) : (ESCAPES[char] ?? char),
  );
}
