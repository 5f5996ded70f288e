import type { AgreedContent } from "../../../core/metadata/texts.ts";
import { parseJson } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";

/** Checks that a configuration text is well-formed JSON or YAML. Rejects with a ProblemError that has the line and column, both from 1. */
export async function checkSyntax({ format, text }: AgreedContent): Promise<void> {
  // An empty text is well-formed YAML, but far more often the output of a program that has failed.
  if (text.trim() === "") throw new ProblemError("bad-text", "the text is empty: delete it, or set it to {}");
  if (format === "json") await checkJson(text);
  else await checkYaml(text);
}

// The parsers are loaded here, because most nodes never need them.

async function checkJson(text: string): Promise<void> {
  try {
    parseJson(text);
  } catch (error) {
    // Text that is nested too deeply must not reach the recursive parser below.
    if (!(error instanceof InputError) || error.slug !== "bad-json") throw error;
  }
  // Unlike JSON.parse, this parser always names the position, and refuses a key that has two values.
  const { parse } = await import("lossless-json");
  try {
    parse(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    const [, why = error.message, offset = text.length] = /^(.*) at position (\d+)$/s.exec(error.message) ?? [];
    throw syntaxError("JSON", `this is not JSON: ${why}`, positionAt(text, Number(offset)));
  }
}

interface Position {
  readonly line: number;
  readonly column: number;
}

function positionAt(text: string, offset: number): Position {
  const lines = text.slice(0, offset).split("\n");
  return { line: lines.length, column: (lines.at(-1) ?? "").length + 1 };
}

function syntaxError(format: string, why: string, { line, column }: Position): ProblemError {
  return new ProblemError("bad-text", `line ${line}, column ${column}: ${why}`, { members: { format, line, column } });
}

async function checkYaml(text: string): Promise<void> {
  const { Lexer, parseAllDocuments } = await import("yaml");
  if (isDeep(new Lexer().lex(text)))
    throw new InputError("too-deep", `YAML may nest ${DEPTH_MAX} deep; this goes deeper`);
  for (const { errors } of parseAllDocuments(text, { prettyErrors: false })) {
    const [error] = errors;
    if (error) throw syntaxError("YAML", error.message, positionAt(text, error.pos[0]));
  }
}

/** The parser is recursive. A stack overflow, which takes some 800 levels, may crash the whole process. */
const DEPTH_MAX = 100;
/** Comes before a scalar in the lexer's tokens. */
const SCALAR = "\u001f";

/** True if lists and maps may be nested too deeply. Outside of brackets, each level takes a character of indentation, or an indicator. */
function isDeep(tokens: Iterable<string>): boolean {
  let [brackets, indentation] = [0, 0];
  let isScalar = false;
  for (const token of tokens) {
    if (!isScalar && /^[[{]$/.test(token)) brackets += 1;
    else if (!isScalar && /^[\]}]$/.test(token)) brackets -= 1;
    else if (token.endsWith("\n")) indentation = 0;
    else if (!isScalar && brackets === 0 && /^(?:[ \t]+|[-?:])$/.test(token)) indentation += token.length;
    isScalar = token === SCALAR;
    if (brackets + indentation > DEPTH_MAX) return true;
  }
  return false;
}
