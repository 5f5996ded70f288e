import type { InputError } from "../../kernel/assert.ts";
import { ownText } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";

const ERRORS_KEPT = 100;
const DETAIL_CHARS = 1_000;

type LineError = { readonly line: number; readonly slug: string; readonly detail: string };

export type Summary = {
  readonly written: number;
  readonly empty: number;
  readonly refused: number;
  readonly errors: readonly LineError[];
};

/** Counts the lines of an import by their outcome. */
export class Tally {
  written = 0;
  empty = 0;
  #refused = 0;
  #errors: LineError[] = [];

  refuse(line: number, { slug, message }: InputError): void {
    // A message that quotes a part of its line would keep the whole line in memory.
    const detail = ownText(message.slice(0, DETAIL_CHARS));
    this.#refused += 1;
    this.#keep({ line, slug, detail });
  }

  /** Adds the counts that a shard has reported. */
  add({ written, empty, refused, errors }: Summary): void {
    this.written += written;
    this.empty += empty;
    this.#refused += refused;
    for (const error of errors) this.#keep(error);
  }

  /** Errors arrive in any order. Those with the lowest line numbers are kept. */
  #keep(error: LineError): void {
    if (this.#errors.push(error) >= 2 * ERRORS_KEPT) this.#errors = this.#firstErrors();
  }

  #firstErrors(): LineError[] {
    return this.#errors.sort((a, b) => a.line - b.line).slice(0, ERRORS_KEPT);
  }

  summary(): Summary {
    return { written: this.written, empty: this.empty, refused: this.#refused, errors: this.#firstErrors() };
  }

  /** The error of an import that stopped. It reports how many records were already written; these are not rolled back. */
  stoppedBy({ message }: Error): ProblemError {
    const detail = `${message}; ${this.written} records were written before`;
    return new ProblemError("import-stopped", detail, { members: this.summary() });
  }
}
