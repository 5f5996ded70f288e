import { createInterface } from "node:readline/promises";
import { CliError, EXIT } from "../framework/exit.ts";
import { escapedLine } from "./escaping.ts";

/** Asks a question of one or more lines at the terminal, and returns what was typed. */
export type Prompt = (...question: string[]) => Promise<string>;

/** Returns a function that asks at the terminal; null if there is none, or if standard input is a file or a pipe. */
export function terminal(): Prompt | null {
  if (!process.stdin.isTTY || !process.stderr.isTTY) return null;
  return async (...question) => {
    const lines = createInterface({ input: process.stdin, output: process.stderr });
    const closed = new Promise<never>((_, reject) => {
      lines.once("close", () => reject(new CliError(EXIT.usage, "there was no answer")));
    });
    try {
      return await Promise.race([lines.question(question.map(escapedLine).join("\n")), closed]);
    } finally {
      lines.close();
    }
  };
}
