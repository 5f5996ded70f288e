import { compareBytes, utf8 } from "../../kernel/bytes.ts";
import { exactText, parseExact } from "../framework/exact-json.ts";
import { preview } from "../output/output.ts";

/** A record that isn't the same in two exports. */
export interface Difference {
  readonly key: string;
  /** The record's line in the current export; null if there is none. */
  readonly now: ExportLine | null;
  /** The record's line in the export of the earlier time; null if there is none. */
  readonly was: ExportLine | null;
}

export interface ExportLine {
  readonly text: string;
  readonly key: string;
  readonly type: string;
  readonly value: unknown;
  readonly contentType?: string | undefined;
  /** True if the line has `expires` or `ttl`. */
  readonly namesExpiry?: boolean;
  /** True if the record may have values of a second type, which its line omits. */
  readonly mayClash?: boolean;
  readonly hasConflict?: boolean;
  /** True if `text` omits values that have expired since the time of the export. */
  readonly isPartlyExpired?: boolean;
}

/** Compares two exports of one bucket, whose lines are in the order of their keys. */
export async function* differences(
  earlier: AsyncIterator<string>,
  now: AsyncIterator<string>,
): AsyncGenerator<Difference> {
  let [old, present] = [await next(earlier), await next(now)];
  while (old || present) {
    const order = old && present ? compareBytes(utf8(old.key), utf8(present.key)) : old ? -1 : 1;
    if (order < 0 && old) yield { key: old.key, now: null, was: old };
    else if (order > 0 && present) yield { key: present.key, now: present, was: null };
    else if (old && present && !isSame(old, present)) yield { key: old.key, now: present, was: old };
    if (order <= 0) old = await next(earlier);
    if (order >= 0) present = await next(now);
  }
}

async function next(lines: AsyncIterator<string>): Promise<ExportLine | null> {
  const { done, value: line } = await lines.next();
  if (done) return null;
  const text = withoutExpired(line);
  const { key, type, value, contentType, ...more } = JSON.parse(text) as ExportLine;
  const hasConflict = "conflict" in more;
  const mayClash = hasConflict && (type === "map" || !("siblings" in more));
  return {
    text,
    key,
    type,
    value,
    contentType,
    namesExpiry: "expires" in more || "ttl" in more,
    mayClash,
    hasConflict,
    isPartlyExpired: text !== line,
  };
}

/** Returns the line without the values that have expired by now. */
function withoutExpired(text: string): string {
  if (!text.includes('"until"')) return text;
  const { bucket, key, expires, ttl, until, rest } = parseExact(text) as Members;
  if (typeof until !== "string" || Date.parse(until) > Date.now()) return text;
  const { until: next, rest: last, ...values } = rest as Members;
  return withoutExpired(exactText({ bucket, key, ...values, expires, ttl, until: next, rest: last }));
}

export function hasExpired({ text }: ExportLine): boolean {
  if (!text.includes('"expires"')) return false;
  const { expires } = JSON.parse(text) as { readonly expires?: string };
  return expires !== undefined && Date.parse(expires) <= Date.now();
}

export function isSame(a: ExportLine, b: ExportLine): boolean {
  return a.text === b.text || comparable(a) === comparable(b);
}

/** Returns a form of the line for comparison. A document's `state` can have other bytes although the document is the same, a conflict's id
 *  isn't part of a record, and `ttl` only says that the bucket has a default. */
export function comparable({ text, type }: ExportLine): string {
  const { conflict: _, ttl: __, state, ...line } = parseExact(text) as { [name: string]: unknown };
  return exactText(type === "document" && "value" in line ? line : { ...line, state });
}

/** The members of a line that aren't visible in its value. */
const BESIDE_VALUE = ["type", "contentType", "min", "max", "expires", "until", "siblings"] as const;

/** Formats the current and the earlier record for display: the value, and whatever else differs. */
export function columnsOf({ now, was }: Difference): [now: string, was: string] {
  const [present, earlier] = [now, was].map((line) => line && (parseExact(line.text) as Members));
  const column = (line?: Members | null, other?: Members | null): string => {
    if (!line) return "–";
    const others = other ? BESIDE_VALUE.filter((name) => exactText(line[name]) !== exactText(other[name])) : [];
    const details = others.map((name) => `${name} ${preview(memberText(line[name]))}`);
    return valueText(line, other) + (details.length > 0 ? ` (${details.join(", ")})` : "");
  };
  return [column(present, earlier), column(earlier, present)];
}

type Members = { readonly [name: string]: unknown };

function memberText(member: unknown): string {
  return typeof member === "string" ? member : member === undefined ? "none" : exactText(member);
}

/** How many characters of a long value are shown before the first difference. */
const CONTEXT_CHARS = 20;

/** Long values that begin alike are shown from where they differ, such as the bounds of a counter in a map. */
function valueText(line: Members, other?: Members | null): string {
  const [text, otherText] = [exactText(line.value), exactText((other ?? line).value)];
  if (text === otherText || preview(text) !== preview(otherText)) return preview(text);
  let at = 0;
  while (text[at] === otherText[at]) at++;
  return `…${preview(text.slice(Math.max(0, at - CONTEXT_CHARS)))}`;
}
