import type { Sha256 } from "../../kernel/hashing.ts";
import { type Head, NOTHING, type ReadLine, readLine } from "./line.ts";

// Verifies the hash chain of an audit log, to detect tampering.

/** A fault in a log, and its location. */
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

/** A valid line. A forged line may follow it. */
interface Known extends Head, Place {}

/** The most lines that are remembered to recognise forged ones. After more forged lines than this, the only finding is that the
 *  chain is broken. */
const KNOWN_MAX = 1_000;
const FINDINGS_MAX = 100;

/** Reads a log from its oldest line, and reports lines that don't chain to the previous line. */
export class Verifier {
  readonly findings: Finding[] = [];
  readonly #sha256: Sha256;
  readonly #witnessed: ReadonlyMap<number, string>;
  /** The most recent lines that form a valid chain. */
  #known: Known[] = [];
  /** The lines since the last valid line that don't match their own hash. */
  #invalid: Place[] = [];
  /** Number of the first line that was read. */
  #first: number | null = null;
  /** Number of the first line that must be there, as the log itself says. */
  #begins = 1;
  lines = 0;

  /** @param witnessed hashes of lines that other nodes have witnessed, by line number */
  constructor(sha256: Sha256, witnessed: ReadonlyMap<number, string> = new Map()) {
    this.#sha256 = sha256;
    this.#witnessed = witnessed;
  }

  /** The last line of the valid chain. */
  get head(): Head {
    return this.#known.at(-1) ?? NOTHING;
  }

  take(file: string, row: number, text: string): ReadLine | null {
    this.lines += 1;
    const place = { file, row };
    const line = readLine(this.#sha256, text);
    if (line === null) this.#invalid.push(place);
    else this.#follow(place, line);
    return line;
  }

  /** Call this after the last line.
   *  @param isComplete false: the lines were only a part of the log, which may begin anywhere */
  end(isComplete = true): readonly Finding[] {
    const last = this.#known.at(-1);
    const ends = (last?.line ?? 0) + this.#invalid.length;
    this.#reportInvalid("changed");
    if (isComplete && this.#first !== null && this.#first > this.#begins)
      this.#report(
        "missing",
        { file: "", row: null },
        `${linesFrom(this.#begins, this.#first - 1)} missing at the beginning`,
      );
    const witnessed = Math.max(0, ...this.#witnessed.keys());
    if (witnessed > ends)
      this.#report(
        "missing",
        { file: last?.file ?? "", row: null },
        `${linesFrom(ends + 1, witnessed)} missing at the end, according to other nodes`,
      );
    return this.findings;
  }

  #follow(place: Place, line: ReadLine): void {
    const last = this.#known.at(-1);
    this.#first ??= line.line - this.#invalid.length;
    if (last && line.prev !== last.hash) this.#doesNotFollow(place, line, last);
    else {
      this.#reportInvalid(last ? "invented" : "changed"); // the chain continues as if these lines weren't there
      this.#keep(place, line);
    }
  }

  #doesNotFollow(place: Place, line: ReadLine, last: Known): void {
    if (this.#known.some(({ hash }) => hash === line.hash)) {
      this.#report("invented", place, `line ${line.line} was copied here`);
      return;
    }
    const previousIndex = this.#known.findLastIndex(({ hash }) => hash === line.prev);
    if (previousIndex >= 0) {
      for (const forged of this.#known.splice(previousIndex + 1))
        this.#report("invented", forged, `line ${forged.line} was invented`);
      this.#reportInvalid("invented");
      this.#keep(place, line);
      return;
    }
    const expected = last.line + this.#invalid.length + 1;
    this.#reportInvalid("changed");
    if (line.line < expected) {
      this.#report("invented", place, `this follows no line of the log: it was invented, or moved`);
      return;
    }
    if (line.line > expected)
      this.#report("missing", place, `${linesFrom(expected, line.line - 1)} missing before this one`);
    else if (expected === last.line + 1)
      this.#report("changed", last, "this line doesn't match the hash that the next line has for it");
    this.#keep(place, line);
  }

  #keep(place: Place, line: ReadLine): void {
    const known = { ...place, line: line.line, hash: line.hash };
    if (this.#known.push(known) > 2 * KNOWN_MAX) this.#known = this.#known.slice(-KNOWN_MAX);
    if (line.what === TURNED && typeof line.first === "number") this.#begins = line.first;
    if (line.what === LOST_END)
      this.#report(
        "missing",
        place,
        `when the node started, its log was missing lines that ${line.witness} had witnessed: see this line`,
      );
    const witnessed = this.#witnessed.get(line.line);
    if (witnessed !== undefined && witnessed !== line.hash)
      this.#report("rewritten", place, `other nodes witnessed a different line ${line.line}: the log was rewritten`);
  }

  #reportInvalid(kind: "changed" | "invented"): void {
    for (const place of this.#invalid.splice(0))
      this.#report(kind, place, kind === "changed" ? "this isn't what was written" : "this was never written");
  }

  #report(kind: Finding["kind"], { file, row }: Pick<Finding, "file" | "row">, detail: string): void {
    if (this.findings.length < FINDINGS_MAX) this.findings.push({ kind, file, row, detail });
  }
}

function linesFrom(first: number, last: number): string {
  return first === last ? `line ${first} is` : `lines ${first} to ${last} are`;
}

/** The event of a node that started and learnt that other nodes had witnessed lines which its log no longer has. */
export const LOST_END = "log.lost-end";

/** The first event in each file except the first file. It says which line is the oldest that is kept. */
export const TURNED = "log.turned";
