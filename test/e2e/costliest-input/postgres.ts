import { serialize } from "pg-protocol";
import type { Outcome, SmallNode } from "./harness.ts";
import { ANSWERED, listOf, overTcp, type ProtocolRow, repeated, row, slow } from "./protocol-row.ts";
import { fill, KIB, MIB, nested, times } from "./shapes.ts";

const MESSAGE_BYTES = 2 * MIB - 100;
const STATEMENT_BYTES = 64 * KIB;
const NUMERIC = 1700;

/** Sends the messages in a new session. The outcome is the first error. */
function send(node: SmallNode, messages: readonly Buffer[]): Promise<Outcome> {
  const all = [serialize.startup({ user: "me" }), ...messages, serialize.sync()];
  let waiting = 1 + all.filter(([type = 0]) => "QS".includes(String.fromCharCode(type))).length;
  let unread: Buffer = Buffer.alloc(0);
  let error: string | undefined;
  return overTcp(node, "postgres", Buffer.concat(all), (piece) => {
    if (piece) unread = Buffer.concat([unread, piece]);
    while (unread.length >= 5 && unread.length > unread.readUInt32BE(1)) {
      const [type, end] = [unread.toString("latin1", 0, 1), 1 + unread.readUInt32BE(1)];
      if (type === "E") error ??= unread.toString("utf8", 5, Math.min(end, 300)).replaceAll("\0", " ");
      if (type === "Z") waiting -= 1;
      unread = unread.subarray(end);
    }
    if (waiting > 0 && (piece || !error)) return null;
    if (!error) return { kind: "answered", detail: "" };
    return { kind: /CXX000|C08P01/.test(error) ? "failed" : "refused", detail: error };
  });
}

const messages = (name: string, expected: RegExp, make: () => readonly Buffer[]): ProtocolRow =>
  row(name, expected, (node) => send(node, make()));
const query = (name: string, expected: RegExp, make: () => string): ProtocolRow =>
  messages(name, expected, () => [serialize.query(make())]);
const bound = (name: string, expected: RegExp, text: string, values: () => (string | Buffer)[]): ProtocolRow =>
  messages(name, expected, () => [
    serialize.parse({ text }),
    serialize.bind({ values: values() }),
    serialize.execute(),
  ]);

/** A SELECT of the longest length, in which an item repeats. */
const select = (item: string, before = "", after = ""): string =>
  fill(STATEMENT_BYTES, item, { before: `select ${before}`, after });

function integers(bytes: 2 | 4, ...values: readonly number[]): Buffer {
  const out = Buffer.alloc(bytes * values.length);
  for (const [at, value] of values.entries()) out.writeIntBE(value, bytes * at, bytes);
  return out;
}

/** Ten bytes that stand for a 1 with 131,068 zeros. */
const HUGE_NUMERIC = integers(2, 1, 32_767, 0, 0, 1);

function binaryList(type: number, item: Buffer): Buffer {
  const count = Math.floor(MESSAGE_BYTES / (4 + item.length));
  return Buffer.concat([integers(4, 1, 0, type, count, 1), repeated(count, [...integers(4, item.length), ...item])]);
}

const TOO_LONG = /C42601 .*at most 65536 characters/;
const TOO_DEEP = /C42601 .*levels deep/;
const NO_MEMORY = /C53200 .*close some/;
const IN_LIST = "select 'a' = any($1)";

export const POSTGRES_ROWS: readonly ProtocolRow[] = [
  query("a statement of many tokens", TOO_LONG, () => fill(MESSAGE_BYTES, ",a", { before: "select a" })),
  query("a statement of brackets", TOO_LONG, () => `select ${nested(MESSAGE_BYTES / 2 - 4, "(", ")")}`),
  query("a long text", TOO_LONG, () => fill(MESSAGE_BYTES, "''", { before: "select '", after: "'" })),
  slow(
    query("a long text with escapes", TOO_LONG, () => fill(MESSAGE_BYTES, "\\n", { before: "select e'", after: "'" })),
  ),
  query("nested comments", ANSWERED, () => `select 1 ${nested(MESSAGE_BYTES / 4 - 4, "/*", "*/")}`),
  slow(query("many empty statements", ANSWERED, () => fill(MESSAGE_BYTES, ";"))),
  query("many statements", /C42601/, () => fill(MESSAGE_BYTES, "a;")),
  slow(query("many commands", ANSWERED, () => fill(MESSAGE_BYTES, "end;"))),
  query("deep brackets", TOO_DEEP, () => `select ${nested(32_000, "(", ")", "1")}`),
  query("deep subqueries", TOO_DEEP, () => nested(4_000, "select * from (", ")", "select 1")),
  query("deep joins", TOO_DEEP, () => `select * from ${nested(32_000, "(", ")", "t")}`),
  query("deep WITH", /C42601/, () => nested(3_000, "with t as(", ")select 1", "select 1")),
  query("deep calls", TOO_DEEP, () => `select ${nested(13_000, "abs(", ")", "1")}`),
  query("deep CASE", TOO_DEEP, () => `select ${nested(2_900, "case when ", " then 1 end", "1")}`),
  query("many signs", TOO_DEEP, () => select("not ", "", "true")),
  query("many operators", /C42601/, () => select("+1", "1")),
  query("many casts", /C42601/, () => select("::int::text", "1")),
  query("many columns", /C42601/, () => select(",1", "1")),
  query("many unions", /C42601/, () => select(" union select 1", "1")),
  query("a long list", ANSWERED, () => select(",1", "1 in (1", ")")),
  bound("many parameters", ANSWERED, `select 'a' in (${times(1_000, (index) => `$${index + 1}`)})`, () =>
    listOf(1_000, () => "v".repeat(2_000)),
  ),
  bound("a list of many items", /C53200/, IN_LIST, () => [fill(MESSAGE_BYTES, ",a", { before: "{a", after: "}" })]),
  bound("a list of spaces", /C22P02/, IN_LIST, () => [fill(MESSAGE_BYTES, " ", { before: "{", after: '"}' })]),
  bound("a binary list of many items", /C53200/, IN_LIST, () => [binaryList(25, Buffer.alloc(0))]),
  bound("a binary list of huge numbers", /C22P02 .*digits/, IN_LIST, () => [binaryList(NUMERIC, HUGE_NUMERIC)]),
  bound("more huge numbers than parameters", /32767 were sent/, "select $1::numeric", () =>
    listOf(32_767, () => HUGE_NUMERIC),
  ),
  bound("a number with many zeros", ANSWERED, "select $1::numeric", () => [
    Buffer.concat([integers(2, 32_767, -32_768, 0, 0), Buffer.alloc(2 * 32_766), integers(2, 1)]),
  ]),
  messages("many long prepared statements", NO_MEMORY, () =>
    listOf(300, (index) => serialize.parse({ name: `s${index}`, text: select(",a", "a") })),
  ),
  messages("many portals with long parameters", NO_MEMORY, () => {
    const values = [`€${"v".repeat(MIB / 2)}`];
    const binds = listOf(300, (index) => serialize.bind({ portal: `p${index}`, values }));
    return [serialize.parse({ text: "select $1" }), ...binds];
  }),
  messages("many portals with large results", NO_MEMORY, () => [
    serialize.parse({ text: "select hex(zeroblob(500000)) from (values (1), (2), (3), (4))" }),
    ...listOf(300, (index) => `p${index}`).flatMap((name) => [
      serialize.bind({ portal: name }),
      serialize.describe({ type: "P", name }),
    ]),
  ]),
  messages("many savepoints", NO_MEMORY, () => [
    serialize.query("begin"),
    ...listOf(70, () => serialize.query(`savepoint €${"s".repeat(MIB)}`)),
  ]),
  messages("a new session has its memory, because the earlier ones have ended", ANSWERED, () => [
    serialize.query("begin"),
    ...listOf(10, () => serialize.query(`savepoint ${"s".repeat(MIB)}`)),
  ]),
];
