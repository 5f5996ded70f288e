import { InputError } from "../../../core/kernel/assert.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import type { AgreedContent } from "../../../core/metadata/texts.ts";
import { parseJson } from "../../../db/api.ts";

/** Refuses a text that no reader could parse. Rejects with a ProblemError that has the line and column, both from 1. */
export async function checkSyntax({ format, text }: AgreedContent): Promise<void> {
  // It is well-formed YAML, but far more often the output of a program that has failed.
  if (text.trim() === "") throw new ProblemError("bad-text", "the text is empty: delete it, or set it to {}");
  if (format === "json") await checkJson(text);
  else await checkYaml(text);
}

// The parsers are loaded here, because most nodes never need them.

async function checkJson(text: string): Promise<void> {
  try {
    parseJson(text);
  } catch (error) {
    if (!(error instanceof InputError) || error.slug !== "bad-json") throw error;
    // Not all versions of Node.js say where the fault is.
    const { parse } = await import("lossless-json");
    throw placed(
      "JSON",
      error.message,
      placeIn(text, () => parse(text)),
    );
  }
}

function placeIn(text: string, parse: () => unknown): Place {
  try {
    parse();
  } catch (error) {
    return placeAt(text, Number(/ position (\d+)/.exec(String(error))?.[1] ?? text.length));
  }
  return placeAt(text, text.length);
}

interface Place {
  readonly line: number;
  readonly column: number;
}

function placeAt(text: string, offset: number): Place {
  const before = text.slice(0, offset).split("\n");
  return { line: before.length, column: (before.at(-1) ?? "").length + 1 };
}

function placed(format: string, why: string, { line, column }: Place): ProblemError {
  return new ProblemError("bad-text", `line ${line}, column ${column}: ${why}`, { members: { format, line, column } });
}

async function checkYaml(text: string): Promise<void> {
  const { Lexer, parseAllDocuments } = await import("yaml");
  if (isDeep(new Lexer().lex(text)))
    throw new InputError("too-deep", `YAML may nest ${DEPTH_MAX} deep; this goes deeper`);
  for (const { errors } of parseAllDocuments(text, { prettyErrors: false })) {
    const [error] = errors;
    if (error) throw placed("YAML", error.message, placeAt(text, error.pos[0]));
  }
}

/** The parser is recursive. When its stack is full, which takes some 800 levels, the whole process may end. */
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
