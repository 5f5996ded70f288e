import { isLosslessNumber, isNumber, isSafeNumber, LosslessNumber, parse } from "lossless-json";
import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  parseDocument,
  type ScalarTag,
  Schema,
  stringify,
  visit,
  type YAMLError,
  YAMLMap,
} from "yaml";
import { CliError, EXIT } from "../framework/exit.ts";
import type { Path } from "./mistakes.ts";

// Reads JSON and YAML files in the strictest modes of their parsers, and writes YAML that reads back equal.

function tagsOf(schema: "core" | "json" | "yaml-1.1", ...types: string[]): Schema["tags"] {
  return new Schema({ schema }).tags.filter(({ tag }) => types.some((type) => tag === `tag:yaml.org,2002:${type}`));
}

/** The values that YAML 1.2 or 1.1 doesn't read as texts. Dates are left out, because JSON has them as texts too. */
const NOT_TEXTS = [...tagsOf("core", "null", "bool", "int", "float"), ...tagsOf("yaml-1.1", "bool", "int", "merge")];

/** Numbers and null are written as in JSON. With `compat`, the parser reports each other value of `NOT_TEXTS`, such as `no`, `010`, or
 *  the missing value in `const: #fff`. */
const YAML_OPTIONS = {
  schema: "failsafe",
  customTags: [...tagsOf("core", "bool"), ...tagsOf("json", "null", "int", "float")],
  compat: NOT_TEXTS,
  merge: true,
  resolveKnownTags: false,
};

export interface ParsedText {
  readonly configuration: unknown;
  lineOf(path: Path): number | undefined;
}

/** Throws a CliError with the file's name and the line. */
export function parseText(name: string, text: string, isJson: boolean = name.endsWith(".json")): ParsedText {
  const refusal = (offset: number, problem: string): CliError =>
    new CliError(EXIT.usage, `${name}, line ${lineAt(text, offset)}: ${problem}`);
  if (isJson && text.trim() !== "") checkJson(text, refusal);
  // The YAML parser also reads JSON, because it knows the position of each value.
  const document = parseDocument(text, {
    ...(isJson ? { schema: "json" } : YAML_OPTIONS),
    stringKeys: true,
    prettyErrors: false,
    logLevel: "error",
  });
  const [error] = [...document.errors, ...document.warnings];
  if (error) throw refusal(error.pos[0], problemOf(error, text));
  // An empty file is far more often the output of a failed export than a wish to prune everything.
  if (document.contents === null)
    throw new CliError(EXIT.usage, `${name} is empty: for an empty configuration, write {}`);
  const lineOf = (path: Path): number | undefined => {
    const offset = offsetOf(document, path);
    return offset === undefined ? undefined : lineAt(text, offset);
  };
  return { configuration: valueIn(document, refusal), lineOf };
}

type Refusal = (offset: number, problem: string) => CliError;

function lineAt(text: string, offset: number): number {
  return text.slice(0, offset).split("\n").length;
}

/** To the YAML parser, a comment and the name after it would be one key. */
function checkJson(text: string, refusal: Refusal): void {
  try {
    parse(text, null, { onDuplicateKey: () => undefined });
  } catch (error) {
    const [, problem = String(error), offset = 0] = /^(.*) at position (\d+)$/s.exec((error as Error).message) ?? [];
    throw refusal(Number(offset), `${problem}. JSON has no comments and no trailing commas, and needs double quotes`);
  }
}

function problemOf({ code, message, pos: [start, end] }: YAMLError, text: string): string {
  if (code === "DUPLICATE_KEY")
    return `the key ${/^(?:"[^"]*"|[^:\n]*)/.exec(text.slice(start))?.[0]} appears twice in one object`;
  if (code === "MULTIPLE_DOCS") return "a second document begins here, but a configuration is one document";
  if (!message.startsWith("Value may be parsed as")) return message;
  const value = text.slice(start, end).trim();
  return value === ""
    ? "a value is missing. Write null for none, and put a text that begins with # in quotes"
    : `${value} is ambiguous. Write "${value}" for a text, and write true, false, null and numbers as in JSON`;
}

function valueIn(document: Document, refusal: Refusal): unknown {
  // A schema may name an id with 19 digits.
  visit(document, {
    Scalar(_, node) {
      const { value, source = "" } = node;
      if (typeof value === "number" && isNumber(source) && !isSafeNumber(source))
        node.value = new LosslessNumber(source);
    },
  });
  try {
    return document.toJS();
  } catch (error) {
    // An alias has no anchor, aliases multiply each other, or `<<` has no mapping.
    const { message } = error as Error;
    throw refusal(offsetOfFailure(document, message), message);
  }
}

/** The errors of `toJS` have no position. Returns that of the innermost member whose conversion fails with this message. */
function offsetOfFailure(document: Document, message: string): number {
  let offset = 0;
  visit(document, {
    Pair(_, pair) {
      try {
        Object.assign(new YAMLMap(), { items: [pair] }).toJS(document);
        return visit.SKIP;
      } catch (error) {
        if ((error as Error).message === message && isNode(pair.key)) offset = pair.key.range?.[0] ?? offset;
        return undefined;
      }
    },
  });
  return offset;
}

/** Where the path's last key or element begins. If the file lacks a member of an item, where that item begins. */
function offsetOf(document: Document, path: Path): number | undefined {
  let node: unknown = document.contents;
  let offset: number | undefined;
  for (const [depth, step] of path.entries()) {
    if (isAlias(node)) node = node.resolve(document);
    const pair = isMap(node) ? node.items.find(({ key }) => isScalar(key) && key.value === step) : undefined;
    const start = pair?.key ?? (isSeq(node) ? node.items[Number(step)] : undefined);
    if (!isNode(start)) return depth < 2 ? undefined : offset;
    [node, offset] = [pair ? pair.value : start, start.range?.[0]];
  }
  return offset;
}

const EXACT_NUMBER: ScalarTag = {
  tag: "tag:yaml.org,2002:float",
  default: true,
  identify: isLosslessNumber,
  resolve: (digits) => new LosslessNumber(digits),
  stringify: ({ value }) => String(value),
};

export function yamlOf(configuration: unknown): string {
  return stringify(configuration, {
    customTags: [EXACT_NUMBER],
    compat: NOT_TEXTS,
    aliasDuplicateObjects: false,
    lineWidth: 0,
    // The library's other ways to write a text with several lines can change its white space.
    blockQuote: false,
    singleQuote: false,
    doubleQuotedAsJSON: true,
  });
}
