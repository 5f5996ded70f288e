import { CliError, EXIT } from "../framework/exit.ts";
import { formatSpan } from "../output/format.ts";
import type { Output } from "../output/output.ts";

const INDENT = "   ";

export interface Claim {
  readonly claim: string;
  readonly tookMs: number | null;
}

/** Prints the steps of the tour, and stops at the first claim that is wrong. */
export class Narrator {
  readonly out: Output;
  readonly claims: Claim[] = [];
  readonly #startedMs = Date.now();
  #step = 0;

  constructor(out: Output) {
    this.out = out;
  }

  get tookMs(): number {
    return Date.now() - this.#startedMs;
  }

  step(title: string): void {
    this.#step++;
    this.#print("");
    this.#print(
      `${this.out.color.bold(`${this.#step}. ${title}`)}  ${this.out.color.dim(`(${formatSpan(this.tookMs)})`)}`,
    );
  }

  say(text: string): void {
    this.#print(`${INDENT}${text}`);
  }

  /** Prints the command with which a user can do the current step. */
  command(line: string): void {
    this.#print(`${INDENT}${this.out.color.cyan(`$ ${line}`)}`);
  }

  /** Prints the output that a command would have. */
  show(print: (out: Output) => void): void {
    if (!this.out.json) print(this.out.indented(INDENT));
  }

  /** Checks a claim. @param seen what was found instead, if the claim is wrong */
  claim(claim: string, holds: boolean, seen: unknown, tookMs: number | null = null): void {
    const after = tookMs === null ? "" : `  (after ${formatSpan(tookMs)})`;
    if (!holds) {
      this.#print(`${INDENT}${this.out.color.red("✗")} ${claim}`);
      throw new CliError(
        EXIT.failed,
        `not as claimed: ${claim}. Seen: ${typeof seen === "string" ? seen : JSON.stringify(seen)}`,
      );
    }
    this.claims.push({ claim, tookMs });
    this.#print(`${INDENT}${this.out.color.green("✓")} ${claim}${after}`);
  }

  #print(text: string): void {
    if (!this.out.json) this.out.line(text);
  }
}
