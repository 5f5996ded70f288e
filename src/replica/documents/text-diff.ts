import { diffArrays } from "diff";

// A word-level diff, so that writing a whole text becomes small edits that merge with concurrent ones.

/** One place where two texts differ. */
export interface TextEdit {
  /** The offset in the old text. */
  readonly at: number;
  readonly removed: string;
  readonly inserted: string;
}

/** The most differences to search for among lines, and among the words of one hunk: the time grows with their square.
 *  Texts that differ more are replaced as a whole. */
const LINES_MAX = 500;
const WORDS_MAX = 500;
/** The same limit for the words of all hunks together. */
const ALL_WORDS_MAX = 2_000;
/** Splitting a longer hunk into words would block the node for too long. */
const HUNK_CHARS_MAX = 2 ** 20;
/** The lists of more lines would fill a small heap. */
const SPLIT_LINES_MAX = 2 ** 19;

/** The edits that turn one text into the other, from front to back. They cover only the words that differ, so that what
 *  others write next to them stays. */
export function textEdits(before: string, after: string): TextEdit[] {
  let wordsLeft = ALL_WORDS_MAX;
  const split = [before, after].some(hasTooManyLines) ? blocksOf : linesOf;
  return differences(split(before), split(after), LINES_MAX).flatMap((hunk) => {
    const { at, removed, inserted } = hunk;
    if (removed.length + inserted.length > HUNK_CHARS_MAX) return [hunk];
    const limit = Math.min(WORDS_MAX, wordsLeft);
    const words = differences(wordsOf(removed), wordsOf(inserted), limit);
    wordsLeft -= Math.min(limit, 2 * words.length);
    return words.map((edit) => ({ ...edit, at: at + edit.at }));
  });
}

function hasTooManyLines(text: string): boolean {
  let lines = 0;
  for (let at = text.indexOf("\n"); at >= 0 && lines <= SPLIT_LINES_MAX; at = text.indexOf("\n", at + 1)) lines++;
  return lines > SPLIT_LINES_MAX;
}

/** Like `linesOf`, but a line takes the short lines after it along. */
function blocksOf(text: string): string[] {
  return text.match(/[^\n]*\n(?:[^\n]{0,15}\n){0,63}|[^\n]+$/g) ?? [];
}

function linesOf(text: string): string[] {
  return text.match(/[^\n]*\n|[^\n]+$/g) ?? [];
}

/** Splits a text into words and single other characters, never inside a surrogate pair, because half a pair is not
 *  valid text. */
function wordsOf(text: string): string[] {
  return text.match(/[\p{L}\p{M}\p{N}_]+|./gsu) ?? [];
}

function differences(before: readonly string[], after: readonly string[], editsMax: number): TextEdit[] {
  const first = before.findIndex((part, i) => part !== after[i]);
  const start = first < 0 ? Math.min(before.length, after.length) : first;
  let same = 0;
  while (same < Math.min(before.length, after.length) - start && before.at(-1 - same) === after.at(-1 - same)) same++;
  const old = before.slice(start, before.length - same);
  const now = after.slice(start, after.length - same);
  if (old.length === 0 && now.length === 0) return [];
  const replaceAll = [
    { value: old, removed: true, added: false },
    { value: now, removed: false, added: true },
  ];
  const edits: TextEdit[] = [];
  let at = before.slice(0, start).join("").length;
  let open: TextEdit | null = null;
  for (const { value, removed, added } of diffArrays(old, now, { maxEditLength: editsMax }) ?? replaceAll) {
    const text = value.join("");
    if (!removed && !added) {
      if (open) edits.push(open);
      open = null;
    } else {
      open ??= { at, removed: "", inserted: "" };
      open = removed ? { ...open, removed: open.removed + text } : { ...open, inserted: open.inserted + text };
    }
    if (!added) at += text.length;
  }
  return open ? [...edits, open] : edits;
}
