import * as Automerge from "@automerge/automerge";
import { encode } from "cbor-x";
import { createEncoder, toUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import * as Y from "yjs";
import type { Ask, Ids } from "./shop.ts";

/** The records that a row asks about. */
export interface Whose extends Ids {
  readonly who: string;
}

/** One way to ask about somebody's records, and what the rules demand of the answer. */
export interface Row {
  readonly route: string;
  readonly verb: "read" | "write" | "resolve";
  ask(whose: Whose): Ask;
  /** The status for a caller whose rules cover other records. With 200, the answer leaves these out or refuses them item by item. */
  readonly others: 200 | 403 | 404;
  /** True if the answer has the records, or says that the write was made. */
  isServed(status: number, text: string, whose: Whose): boolean;
}

const shows: Row["isServed"] = (_, text, { who }) => text.includes(`secret-${who}`);
const names: Row["isServed"] = (_, text, { who }) => text.includes(`cart/${who}/`);
const succeeds: Row["isServed"] = (status) => status < 300;
const has =
  (wanted: RegExp): Row["isServed"] =>
  (_, text) =>
    wanted.test(text);

/** A hold is also refused if it was taken before, or if its counter is in another shard: both come after the check of rights. */
const isTaken = has(/"held"|"key-in-use"|"apart"/);

/** @param path `WHO` stands for the owner's name, and `OPEN`, `SETTLED` and `DELETION` for ids. The same holds in the body */
function row(
  route: string,
  path: string,
  others: Row["others"],
  isServed: Row["isServed"],
  more: Partial<Ask & Pick<Row, "verb">> = {},
): Row {
  const method = route.slice(0, route.indexOf(" ")).toUpperCase();
  const { verb = method === "GET" ? "read" : "write", body, ...rest } = more;
  const ask = (whose: Whose): Ask => {
    const fill = (text: string): string =>
      text.replaceAll(/WHO|OPEN|SETTLED|DELETION/g, (name) => whose[name.toLowerCase() as keyof Whose]);
    const isAsItIs = body === undefined || body instanceof Uint8Array;
    return {
      method,
      path: fill(path),
      body: isAsItIs ? body : fill(typeof body === "string" ? body : JSON.stringify(body)),
      ...rest,
    };
  };
  return { route, verb, ask, others, isServed };
}

function yjsUpdate(): Uint8Array {
  const doc = new Y.Doc();
  doc.getText("more").insert(0, "more");
  return Y.encodeStateAsUpdate(doc);
}

const CART = "shop/cart/WHO";
const KEY = "/v1/kv/{bucket}/{key}";
const DOCUMENT = "/v1/documents/{bucket}/{key}";
const typed = (type: string, body: unknown): Partial<Ask> => ({ body, headers: { "content-type": type } });
const item = { bucket: "shop", key: "cart/WHO/value" };
const putItem = { action: "put", ...item, key: "cart/WHO/new", value: 1 };
const take = (counter: string): Partial<Ask> => ({ body: { op: "take", counter: { bucket: "shop", key: counter } } });
const resolving = (body: unknown) => ({ body, verb: "resolve" }) as const;

const OF_CONFLICTS = ["/v1/conflicts", "/cluster/conflicts"].flatMap((at) => [
  ...["", "?bucket=shop", "?order=age", "?bucket=shop&prefix=cart/WHO/&limit=1"].map((query) =>
    row(`get ${at}`, at + query, 200, shows),
  ),
  row(`get ${at}/summary`, `${at}/summary`, 200, has(/"open":[1-9]/)),
  row(`get ${at}/summary/fields`, `${at}/summary/fields`, 200, has(/"open":[1-9]/)),
  row(`get ${at}/events`, `${at}/events`, 200, has(/"open":[1-9]/)),
  row(`get ${at}/{id}`, `${at}/OPEN`, 404, shows),
  row(`get ${at}/{id}/settled`, `${at}/SETTLED/settled`, 404, shows),
  row(`post ${at}/resolve`, `${at}/resolve?dryRun`, 200, shows, resolving({ take: "shown" })),
  row(`post ${at}/{id}/resolve`, `${at}/OPEN/resolve?dryRun`, 404, shows, resolving({ take: "shown" })),
  row(`post ${at}/{id}/undo`, `${at}/SETTLED/undo?dryRun`, 404, shows, resolving({})),
]);

export const ROWS: readonly Row[] = [
  row("get /v1/kv", "/v1/kv", 200, has(/"bucket":"shop"/)),
  ...["values", "prefix=cart/WHO/&limit=1", "prefix=cart/&delimiter=/"].map((query) =>
    row("get /v1/kv/{bucket}", `/v1/kv/shop?${query}`, 200, names),
  ),
  ...["", "?bucket=shop&prefix=cart/WHO/&limit=1"].map((query) =>
    row("get /v1/invalid-records", `/v1/invalid-records${query}`, 200, names),
  ),
  row("delete /v1/kv/{bucket}", "/v1/kv/shop?prefix=cart/WHO/&dryRun", 403, has(/"records":[1-9]/)),
  row("delete /v1/kv/{bucket}", "/v1/kv/shop?prefix=cart/WHO/none", 403, succeeds),
  row(`get ${KEY}`, `/v1/kv/${CART}/value`, 403, shows),
  row(`get ${KEY}`, "/v1/kv/shop/profile/WHO", 403, shows),
  row(`get ${KEY}`, `/v1/kv/${CART}/value`, 403, (status) => status === 304, { headers: { "if-none-match": "*" } }),
  row(`get ${KEY}`, `/v1/kv/${CART}/value`, 403, succeeds, { method: "HEAD" }),
  row(`put ${KEY}`, `/v1/kv/${CART}/value`, 403, (status) => status === 412, {
    body: 1,
    headers: { "if-none-match": "*" },
  }),
  row(`put ${KEY}`, `/v1/kv/${CART}/new`, 403, succeeds, { body: 1 }),
  row(`patch ${KEY}`, `/v1/kv/${CART}/map`, 403, succeeds, typed("application/merge-patch+json", { a: 1 })),
  row(`delete ${KEY}`, `/v1/kv/${CART}/new`, 403, succeeds),
  row("post /v1/ops/{bucket}/{key}", `/v1/ops/${CART}/count`, 403, succeeds, {
    body: { ops: [{ op: "increment", by: 1 }] },
  }),
  row("post /v1/holds/{bucket}/{key}", `/v1/holds/${CART}/hold?ttl=1h`, 403, isTaken, take("cart/WHO/seats")),
  row("post /v1/holds/{bucket}/{key}", "/v1/holds/shop/cart/ada/WHO?ttl=1h", 403, isTaken, take("cart/WHO/seats")),
  row("post /v1/batch", "/v1/batch", 200, shows, { verb: "read", body: { items: [{ action: "get", ...item }] } }),
  row("post /v1/batch", "/v1/batch", 200, has(/"status":204/), { body: { items: [putItem] } }),
  row("post /v1/batch", "/v1/batch?atomic", 403, has(/"status":204/), { body: { items: [putItem] } }),
  row(
    "post /v1/import",
    "/v1/import",
    200,
    has(/"written":1/),
    typed("application/x-ndjson", { ...item, key: "cart/WHO/new", value: 1 }),
  ),
  ...["", "?bucket=shop", "?bucket=shop&prefix=cart/WHO/"].map((query) =>
    row("get /v1/export", `/v1/export${query}`, 200, shows),
  ),
  ...["", "&prefix=cart/WHO/"].map((query) => row("get /v1/changes", `/v1/changes?bucket=shop${query}`, 200, shows)),
  row("get /v1/explain/{bucket}/{key}", `/v1/explain/${CART}/clash`, 403, shows),
  row("get /v1/history/{bucket}/{key}", `/v1/history/${CART}/value`, 403, shows),
  row(`get ${DOCUMENT}`, `/v1/documents/${CART}/note`, 403, shows),
  row(`get ${DOCUMENT}/history`, `/v1/documents/${CART}/note/history`, 403, has(/"disk"/)),
  row(`get ${DOCUMENT}/events`, `/v1/documents/${CART}/note/events`, 403, names),
  row(
    `post ${DOCUMENT}`,
    `/v1/documents/${CART}/draft`,
    403,
    succeeds,
    typed("application/vnd.yjs.update", yjsUpdate()),
  ),
  row(`put ${DOCUMENT}`, `/v1/documents/${CART}/text`, 403, succeeds, typed("text/plain", "text")),
  row(`delete ${DOCUMENT}`, `/v1/documents/${CART}/gone`, 403, succeeds),
  row(`post ${DOCUMENT}/undo`, `/v1/documents/${CART}/note/undo?dryRun`, 403, succeeds, {
    body: { author: "disk", from: "2020-01-01T00:00:00Z" },
  }),
  row("get /v1/operations/{id}", "/v1/operations/DELETION", 404, shows),
  row("delete /v1/operations/{id}", "/v1/operations/DELETION", 404, (status) => status === 200 || status === 409),
  ...OF_CONFLICTS,
];

/** Routes that holders of rules may call, and that have no row: why not. */
export const WITHOUT_ROW: Readonly<Record<string, string>> = {
  "get /openapi.json": "it is the same for everybody",
  "get /v1/buckets/{bucket}/shards": "it names no key, and test/cluster/placement/routing.test.ts tries its rights",
  "get /v1/login": "it tells of the caller alone",
  "get /v1/receipts/{id}": "only the writer has a receipt, and it names no key",
  "get /v1/files/{bucket}/{key}": "test/db/files/rights.test.ts has a node with chunks",
  "put /v1/files/{bucket}/{key}": "test/db/files/rights.test.ts has a node with chunks",
  "get /v1/uploads/{bucket}/{key}": "test/db/files/rights.test.ts has a node with chunks",
  "put /v1/uploads/{bucket}/{key}": "test/db/files/rights.test.ts has a node with chunks",
  "delete /v1/uploads/{bucket}/{key}": "test/db/files/rights.test.ts has a node with chunks",
  "post /v1/query": "test/db/sql/rules.test.ts has a node with SQL",
  "get /v1/tables": "test/db/sql/rules.test.ts has a node with SQL",
  "get /v1/tables/{id}": "test/db/sql/rules.test.ts has a node with SQL",
};

/** A client of one protocol of editors that asks for somebody's document. */
export interface EditorRow {
  target(who: string): string;
  messages(who: string): readonly Uint8Array[];
  /** The node has refused the document. */
  readonly refusal: RegExp;
}

function hocuspocus(who: string, ...parts: readonly number[]): Uint8Array {
  const out = createEncoder();
  writeVarString(out, `cart/${who}/note`);
  for (const part of parts) writeVarUint(out, part);
  return toUint8Array(out);
}

/** Asks for all that an empty document lacks. */
const SYNC_STEP_1 = [0, 0, 1, 0];

export function automergeMessages(
  documentId: string,
  doc = Automerge.init(),
  state = Automerge.initSyncState(),
): Uint8Array[] {
  const [, data] = Automerge.generateSyncMessage(doc, state);
  return [encode({ type: "join", senderId: "client" }), encode({ type: "request", documentId, data })];
}

export const EDITORS: Readonly<Record<string, EditorRow>> = {
  "y-websocket": {
    target: (who) => `/v1/yjs/shop/cart/${who}/note`,
    messages: () => [Uint8Array.from(SYNC_STEP_1)],
    refusal: /"status":403/,
  },
  hocuspocus: {
    target: () => "/v1/hocuspocus/shop",
    messages: (who) => [hocuspocus(who, 2, 0), hocuspocus(who, ...SYNC_STEP_1)],
    refusal: /lacks the right to read/,
  },
  "automerge-repo": {
    target: () => "/v1/automerge/shop",
    messages: (who) => automergeMessages(who),
    refusal: /doc-unavailable/,
  },
};
