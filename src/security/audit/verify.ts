import type { Sha256 } from "../../core/kernel/hashing.ts";
import { type Head, NOTHING, type ReadLine, readLine } from "./line.ts";

// Verifies the hash chain of an audit log, to detect tampering.

/** A fault in a log, and its place. */
export interface Finding {
  readonly kind: "changed" | "missing" | "invented" | "rewritten";
  /** Line number within the file, from 1; null if the fault has no line there. */
  readonly row: number | null;
  readonly file: string;
  readonly detail: string;
}

interface Place {
  readonly file: string;
  readonly row: number;
}

/** A valid line. An invented line may follow it. */
interface Known extends Head, Place {}

/** Most lines that are remembered to recognise invented ones. After more invented lines than this, the only finding is that a
 *  line doesn't follow. */
const KNOWN_MAX = 1_000;
const FINDINGS_MAX = 100;

/** Reads a log from its oldest line, and reports lines that don't follow from the one before. */
export class Verifier {
  readonly findings: Finding[] = [];
  readonly #sha256: Sha256;
  readonly #told: ReadonlyMap<number, string>;
  /** The last lines that follow from each other. */
  #known: Known[] = [];
  /** Lines since then that aren't as they were written. */
  #odd: Place[] = [];
  /** Number of the first line that was read. */
  #first: number | null = null;
  /** Number of the first line that must be there, as the log itself says. */
  #begins = 1;
  lines = 0;

  /** @param told hashes of lines that other nodes know, by line number */
  constructor(sha256: Sha256, told: ReadonlyMap<number, string> = new Map()) {
    this.#sha256 = sha256;
    this.#told = told;
  }

  /** The last line that follows from the others. */
  get head(): Head {
    return this.#known.at(-1) ?? NOTHING;
  }

  take(file: string, row: number, text: string): ReadLine | null {
    this.lines += 1;
    const place = { file, row };
    const line = readLine(this.#sha256, text);
    if (line === null) this.#odd.push(place);
    else this.#follow(place, line);
    return line;
  }

  /** Call this after the last line.
   *  @param isWhole false: the lines were only a part of the log, which may begin anywhere */
  end(isWhole = true): readonly Finding[] {
    const last = this.#known.at(-1);
    const ends = (last?.line ?? 0) + this.#odd.length;
    this.#oddWere("changed");
    if (isWhole && this.#first !== null && this.#first > this.#begins)
      this.#find(
        "missing",
        { file: "", row: null },
        `${linesFrom(this.#begins, this.#first - 1)} missing at the begin`,
      );
    const told = Math.max(0, ...this.#told.keys());
    if (told > ends)
      this.#find(
        "missing",
        { file: last?.file ?? "", row: null },
        `${linesFrom(ends + 1, told)} missing at the end: others were told of them`,
      );
    return this.findings;
  }

  #follow(place: Place, line: ReadLine): void {
    const last = this.#known.at(-1);
    this.#first ??= line.line - this.#odd.length;
    if (last && line.prev !== last.hash) this.#doesNotFollow(place, line, last);
    else {
      this.#oddWere(last ? "invented" : "changed"); // the log goes on as if they weren't there
      this.#keep(place, line);
    }
  }

  #doesNotFollow(place: Place, line: ReadLine, last: Known): void {
    if (this.#known.some(({ hash }) => hash === line.hash)) {
      this.#find("invented", place, `line ${line.line} was copied here`);
      return;
    }
    const before = this.#known.findLastIndex(({ hash }) => hash === line.prev);
    if (before >= 0) {
      for (const one of this.#known.splice(before + 1)) this.#find("invented", one, `line ${one.line} was invented`);
      this.#oddWere("invented");
      this.#keep(place, line);
      return;
    }
    const expected = last.line + this.#odd.length + 1;
    this.#oddWere("changed");
    if (line.line < expected) {
      this.#find("invented", place, `this follows no line of the log: it was invented, or moved`);
      return;
    }
    if (line.line > expected)
      this.#find("missing", place, `${linesFrom(expected, line.line - 1)} missing before this one`);
    else if (expected === last.line + 1)
      this.#find("changed", last, "this isn't what the next line was written behind");
    this.#keep(place, line);
  }

  #keep(place: Place, line: ReadLine): void {
    const known = { ...place, line: line.line, hash: line.hash };
    if (this.#known.push(known) > 2 * KNOWN_MAX) this.#known = this.#known.slice(-KNOWN_MAX);
    if (line.what === TURNED && typeof line.first === "number") this.#begins = line.first;
    if (line.what === LOST_END)
      this.#find(
        "missing",
        place,
        `when the node started, its log lacked lines that ${line.witness} had heard of: see this one`,
      );
    const told = this.#told.get(line.line);
    if (told !== undefined && told !== line.hash)
      this.#find("rewritten", place, `others were told of another line ${line.line}: the log was written anew`);
  }

  #oddWere(kind: "changed" | "invented"): void {
    for (const place of this.#odd.splice(0))
      this.#find(kind, place, kind === "changed" ? "this isn't what was written" : "this was never written");
  }

  #find(kind: Finding["kind"], { file, row }: Pick<Finding, "file" | "row">, detail: string): void {
    if (this.findings.length < FINDINGS_MAX) this.findings.push({ kind, file, row, detail });
  }
}

function linesFrom(first: number, last: number): string {
  return first === last ? `line ${first} is` : `lines ${first} to ${last} are`;
}

/** Event of a node that started and learnt that others knew lines of its log which no longer exist. */
export const LOST_END = "log.lost-end";

/** The first event in each file except the first file. It says which line is the oldest that is kept. */
export const TURNED = "log.turned";
