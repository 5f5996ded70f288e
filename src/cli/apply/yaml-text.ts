import { isLosslessNumber, isNumber, isSafeNumber, LosslessNumber } from "lossless-json";
import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  parseDocument,
  type ScalarTag,
  stringify,
  visit,
} from "yaml";
import { CliError, EXIT } from "../framework/exit.ts";
import type { Path } from "./mistakes.ts";

// Reads and writes a configuration as YAML. JSON is read by the same parser, which knows each value's line and refuses duplicate keys.

export interface ParsedText {
  readonly configuration: unknown;
  lineOf(path: Path): number | undefined;
}

/** @param name the file's name, for its format and for errors */
export function parseText(name: string, text: string): ParsedText {
  const lineCounter = new LineCounter();
  const schema = name.endsWith(".json") ? "json" : "core";
  const document = parseDocument(text, {
    lineCounter,
    schema,
    stringKeys: true,
    prettyErrors: false,
    logLevel: "error",
  });
  const lineAt = (offset: number): number => lineCounter.linePos(offset).line;
  const [error] = [...document.errors, ...document.warnings];
  if (error) {
    const [start] = error.pos;
    const messages: Readonly<Record<string, string>> = {
      DUPLICATE_KEY: `the key ${/^(?:"[^"]*"|[^:\n]*)/.exec(text.slice(start))?.[0]} appears twice in one object`,
      MULTIPLE_DOCS: "a second document begins here, but a configuration is one document",
    };
    throw new CliError(EXIT.usage, `${name}, line ${lineAt(start)}: ${messages[error.code] ?? error.message}`);
  }
  // An empty file is far more often the output of a failed export than a wish to prune everything.
  if (document.contents === null)
    throw new CliError(EXIT.usage, `${name} is empty: for an empty configuration, write {}`);
  const lineOf = (path: Path): number | undefined => {
    const offset = offsetOf(document, path);
    return offset === undefined ? undefined : lineAt(offset);
  };
  return { configuration: valueIn(document, name), lineOf };
}

function valueIn(document: Document, name: string): unknown {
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
    // An alias has no anchor, or aliases multiply each other.
    throw new CliError(EXIT.usage, `${name}: ${(error as Error).message}`);
  }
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
  return stringify(configuration, { customTags: [EXACT_NUMBER], aliasDuplicateObjects: false, lineWidth: 0 });
}
