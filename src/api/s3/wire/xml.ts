import { InputError } from "../../../kernel/assert.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";

// Renders the XML of S3 responses, and parses the XML of requests.

type Leaf = string | number | boolean | undefined;
/** A list repeats its element. A name that begins with `@` is an attribute. */
export interface Xml {
  readonly [name: string]: Leaf | Xml | readonly (Xml | string)[];
}

export const DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n';
export const XML_HEADERS: Readonly<Record<string, string>> = { "content-type": "application/xml" };
const NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/";
/** S3 gives these documents no namespace. */
const BARE: readonly string[] = ["Error", "PostResponse"];
const ENTITIES: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'" };
const ESCAPES = new Map(Object.entries(ENTITIES).map(([name, character]) => [character, `&${name};`]));

/** Control characters are escaped as S3 does it, although XML 1.0 forbids most of them. */
function escaped(text: string): string {
  return text.replace(
    /[&<>"']|[^ -\u{10FFFF}]/gu,
    (character) => ESCAPES.get(character) ?? `&#x${character.charCodeAt(0).toString(16)};`,
  );
}

function element(name: string, value: Xml[string]): string {
  if (value === undefined) return "";
  if (Array.isArray(value)) return value.map((child) => element(name, child)).join("");
  if (typeof value !== "object") return `<${name}>${escaped(String(value))}</${name}>`;
  let [attributes, inner] = ["", ""];
  for (const [field, child] of Object.entries(value))
    if (field.startsWith("@")) attributes += ` ${field.slice(1)}="${escaped(String(child))}"`;
    else inner += element(field, child);
  return `<${name}${attributes}>${inner}</${name}>`;
}

/** Without the declaration. */
export function xmlOf(root: string, content: Xml | string): string {
  return element(
    root,
    BARE.includes(root) || typeof content === "string" ? content : { "@xmlns": NAMESPACE, ...content },
  );
}

export function xmlResponse(
  root: string,
  content: Xml | string,
  headers: Readonly<Record<string, string>> = {},
): BufferedResponse {
  return { status: 200, headers: { ...XML_HEADERS, ...headers }, body: DECLARATION + xmlOf(root, content) };
}

/** An element that a client sent. */
export class Element {
  readonly name: string;
  readonly children: Element[] = [];
  text = "";

  constructor(name: string) {
    this.name = name;
  }

  all(name: string): Element[] {
    return this.children.filter((child) => child.name === name);
  }

  textOf(name: string): string | undefined {
    return this.children.find((child) => child.name === name)?.text;
  }
}

const DEPTH_MAX = 8;
/** The largest request names 10,000 parts, each with its number, its ETag and checksums. */
export const ELEMENTS_MAX = 100_000;
/** The longest text is a key in which each character is escaped. */
const ESCAPED_TEXT_MAX = 65_536;
/** Characters that are read between two pauses. */
const STEP = 32_768;

export function malformed(reason: string): InputError {
  return new InputError("MalformedXML", `the body is not the XML that this call takes: ${reason}`);
}

/** Parses the small documents of S3 requests. DOCTYPE is not supported, so entities can't expand. It yields where other
 *  work may run. Throws InputError `MalformedXML`. */
export function* parseXml(text: string, root: string): Generator<void, Element> {
  const token = /<\?[^<>]*>|<!--.*?-->|<!\[CDATA\[(.*?)\]\]>|<(\/?)(?:[\w.-]+:)?([\w.-]+)(\s[^<>]*|\/)?>|([^<]+)/sy;
  const top = new Element("");
  const open = [top];
  let [elements, pausedAt] = [0, 0];
  while (token.lastIndex < text.length) {
    if (token.lastIndex - pausedAt >= STEP) {
      pausedAt = token.lastIndex;
      yield;
    }
    const [match, raw, slash, name, rest, plain] = token.exec(text) ?? [];
    const parent = open.at(-1) as Element;
    if (match === undefined) throw malformed("a tag is broken, or is a DOCTYPE");
    if (name === undefined) parent.text += raw ?? unescaped(plain ?? "");
    else if (slash) {
      if (open.pop()?.name !== name) throw malformed(`</${name.slice(0, 40)}> has no matching opening tag`);
    } else {
      if (++elements > ELEMENTS_MAX) throw malformed(`it has more than ${ELEMENTS_MAX} elements`);
      const child = new Element(name);
      parent.children.push(child);
      if (!rest?.endsWith("/") && open.push(child) > DEPTH_MAX) throw malformed("elements nest too deep");
    }
  }
  const [only, other] = top.children;
  if (open.length > 1 || other || only?.name !== root) throw malformed(`send exactly one complete <${root}>`);
  return only;
}

function unescaped(text: string): string {
  if (!text.includes("&")) return text;
  if (text.length > ESCAPED_TEXT_MAX)
    throw malformed(`a text with entities has more than ${ESCAPED_TEXT_MAX} characters`);
  return text.replace(/&(?:(\w{2,4});|#(\d{1,7});|#x([0-9a-fA-F]{1,6});)?/g, (_, name, decimal, hex) => {
    if (name !== undefined && Object.hasOwn(ENTITIES, name)) return ENTITIES[name] as string;
    const code = decimal === undefined ? Number.parseInt(hex, 16) : Number(decimal);
    if (!(code <= 0x10ffff)) throw malformed("write & as &amp;");
    if (code >= 0xd800 && code <= 0xdfff) throw malformed("half of a surrogate pair is not a valid character");
    return String.fromCodePoint(code);
  });
}
