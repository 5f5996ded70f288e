import type { ResponseOf } from "../../api/http/response-types.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { readIfThere } from "../node/cluster-file.ts";
import type { Output } from "../output/output.ts";

// The cases by which `starling role` tries rules: how people write them, and how their verdicts are shown.

export interface Case {
  readonly as?: string;
  readonly claims: Readonly<Record<string, string | readonly string[]>>;
  readonly verb: string;
  readonly record: string;
  readonly expect?: string;
}

export type Verdict = ResponseOf<"POST /v1/roles/{id}/try">["cases"][number];

/** A name that comes twice is a list. */
export function claimsOf(words: readonly string[], where = "--claim"): Case["claims"] {
  const claims = new Map<string, string[]>();
  for (const word of words) {
    const at = word.indexOf("=");
    if (at < 1) throw new CliError(EXIT.usage, `${where}: write a claim as name=value, not ${word}`);
    claims.set(word.slice(0, at), [...(claims.get(word.slice(0, at)) ?? []), word.slice(at + 1)]);
  }
  return Object.fromEntries(claims);
}

/** One case a line: `who verb record allow|deny [claim=value …]`. A word with spaces stands in double quotes. */
export function casesIn(file: string): Case[] {
  const text = readIfThere(file);
  if (text === null) throw new CliError(EXIT.usage, `there is no file ${file}`);
  const cases = text.split("\n").flatMap((line, at): Case[] => {
    if (/^\s*(?:#|$)/.test(line)) return [];
    const words = [...line.matchAll(/"([^"]*)"|\S+/g)].map(([word, quoted]) => quoted ?? word);
    const [as = "", verb = "", record = "", expect = "", ...claims] = words;
    const where = `${file}, line ${at + 1}`;
    if (expect !== "allow" && expect !== "deny")
      throw new CliError(EXIT.usage, `${where}: write a case as in \`ada write shop/cart/bob/x deny\``);
    return [{ as, verb, record, expect, claims: claimsOf(claims, where) }];
  });
  if (cases.length === 0) throw new CliError(EXIT.usage, `${file} has no case`);
  return cases;
}

export function showVerdict(out: Output, { as = "a caller", verb, record, decision, passed, rights }: Verdict): void {
  const said = `${as} ${decision === "allow" ? "may" : "may not"} ${verb} ${record}`.trimEnd();
  out.line(passed === false ? `failed: ${said}` : said);
  for (const { right, allows, why } of rights) out.line(`  ${allows ? "yes" : "no "}  ${right}: ${why}`);
}
