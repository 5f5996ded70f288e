import { fail, integerOf, keywordOf, syntaxError } from "./arguments.ts";
import type { Words } from "./command-reader.ts";
import { type Glob, globOf } from "./glob.ts";

// The arguments that SCAN, HSCAN and SSCAN share.

export interface ScanOptions {
  readonly glob: Glob;
  readonly count: number;
  /** For SCAN: only keys of this type. */
  readonly type: string | null;
  /** For HSCAN: false with NOVALUES. */
  readonly hasValues: boolean;
}

export function cursorOf(binary: string): number {
  return /^\d{1,20}$/.test(binary) && BigInt(binary) < 2n ** 64n ? Number(binary) : fail("invalid cursor");
}

export function scanOptionsOf(words: Words, command: "scan" | "hscan" | "sscan"): ScanOptions {
  let [pattern, count, hasValues] = ["*", 10, true];
  let type: string | null = null;
  for (let at = 0; at < words.length; at++) {
    const option = keywordOf(words[at] ?? "");
    if (option === "novalues")
      hasValues = command === "hscan" ? false : fail("NOVALUES option can only be used in HSCAN");
    else if (option === "match") pattern = words[++at] ?? syntaxError();
    else if (option === "count") count = Number(integerOf(words[++at] ?? syntaxError()));
    else if (option === "type" && command === "scan") type = keywordOf(words[++at] ?? syntaxError());
    else syntaxError();
    if (count < 1) syntaxError();
  }
  return { glob: globOf(pattern), count, type, hasValues };
}
