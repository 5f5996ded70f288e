import { BUCKET } from "../serial-order/clients.ts";
import {
  afterResolving,
  batch,
  type Change,
  cli,
  client,
  declared,
  EDITED,
  http,
  IMPORTERS,
  importEdited,
  importNew,
  inOrder,
  offline,
  ops,
  patch,
  redis,
  restoreAfter,
  s3,
  updateDocument,
  uploadInParts,
} from "./changes.ts";
import { assign, inField, type Kind, OBJECTS, type Part } from "./records.ts";

// Each way to change a record, and the parts of the record that it keeps (I18). A change keeps what its author didn't
// see or name. Only a plain overwrite or delete replaces all that its node has. records.ts describes the parts.

/** For each part: true if it stays, and false if it is replaced. A part without an entry isn't checked. */
export type Keeps = Readonly<Partial<Record<Part, boolean>>>;

/** @param entry a name in the lists of entries.ts, and then the variant after a comma
 *  @param keeps `unchanged` if the way leaves such a record as it is, or a part of the message with which it refuses */
export type Way = readonly [entry: string, record: Kind, keeps: Keeps | "unchanged" | RegExp, change: Change];

const PARTS: readonly Part[] = ["ttl", "hidden", "hiddenElsewhere", "unknown", "int64", "file"];
const only = (...kept: Part[]): Keeps => Object.fromEntries(PARTS.map((part) => [part, kept.includes(part)]));
const allBut = (...replaced: Part[]): Keeps => only(...PARTS.filter((part) => !replaced.includes(part)));
const ALL = allBut();
const NOTHING = only();
/** A plain overwrite of the field `name`, or a write whose author has seen all concurrent values. */
const BUT_HIDDEN = allBut("hidden");
const BUT_CONFLICTS = allBut("hidden", "hiddenElsewhere");
const BUT_TTL = allBut("ttl");
/** The hidden value appears, with its own expiry time. */
const ONLY_UNSEEN = only("ttl", "hidden", "hiddenElsewhere");

const NEW = { name: "new" };
const NAME = assign("name", "new");
const TEXT = { type: "text/plain" };
const UPLOAD = { upload: "a-file-of-3-bytes", size: 3, type: "text/plain" };
const UPLOAD_PART = http(`PUT /v1/uploads/PATH?upload=${UPLOAD.upload}&part=0`, "new", TEXT);
const HOLD = { op: "take", counter: { bucket: BUCKET, key: "KEY", path: ["free"] } };
const UNDO = { author: "anonymous", from: "EARLIER" };

const HTTP: readonly Way[] = [
  ["http putRecord", "register", NOTHING, http("PUT /v1/kv/PATH", NEW)],
  ["http putRecord, If-Match", "register", ALL, http("PUT /v1/kv/PATH", EDITED, { basis: "ifMatch" })],
  ["http putRecord, context", "register", ALL, http("PUT /v1/kv/PATH", EDITED, { basis: "context" })],
  ["http putRecord, context, TTL", "register", BUT_TTL, http("PUT /v1/kv/PATH?ttl=1h", EDITED, { basis: "context" })],
  ["http deleteRecord", "register", NOTHING, http("DELETE /v1/kv/PATH")],
  ["http deleteRecord", "map", NOTHING, http("DELETE /v1/kv/PATH")],
  ["http deleteRecord, If-Match", "register", ONLY_UNSEEN, http("DELETE /v1/kv/PATH", undefined, { basis: "ifMatch" })],
  ["http deleteRecord, If-Match", "map", ONLY_UNSEEN, http("DELETE /v1/kv/PATH", undefined, { basis: "ifMatch" })],
  ["http deleteRecord, context", "map", ONLY_UNSEEN, http("DELETE /v1/kv/PATH", undefined, { basis: "context" })],
  ["http deleteKeys", "map", NOTHING, http(`DELETE /v1/kv/${BUCKET}?prefix=KEY`)],
  ["http patchRecord", "mergeable", ALL, patch(NEW)],
  ["http patchRecord", "register", /lossy-number/, patch(NEW)],
  ["http patchRecord", "map", ALL, patch(NEW)],
  ["http patchRecord, removing a member", "mergeable", ALL, patch({ name: null })],
  // Like `removeField`, this is a plain delete of the field.
  ["http patchRecord, removing a field", "map", BUT_HIDDEN, patch({ name: null })],
  ["http patchRecord, inside a field", "map", /lossy-number/, patch({ info: NEW })],
  ["http patchRecord, If-Match", "mergeable", ALL, patch(NEW, "ifMatch")],
  ["http patchRecord, If-Match", "map", ALL, patch(NEW, "ifMatch")],
  ["http patchRecord, context", "map", ALL, patch(NEW, "context")],
  ["http applyOperations, only a TTL", "register", BUT_TTL, http("POST /v1/ops/PATH?ttl=1h", { ops: [] })],
  ["http applyOperations, only a TTL", "map", BUT_TTL, http("POST /v1/ops/PATH?ttl=none", { ops: [] })],
  ["http applyOperations, If-Match", "map", ALL, ops(NAME, "ifMatch")],
  ["http applyOperations, context", "map", ALL, ops(NAME, "context")],
  ["http putFile", "map", ALL, http("PUT /v1/files/PATH?field=scan", "new", TEXT)],
  ["http putFile, in place of the file", "map", allBut("file"), http("PUT /v1/files/PATH?field=photo", "new", TEXT)],
  ["http putUploadPart", "map", "unchanged", UPLOAD_PART],
  ["http hold", "stock", ALL, http("POST /v1/holds/redis/hold-KEY?ttl=1h", HOLD)],
  ["http updateDocument", "document", ALL, updateDocument],
  ["http putDocument", "document", ALL, http("PUT /v1/documents/PATH", "new", TEXT)],
  ["http undoInDocument", "document", ALL, inOrder(updateDocument, http("POST /v1/documents/PATH/undo", UNDO))],
  ["http deleteDocument", "document", NOTHING, http("DELETE /v1/documents/PATH")],
  ["http importRecords", "register", NOTHING, importNew(IMPORTERS.http)],
  ["http importRecords, an edited export", "register", ALL, importEdited(IMPORTERS.http)],
  ["http importRecords, an edited export", "map", ALL, importEdited(IMPORTERS.http)],
];

const OPERATIONS: readonly Way[] = [
  ["op assign", "register", NOTHING, ops({ op: "assign", value: NEW })],
  ["op assign, context", "register", only("ttl", "hidden"), ops({ op: "assign", value: NEW }, "context")],
  ["op update", "map", BUT_HIDDEN, ops(NAME)],
  ["op removeField", "map", BUT_HIDDEN, ops({ op: "removeField", field: "name" })],
  ["op removeField, context", "map", ALL, ops({ op: "removeField", field: "name" }, "context")],
  ["op attach", "map", ALL, inOrder(UPLOAD_PART, ops(inField("scan", { op: "attach", ...UPLOAD })))],
  ["op increment", "map", ALL, ops(inField("n", { op: "increment" }))],
  ["op increment", "counter", ALL, ops({ op: "increment" })],
  ["op decrement", "map", ALL, ops(inField("n", { op: "decrement" }))],
  ["op reset", "map", ALL, ops(inField("n", { op: "reset" }))],
  ["op bound", "map", ALL, ops(inField("free", { op: "bound", value: 9, min: 0 }))],
  ["op take", "stock", ALL, ops(inField("free", { op: "take" }))],
  ["op giveBack", "stock", ALL, ops(inField("free", { op: "giveBack" }))],
  ["op enable", "map", ALL, ops(inField("off", { op: "enable" }))],
  ["op disable", "map", ALL, ops(inField("on", { op: "disable" }))],
  ["op add", "map", ALL, ops(inField("tags", { op: "add", elements: ["c"] }))],
  ["op remove", "map", ALL, ops(inField("tags", { op: "remove", elements: ["a"] }))],
  ["op clear", "map", ALL, ops(inField("tags", { op: "clear" }))],
];

const BATCHES: readonly Way[] = [
  ["http batch", "map", ALL, batch({ action: "ops", ops: [assign("city", "Oslo")] })],
  ["batch put", "register", NOTHING, batch({ action: "put", value: NEW })],
  ["batch put, ifMatch", "register", ALL, batch({ action: "put", value: EDITED }, "ifMatch")],
  ["batch put, context", "register", ALL, batch({ action: "put", value: EDITED }, "context")],
  ["batch ops", "map", BUT_HIDDEN, batch({ action: "ops", ops: [NAME] })],
  ["batch ops, ifMatch", "map", ALL, batch({ action: "ops", ops: [NAME] }, "ifMatch")],
  ["batch ops, context", "map", ALL, batch({ action: "ops", ops: [NAME] }, "context")],
  ["batch delete", "map", NOTHING, batch({ action: "delete" })],
  ["batch delete, ifMatch", "map", ONLY_UNSEEN, batch({ action: "delete" }, "ifMatch")],
  ["batch delete, context", "map", ONLY_UNSEEN, batch({ action: "delete" }, "context")],
];

const SHOWN = { take: "shown" };
const NEW_NAME = { values: [{ path: ["name"], value: "new" }] };

const CONFLICTS: readonly Way[] = Object.entries({ "": "/v1/conflicts", OfCluster: "/cluster/conflicts" }).flatMap(
  ([suffix, path]): Way[] => {
    const resolve = (body: object): Change => http(`POST ${path}/CONFLICT/resolve`, body);
    const undo = afterResolving((id) => http(`POST ${path}/${id}/undo`, {}));
    return [
      [`http resolveConflict${suffix}`, "register", BUT_HIDDEN, resolve(SHOWN)],
      [`http resolveConflict${suffix}`, "map", BUT_CONFLICTS, resolve(SHOWN)],
      [`http resolveConflict${suffix}, a new value`, "register", only("ttl"), resolve({ value: NEW })],
      [`http resolveConflict${suffix}, one field`, "map", BUT_HIDDEN, resolve(NEW_NAME)],
      [`http resolveConflict${suffix}, the proposal`, "mergeable", ALL, resolve({ take: "proposal" })],
      [
        `http resolveConflicts${suffix}`,
        "map",
        BUT_CONFLICTS,
        http(`POST ${path}/resolve?bucket=redis&prefix=KEY`, SHOWN),
      ],
      [`http undoConflict${suffix}`, "register", ALL, undo],
      [`http undoConflict${suffix}`, "map", ALL, undo],
    ];
  },
);

const REDIS: readonly Way[] = [
  ["redis set", "register", NOTHING, redis("SET KEY new")],
  ["redis set", "map", NOTHING, redis("SET KEY new")],
  ["redis set, KEEPTTL", "register", only("ttl"), redis("SET KEY new KEEPTTL")],
  ["redis set, MSET", "register", NOTHING, redis("MSET KEY new")],
  ["redis setnx", "register", "unchanged", redis("SETNX KEY new")],
  ["redis getset", "register", NOTHING, redis("GETSET KEY new")],
  ["redis setex", "register", NOTHING, redis("SETEX KEY 3600 new")],
  ["redis psetex", "register", NOTHING, redis("PSETEX KEY 3600000 new")],
  ["redis getdel", "register", NOTHING, redis("GETDEL KEY")],
  ["redis del", "map", NOTHING, redis("DEL KEY")],
  ["redis getex", "register", BUT_TTL, redis("GETEX KEY EX 3600")],
  ["redis expire", "register", BUT_TTL, redis("EXPIRE KEY 3600")],
  ["redis pexpire", "map", BUT_TTL, redis("PEXPIRE KEY 3600000")],
  ["redis expireat", "map", BUT_TTL, redis("EXPIREAT KEY @s")],
  ["redis pexpireat", "register", BUT_TTL, redis("PEXPIREAT KEY @ms")],
  ["redis persist", "map", BUT_TTL, redis("PERSIST KEY")],
  ["redis incr", "counter", ALL, redis("INCR KEY")],
  ["redis decr", "counter", ALL, redis("DECR KEY")],
  ["redis incrby", "counter", ALL, redis("INCRBY KEY 2")],
  ["redis decrby", "counter", ALL, redis("DECRBY KEY 2")],
  ["redis hset", "map", BUT_HIDDEN, redis("HSET KEY name new")],
  ["redis hmset", "map", BUT_HIDDEN, redis("HMSET KEY name new")],
  ["redis hsetnx", "map", ALL, redis("HSETNX KEY city Oslo")],
  ["redis hdel", "map", BUT_HIDDEN, redis("HDEL KEY name")],
  ["redis hincrby", "map", ALL, redis("HINCRBY KEY n 2")],
  ["redis sadd", "set", ALL, redis("SADD KEY b")],
  ["redis srem", "set", ALL, redis("SREM KEY a")],
  ["redis rename", "register", /has a conflict/, redis("RENAME KEY other-KEY")],
  ["redis rename, and back", "hash", ALL, redis("RENAME KEY other-KEY; RENAME other-KEY KEY")],
  ["redis renamenx, and back", "counter", ALL, redis("RENAMENX KEY other-KEY; RENAMENX other-KEY KEY")],
  ["redis eval", "map", ALL, redis("EVAL redis.call('hincrby',ARGV[1],'n',1) 1 KEY KEY")],
];

const TAGS = "<Tagging><TagSet><Tag><Key>a</Key><Value>new</Value></Tag></TagSet></Tagging>";
const COPY = { "x-amz-copy-source": `/${OBJECTS}/KEY`, "x-amz-metadata-directive": "REPLACE" };

const S3: readonly Way[] = [
  ["s3 object PUT tagging", "object", ALL, s3("PUT ?tagging", TAGS)],
  ["s3 object DELETE tagging", "object", ALL, s3("DELETE ?tagging")],
  ["s3 object PUT acl", "object", ALL, s3("PUT ?acl", "", { "x-amz-acl": "private" })],
  ["s3 object PUT", "object", NOTHING, s3("PUT", "new")],
  ["s3 object PUT, a copy with new metadata", "object", only("file"), s3("PUT", "", COPY)],
  ["s3 object POST uploadId", "object", NOTHING, uploadInParts],
  ["s3 object DELETE", "object", NOTHING, s3("DELETE")],
  ["s3 bucket POST delete", "object", NOTHING, s3("POST ?delete", "<Delete><Object><Key>KEY</Key></Object></Delete>")],
];

type ClientChange = Parameters<typeof client>[0];
const update: ClientChange = (bucket, { register }) =>
  bucket.at(register).update((values) => ({ ...values.find(({ name }) => name === "shown-name"), ...NEW }));
const readAndSet: ClientChange = async (bucket, { register }) => {
  const read = await bucket.at(register).read();
  await read.set({ ...read.value, ...NEW });
};
const setIfUnchanged: ClientChange = async (bucket, { register }) => {
  const read = await bucket.at(register).read();
  await bucket.at(register).set({ ...read.value, ...NEW }, { onlyIf: read });
};
const editInfo: ClientChange = async (bucket, { map }) => {
  const read = await bucket.at(map).read();
  await bucket.at(map).edit((it) => it.info.set({ ...read.value?.info, ...NEW }), { onlyIf: read });
};
const editInfoInBatch: ClientChange = async (bucket, { map }) => {
  const read = await bucket.at(map).read();
  await bucket.edit((at) => at(map, { onlyIf: read }).info.set({ ...read.value?.info, ...NEW }));
};
const hold: ClientChange = (bucket, keys) =>
  bucket.at(keys.hold).hold(bucket.at(keys.map), (it) => it.free.take(), { ttl: "1h" });

// `update` and `read` return all concurrent values of a register, so their writes replace the hidden one too.
const CLIENTS: readonly Way[] = [
  ["record set", "register", NOTHING, client((bucket, { register }) => bucket.at(register).set(NEW))],
  ["record set, onlyIf", "register", BUT_HIDDEN, client(setIfUnchanged)],
  ["record set, onlyIf, declared", "register", BUT_HIDDEN, declared("register", setIfUnchanged)],
  ["record read, and its set", "register", BUT_HIDDEN, client(readAndSet)],
  ["record read, and its set, declared", "register", BUT_HIDDEN, declared("register", readAndSet)],
  ["record update", "register", BUT_HIDDEN, client(update)],
  ["record update, declared", "register", BUT_HIDDEN, declared("register", update)],
  ["record edit", "map", BUT_HIDDEN, client((bucket, { map }) => bucket.at(map).edit((it) => it.name.set("new")))],
  ["record edit, a field that was read", "map", ALL, client(editInfo)],
  ["record edit, a field that was read, declared", "map", ALL, declared("map", editInfo)],
  ["record delete", "map", NOTHING, client((bucket, { map }) => bucket.at(map).delete())],
  ["record hold", "stock", ALL, client(hold)],
  ["record keep", "stock", ALL, client((bucket, keys) => hold(bucket, keys).then(() => bucket.at(keys.hold).keep()))],
  ["record giveBack", "stock", ALL, client((it, keys) => hold(it, keys).then(() => it.at(keys.hold).giveBack()))],
  ["bucket edit", "map", ALL, client((bucket, { map }) => bucket.edit((at) => at(map).n.increment()))],
  ["bucket edit, a field that was read", "map", ALL, client(editInfoInBatch)],
  [
    "bucket edit, declared",
    "map",
    BUT_HIDDEN,
    declared("map", (it, { map }) => it.edit((at) => at(map).name.set("new"))),
  ],
  ["client import", "register", NOTHING, importNew(IMPORTERS.client)],
  ["client import, an edited export", "map", ALL, importEdited(IMPORTERS.client)],
];

type OfflineChange = Parameters<typeof offline>[0];
const setOffline: OfflineChange = (copy, { register }) => copy.at(register).set({ ...copy.at(register).now, ...NEW });
const setOfflineTwice: OfflineChange = (copy, keys) => setOffline(copy, keys).then(() => setOffline(copy, keys));
const editInfoOffline: OfflineChange = (copy, { map }) =>
  copy.at(map).edit((it) => it.info.set({ ...copy.at(map).now?.info, ...NEW }));

// A device receives all concurrent values, and shows them as `siblings`. Its `set` is a plain overwrite, as online.
const OFFLINE: readonly Way[] = [
  ["offline record set", "register", { ...BUT_HIDDEN, ttl: false }, offline(setOffline)],
  ["offline record set, twice", "register", { ...BUT_HIDDEN, ttl: false }, offline(setOfflineTwice)],
  ["offline record edit", "map", BUT_HIDDEN, offline((copy, { map }) => copy.at(map).edit((it) => it.name.set("new")))],
  ["offline record edit, a field that was read", "map", ALL, offline(editInfoOffline)],
  ["offline record delete", "map", NOTHING, offline((copy, { map }) => copy.at(map).delete())],
  ["offline edit", "map", ALL, offline((copy, { map }) => copy.edit((at) => at(map).n.increment()))],
];

const inTags = JSON.stringify([inField("tags", { op: "add", elements: ["c"] })]);
const TAKE_HOLD = cli("hold take RECORD --as redis/hold-KEY --field free --ttl 1h");

const CLI: readonly Way[] = [
  ["cli kv put", "register", NOTHING, cli("kv put RECORD new")],
  ["cli kv put, context", "register", ALL, cli("kv put RECORD EDITED --type application/json --context CONTEXT")],
  ["cli kv del", "map", NOTHING, cli("kv del RECORD")],
  ["cli kv del, context", "map", ONLY_UNSEEN, cli("kv del RECORD --context CONTEXT")],
  ["cli kv set-field", "map", BUT_HIDDEN, cli("kv set-field RECORD name new")],
  ["cli kv set-field, context", "map", ALL, cli("kv set-field RECORD name new --context CONTEXT")],
  ["cli kv remove-field", "map", BUT_HIDDEN, cli("kv remove-field RECORD name")],
  ["cli kv attach", "map", ALL, cli("kv attach RECORD FILE --field scan")],
  ["cli kv expire", "map", BUT_TTL, cli("kv expire RECORD --ttl 1h")],
  ["cli kv ops", "map", ALL, cli(`kv ops RECORD ${inTags}`)],
  ["cli kv incr", "counter", ALL, cli("kv incr RECORD")],
  ["cli kv decr", "counter", ALL, cli("kv decr RECORD")],
  ["cli kv reset", "counter", only("ttl"), cli("kv reset RECORD")],
  ["cli kv bound", "map", ALL, cli("kv bound RECORD 9 --min 0 --field free")],
  ["cli kv take", "stock", ALL, cli("kv take RECORD --field free")],
  ["cli kv give-back", "stock", ALL, cli("kv give-back RECORD --field free")],
  ["cli kv enable", "flag", ALL, cli("kv enable RECORD")],
  ["cli kv disable", "flag", NOTHING, cli("kv disable RECORD")],
  ["cli kv add", "set", ALL, cli("kv add RECORD b")],
  ["cli kv remove", "set", ALL, cli("kv remove RECORD a")],
  ["cli kv clear", "set", NOTHING, cli("kv clear RECORD")],
  ["cli hold take", "stock", ALL, TAKE_HOLD],
  ["cli hold keep", "stock", ALL, inOrder(TAKE_HOLD, cli("hold keep redis hold-KEY"))],
  ["cli hold give-back", "stock", ALL, inOrder(TAKE_HOLD, cli("hold give-back redis hold-KEY"))],
  ["cli doc put", "document", ALL, cli("doc put RECORD --file FILE")],
  ["cli doc undo", "document", ALL, inOrder(updateDocument, cli("doc undo RECORD --author anonymous --from EARLIER"))],
  ["cli conflicts resolve", "map", BUT_CONFLICTS, cli("conflicts resolve CONFLICT --take shown")],
  ["cli conflicts resolve, a new value", "register", BUT_HIDDEN, cli("conflicts resolve CONFLICT --value EDITED")],
  ["cli conflicts undo", "map", ALL, afterResolving((id) => cli(`conflicts undo ${id}`))],
  ["cli import", "register", NOTHING, importNew(IMPORTERS.cli)],
  ["cli import, an edited export", "register", ALL, importEdited(IMPORTERS.cli)],
  ["cli import, an edited export", "map", ALL, importEdited(IMPORTERS.cli)],
  ["cli restore, after an overwrite", "register", ALL, restoreAfter(http("PUT /v1/kv/PATH", NEW))],
  ["cli restore, after a delete", "register", ALL, restoreAfter(http("DELETE /v1/kv/PATH"))],
  ["cli restore, after an edit", "map", ALL, restoreAfter(http("POST /v1/ops/PATH?ttl=none", { ops: [NAME] }))],
  ["cli restore, after a delete", "map", ALL, restoreAfter(http("DELETE /v1/kv/PATH"))],
];

export const WAYS: readonly Way[] = [HTTP, OPERATIONS, BATCHES, CONFLICTS, REDIS, S3, CLIENTS, OFFLINE, CLI].flat();
