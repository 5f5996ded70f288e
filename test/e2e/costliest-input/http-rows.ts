import { EMPTY_ROW, encodeElement, encodeEntry, openRow, planWrite } from "../../../crdt/index.ts";
import { encodeLog } from "../../../src/cluster/backup/archive/contents.ts";
import { requestWeightMax, WEIGHTS } from "../../../src/db/request-limits.ts";
import { weighJson } from "../../../src/db/values/json-scanner.ts";
import { parseActorId } from "../../../src/kernel/ids.ts";
import { sizesOf } from "../../../src/kernel/memory-sizes.ts";
import {
  BODY_BYTES,
  distinctObjects,
  fill,
  JSON_SHAPES,
  KIB,
  longString,
  MIB,
  manyElements,
  manyFields,
  manyItems,
  nameOf,
  nested,
  type Shape,
  times,
  tinyContainers,
  VALUE_BYTES,
  within,
} from "./shapes.ts";

// The costliest inputs of each route that takes a body. test/api/http/costliest-rows.test.ts fails if a route has no row.

export interface Input {
  readonly shape: (bytes: number) => string | Uint8Array;
  /** What the status and the start of the response must match. Left out: any answer or refusal. */
  readonly gets?: RegExp;
  readonly type?: string;
  readonly query?: string;
}

export interface Row {
  /** The size limit of the route's body. */
  readonly bytes: number;
  readonly inputs: Readonly<Record<string, Input>>;
  /** The value of `{id}` in the path. */
  readonly id?: string;
  /** The route closes the connection of a caller that doesn't know the cluster's secret. */
  readonly closes?: true;
}

/** A route whose inputs another test sends. */
export interface Elsewhere {
  readonly test: string;
}

/** Leaves room for the rest of a request. */
const WEIGHT = 0.97 * requestWeightMax({ bodyBytes: BODY_BYTES }, sizesOf());
const OK = /^20\d/;
const TOO_HEAVY = /^413 .*body-too-large.*MiB of memory/;
const TOO_MANY = /^413 .*too-many-/;

const built = new Map<Shape, string>();
const TEMPLATE_BYTES = 256;

/** Builds a large shape once for all routes. */
function shared(shape: Shape): Shape {
  return (bytes) => {
    if (bytes < BODY_BYTES - TEMPLATE_BYTES) return shape(bytes);
    if (!built.has(shape)) built.set(shape, shape(BODY_BYTES - TEMPLATE_BYTES));
    return (built.get(shape) ?? "").padEnd(bytes);
  };
}

/** As much of a shape as the scanner lets through. */
function heaviest(shape: Shape): Shape {
  return (bytes) => shape(Math.min(bytes, Math.floor((MIB * WEIGHT) / weighJson(Buffer.from(shape(MIB))))));
}

/** Each shape of JSON in the place of the template's `@`. */
function anyJson(template = "@", more: Omit<Input, "shape"> = {}, label = template): Record<string, Input> {
  return Object.fromEntries(
    Object.entries(JSON_SHAPES).map(([name, shape]) => [
      `${name} in ${label}`,
      { shape: within(template, shared(shape)), ...more },
    ]),
  );
}

function json(bytes: number, ...templates: string[]): Row {
  return { bytes, inputs: Object.assign(anyJson(), ...templates.map((template) => anyJson(template))) };
}

/** For routes that differ from another one only after the body has been validated. */
const largeJson: Row = {
  bytes: BODY_BYTES,
  inputs: {
    "tiny containers": { shape: within('{"reason":@}', shared(tinyContainers)), gets: TOO_HEAVY },
    "unknown members": { shape: (bytes) => manyFields(bytes / 64), gets: /^400/ },
  },
};

const bytesOnly = (bytes: number, query = ""): Row => ({
  bytes,
  inputs: { bytes: { shape: (size) => "x".repeat(size), type: "application/octet-stream", query, gets: OK } },
});

// ---- operations

const add = (count: number): string => `{"op":"add","elements":[${times(count, String)}]}`;
const update = (field: string, ops: string): string => `{"op":"update","field":"${field}","ops":[${ops}]}`;
const counters = (count: number): string => times(count, (n) => update(nameOf(n), '{"op":"increment"}'));
const underLongPath = (ops: string): string =>
  nested(15, `{"op":"update","field":"${"f".repeat(1_000)}","ops":[`, "]}", ops);

const OPS: Record<string, Input> = {
  ...anyJson('{"ops":[{"op":"assign","value":@}]}'),
  "many operations": { shape: within('{"ops":@}', manyItems('{"op":"clear"}')), gets: TOO_MANY },
  "many operations in maps": {
    shape: within(
      '{"ops":@}',
      manyItems(
        update(
          "f",
          times(1_200, () => '{"op":"clear"}'),
        ),
      ),
    ),
    gets: /^413/,
  },
  "many elements": { shape: within('{"ops":[{"op":"add","elements":@}]}', shared(manyElements)), gets: /^413/ },
  "the most elements": { shape: () => `{"ops":[${add(65_536)}]}`, gets: OK },
  "elements under a long path": { shape: () => `{"ops":[${underLongPath(add(65_536))}]}`, gets: TOO_HEAVY },
};

const MERGE = { type: "application/merge-patch+json" };
const PATCHES: Record<string, Input> = {
  ...anyJson('{"a":@}', MERGE),
  "a million fields": { ...MERGE, shape: () => `{${times(1_000_000, (n) => `"f${n}":1`)}}`, gets: /^413/ },
  "the most fields that are parsed": { ...MERGE, shape: () => manyFields(2.7 * MIB), gets: TOO_MANY },
  "the most fields that are merged": {
    ...MERGE,
    shape: () => `{"a":${manyFields(2.7 * MIB)}}`,
    gets: /value-too-large/,
  },
};

// ---- batches

const item = (action: string, key: string, rest = ""): string =>
  `{"action":"${action}","bucket":"b","key":"${key}"${rest && ","}${rest}}`;
const opsItem = (key: string, ops: string): string => item("ops", key, `"ops":[${ops}]`);
const batchOf = (count: number, each: (n: number) => string): string => `{"items":[${times(count, each)}]}`;
const put = (shape: Shape): Shape => within(`{"items":[${item("put", "k", '"value":@')}]}`, shape);
const puts = (shape: Shape): Shape => {
  return (bytes) => {
    const value = shape(Math.floor(bytes / 1_000) - 64);
    return batchOf(1_000, (n) => item("put", `p${n}`, `"value":${value}`));
  };
};
const DOCUMENT = '{"id":12345,"name":"Ada Lovelace","city":"London","active":true,"score":9.5,"tags":["a","b"]}';
const ATOMIC = { query: "?atomic" };
const edit = (member: string): string =>
  `{"seen":"","edits":{"device":"d","marks":{}},"items":[${item("delete", "k", `"edit":{"id":1,"n":1,${member}}`)}]}`;

const BATCHES: Record<string, Input> = {
  ...anyJson(`{"items":[${item("put", "k", '"value":@')}]}`, {}, "a put"),
  "many items": { shape: within('{"items":@}', manyItems(item("get", "k"))), gets: TOO_MANY },
  "the most tiny containers": { shape: heaviest(put(tinyContainers)), gets: OK },
  "the most distinct objects": { shape: heaviest(put(distinctObjects)), gets: OK },
  "the most objects with a number as name": { shape: heaviest(put(manyItems('{"34":0}'))), gets: OK },
  "the most numbers that grow": { shape: heaviest(put(manyItems("1e20"))), gets: OK },
  "the most unknown members": { shape: heaviest(manyFields), gets: /^4/ },
  "many escapes and a long number": {
    shape: (bytes) => put((size) => fill(size, "\\n", { before: '[1234567890123456,"', after: '"]' }))(bytes),
    gets: OK,
  },
  "long strings": { shape: puts(longString), gets: /^200 {"results":\[{"status":204/ },
  "ordinary documents": { shape: puts(manyItems(DOCUMENT)), gets: /^200 {"results":\[{"status":204/ },
  "30 large sets": { shape: () => batchOf(30, (n) => opsItem(`s${n}`, add(60_000))), gets: TOO_HEAVY },
  "large sets, atomic": { ...ATOMIC, shape: () => batchOf(5, (n) => opsItem(`s${n}`, add(60_000))), gets: TOO_HEAVY },
  "the most elements": {
    shape: () => batchOf(4, (n) => opsItem(`e${n}`, add(Math.floor(WEIGHT / 4 / (WEIGHTS.element + 16))))),
    gets: /^200 {"results":\[{"status":200/,
  },
  "many operations": { shape: () => batchOf(500, (n) => opsItem(`m${n}`, counters(500))), gets: TOO_HEAVY },
  "the most operations": {
    shape: () => batchOf(Math.floor(WEIGHT / 500 / (WEIGHTS.op + 450)), (n) => opsItem(`m${n}`, counters(500))),
    gets: /^200 {"results":\[{"status":200/,
  },
  "long paths": { shape: () => batchOf(400, (n) => opsItem(`l${n}`, underLongPath(add(250)))), gets: TOO_HEAVY },
  "an edit with many elements": {
    ...ATOMIC,
    shape: within(edit('"unseen":[{"path":[],"elements":@}]'), shared(manyElements)),
    gets: TOO_HEAVY,
  },
  "an edit with many lists of names": {
    ...ATOMIC,
    shape: heaviest(within(edit('"names":@'), manyItems('["1"]'))),
    gets: TOO_HEAVY,
  },
};

// ---- imports

/** The default of `limits.line_bytes`. */
const LINE_BYTES = 32 * MIB;
const LINES = { type: "application/x-ndjson" };
const line = (key: string, type: string, value: string, more = ""): string =>
  `{"bucket":"i","key":"${key}","type":"${type}","value":${value}${more}}`;
const WRITTEN = /^200 .*"refused":0/;
const LINE_TOO_HEAVY = /^200 .*line-too-large.*MiB of memory/;
const elements = (count: number): string => `[${times(count, String)}]`;
const fields = (count: number, value: string): string => `{${times(count, (n) => `"${nameOf(n)}":${value}`)}}`;
const phased = (count: number): string =>
  line("phased", "set", elements(count), ',"until":"2999-01-01T00:00:00Z","rest":{"type":"set","value":[1]}');

const IMPORTS: Record<string, Input> = Object.fromEntries(
  Object.entries<Input>({
    "tiny containers": { shape: within(line("k", "register", "@"), tinyContainers), gets: LINE_TOO_HEAVY },
    "deep nesting": { shape: () => line("k", "register", nested(MIB)), gets: /too-deep/ },
    "a long string": { shape: within(line("k", "register", "@"), longString), gets: LINE_TOO_HEAVY },
    "the longest string": {
      shape: () => line("k", "register", longString(Math.floor(WEIGHT / 6))),
      gets: /value-too-large/,
    },
    "many elements": { shape: within(line("k", "set", "@"), manyItems("1")), gets: LINE_TOO_HEAVY },
    "many fields": { shape: () => line("k", "map", manyFields(4 * MIB)), gets: LINE_TOO_HEAVY },
    "many siblings": { shape: () => line("k", "register", "1", `,"siblings":${manyItems('{"value":1}')(8 * MIB)}`) },
    "large counters": {
      shape: () => line("k", "map", fields(50_000, `{"type":"counter","value":"${2n ** 69n - 64n}"}`)),
      gets: LINE_TOO_HEAVY,
    },
    "the most elements": {
      shape: () => line("set", "set", elements(Math.floor(WEIGHT / (WEIGHTS.element + 16)))),
      gets: WRITTEN,
    },
    "the most fields": {
      shape: () => line("map", "map", fields(Math.floor(WEIGHT / (WEIGHTS.op + 190)), "1")),
      gets: WRITTEN,
    },
    "many elements that expire": { shape: () => phased(150_000), gets: LINE_TOO_HEAVY },
    "many large sets": {
      shape: () => times(5, (n) => `${line(`s${n}`, "set", elements(60_000))}\n`).replaceAll("\n,", "\n"),
      gets: WRITTEN,
    },
    "many lines that are refused": { shape: () => fill(64 * KIB, "{}\n"), gets: /"refused":21845/ },
  }).map(([name, input]) => [name, { ...input, ...LINES }]),
);

// ---- texts and schemas

const YAML = { type: "application/yaml" };
const TEXTS: Record<string, Input> = {
  ...anyJson(),
  ...anyJson("@", YAML, "YAML"),
  "many documents": { ...YAML, shape: (bytes) => fill(bytes, "---\n") },
  "aliases that multiply": {
    ...YAML,
    shape: (bytes) => fill(bytes, (n) => `a${n + 1}: &a${n + 1} [*a${n},*a${n}]\n`, { before: "a0: &a0 [1]\n" }),
  },
};

const ofSchema = (template: string, shape: Shape): Input => ({ shape: () => within(template, shape)(32 * KIB) });
const SCHEMAS: Row = {
  bytes: 256 * KIB,
  inputs: {
    ...anyJson('{"const":@}'),
    "many alternatives": ofSchema(
      '{"anyOf":@}',
      manyItems('{"type":"null","title":"an alternative that accepts only null"}'),
    ),
    "many required members": ofSchema(
      '{"required":@}',
      manyItems((n) => `"${nameOf(n)}"`),
    ),
    "large patterns": ofSchema(
      '{"allOf":@}',
      manyItems((n) => `{"pattern":"${n}a{1,4000}"}`),
    ),
  },
};

const GRANTS = `"grants":[${times(16, (n) => `{"verb":"write","bucketPrefix":"b","keyPattern":"${n}/{teams}/"}`)}]`;
const CASE = `{"verb":"write","record":"b/k","expect":"deny","claims":{"teams":[${times(40, (n) => `"${n}"`)}]}}`;
const ROLES: Row = {
  bytes: 256 * KIB,
  inputs: {
    ...anyJson(
      `{${GRANTS},"cases":[{"verb":"read","record":"b","expect":"deny","claims":{"teams":@}}]}`,
      {},
      "a claim",
    ),
    "the most cases": { shape: () => `{${GRANTS},"cases":[${times(1_000, () => CASE)}]}` },
  },
};

/** A statement has at most 65,536 characters. */
const sql = (before: string, piece: string, after: string): Input => ({
  shape: () => fill(64 * KIB, piece, { before: `{"sql":"${before}`, after: `${after}"}` }),
});
const QUERIES: Record<string, Input> = {
  ...anyJson('{"sql":"SELECT 1","params":@}'),
  "many columns": sql("SELECT ", "1,", "1"),
  "many terms": sql("SELECT ", "1+", "1"),
  "a long list": sql("SELECT 1 IN (", "1,", "1)"),
  "many parentheses": sql("SELECT ", "(", "1"),
};

/** Log entries that each add 60,000 elements to a set. */
function manyEntries(bytes: number): Uint8Array {
  const actor = parseActorId("old@1.00000000");
  const slot = { op: "add", elements: Array.from({ length: 60_000 }, (_, n) => encodeElement(n)) } as const;
  const { adds, removes } = planWrite(openRow(EMPTY_ROW), [{ path: [], slot }], "blind", actor);
  const stamp = { hlc: { ms: 1, counter: 0 }, author: "", suspect: false };
  const body = encodeEntry({ actor, first: 1, bucket: "b", key: "k", adds, removes, stamp });
  const count = Math.floor(bytes / (body.length + 16));
  return encodeLog(Array.from({ length: count }, () => ({ partition: 0, atMs: 1, body })));
}

const SMALL = json(4 * KIB);
const DOCUMENTS: Elsewhere = { test: "protocols.test.ts" };

export const ROWS: Readonly<Record<string, Row | Elsewhere>> = {
  "put /v1/kv/{bucket}/{key}": { bytes: VALUE_BYTES, inputs: anyJson("@", { gets: OK }) },
  "patch /v1/kv/{bucket}/{key}": {
    bytes: BODY_BYTES,
    inputs: {
      ...PATCHES,
      "many operations": {
        shape: within('{"ops":@}', manyItems('{"op":"clear"}')),
        type: "application/vnd.starling.ops+json",
        gets: TOO_MANY,
      },
    },
  },
  "post /v1/ops/{bucket}/{key}": { bytes: BODY_BYTES, inputs: OPS },
  "post /v1/batch": { bytes: BODY_BYTES, inputs: BATCHES },
  "post /v1/import": { bytes: LINE_BYTES, inputs: IMPORTS },
  "post /v1/holds/{bucket}/{key}": largeJson,
  "post /v1/conflicts/{id}/resolve": {
    bytes: BODY_BYTES,
    inputs: {
      ...largeJson.inputs,
      "many values": { shape: heaviest(within('{"values":@}', manyItems('{"path":[""],"value":1}'))), gets: /^4/ },
    },
  },
  "post /v1/conflicts/{id}/undo": largeJson,
  "post /v1/conflicts/resolve": largeJson,
  "post /cluster/conflicts/{id}/resolve": largeJson,
  "post /cluster/conflicts/{id}/undo": largeJson,
  "post /cluster/conflicts/resolve": largeJson,
  "post /v1/documents/{bucket}/{key}": DOCUMENTS,
  "put /v1/documents/{bucket}/{key}": DOCUMENTS,
  "post /v1/documents/{bucket}/{key}/undo": largeJson,
  // A file may have 5 GiB, but a node holds only one part of it at a time.
  "put /v1/files/{bucket}/{key}": bytesOnly(5 * MIB),
  "put /v1/uploads/{bucket}/{key}": bytesOnly(4 * MIB, "?upload=0123456789abcdef&part=0"),
  "post /cluster/offer": {
    bytes: BODY_BYTES,
    inputs: {
      "empty entries": {
        shape: (bytes) => "\0".repeat(bytes),
        type: "application/octet-stream",
        query: "?proof={proof}",
        gets: TOO_HEAVY,
      },
      "many elements": { shape: manyEntries, type: "application/octet-stream", query: "?proof={proof}", gets: OK },
      "many runs": {
        shape: (bytes) => "\n".repeat(bytes),
        type: "application/octet-stream",
        query: "?proof={proof}&runs",
        gets: /^400/,
      },
    },
  },
  "post /v1/query": { bytes: MIB, inputs: QUERIES },
  "put /v1/tables/{id}": json(64 * KIB, '{"bucket":"b","columns":@}'),
  "put /v1/config/texts/{id}": { bytes: 32 * KIB, inputs: TEXTS },
  "put /v1/schemas/{bucket}": SCHEMAS,
  "post /v1/schemas/{bucket}/try": SCHEMAS,
  "put /v1/roles/{id}": ROLES,
  "post /v1/roles/{id}/try": ROLES,
  "put /v1/dev/network": json(64 * KIB, '{"cut":@}'),
  "put /cluster/homes/{id}": json(8 * KIB),
  "post /cluster/invite": { ...json(512), closes: true },
  "post /cluster/gossip/keys": SMALL,
  "post /cluster/join": SMALL,
  "post /cluster/leave": SMALL,
  "post /cluster/nodes/{id}/decommission": { ...SMALL, id: "n" },
  "post /cluster/nodes/{id}/drain": { ...SMALL, id: "n" },
  "post /cluster/nodes/{id}/remove": { ...SMALL, id: "n" },
  "post /cluster/rebalance": SMALL,
  "post /cluster/rebalance/move": SMALL,
  "post /cluster/security": SMALL,
  "post /cluster/security/finalize": SMALL,
  "post /cluster/security/rotate": SMALL,
  "post /cluster/tokens": SMALL,
  "post /cluster/upgrade/finalize": SMALL,
  "post /v1/backup": SMALL,
  "post /v1/buckets/{bucket}/move": SMALL,
  "post /v1/locks/{id}": SMALL,
  "post /v1/login": SMALL,
  "post /v1/policies/{bucket}/simulate": SMALL,
  "post /v1/tokens": SMALL,
  "post /v1/tokens/{id}/renew": SMALL,
  "put /cluster/conflicts/policies": SMALL,
  "put /cluster/declared-buckets-only": SMALL,
  "put /cluster/routing": SMALL,
  "put /v1/buckets/{bucket}": SMALL,
  "put /v1/config/autopilot": SMALL,
  "put /v1/issuers/{id}": SMALL,
  "put /v1/limits/{id}": SMALL,
  "put /v1/locks/{id}": SMALL,
  "put /v1/policies/{bucket}": SMALL,
};

/** For the tests of several requests. */
export const largeSet = (key: string): string => batchOf(1, () => opsItem(key, add(60_000)));
export const LARGE_ADD: string = `{"ops":[${add(60_000)}]}`;
export const gets = (key: string): string => batchOf(1_000, () => item("get", key));
export const HEAVY_JSON: Shape = heaviest(put(tinyContainers));
