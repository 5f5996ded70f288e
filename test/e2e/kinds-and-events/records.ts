import { expect } from "vitest";
import type { TypeName } from "../../../crdt/type-names.ts";
import { content, md5 } from "../../api/s3/client.ts";
import { type Cells, KEPT, leftOut } from "../../core/metadata/kinds-and-events/cells.ts";
import { EXPIRING, type Kind, PLAIN } from "./kind.ts";
import type { Site } from "./site.ts";

// The rows of records: each type with each kind of expiry, conflicts, holds and files.

interface Written {
  readonly name: string;
  readonly write: (site: Site, place: string) => Promise<unknown>;
  /** A part of the value, as a GET answers it. */
  readonly shows: string;
}

const withOps =
  (...ops: object[]): Written["write"] =>
  (site, place) =>
    site.must(`POST /v1/ops/${place}`, { ops });

const inField = (field: string, op: object): object => ({ op: "update", field, ops: [op] });
const TEXT = { "content-type": "text/plain" };

/** A new type doesn't compile until it stands here. */
const TYPES: Record<TypeName, Written> = {
  register: {
    name: "a register",
    write: (site, place) =>
      site.must(`PUT /v1/kv/${place}`, Buffer.from([0, 255, 65]), { "content-type": "image/png" }),
    shows: "\0\xffA",
  },
  counter: {
    name: "a counter",
    write: withOps({ op: "increment", by: "9007199254740993" }),
    shows: "9007199254740993",
  },
  bounded: { name: "a counter with bounds", write: withOps({ op: "bound", value: 9, min: 0, max: 20 }), shows: "9" },
  flag: { name: "a flag", write: withOps({ op: "enable" }), shows: "true" },
  set: { name: "a set", write: withOps({ op: "add", elements: ["a", 1, { $b64: "AP8=" }] }), shows: "AP8=" },
  map: {
    name: "a map",
    write: withOps(
      inField("a", inField("b", { op: "assign", value: { type: "set", value: 1 } })),
      inField("n", { op: "increment" }),
    ),
    shows: '"n":1',
  },
  document: {
    name: "a document",
    write: (site, place) => site.must(`PUT /v1/documents/${place}`, "Agenda", TEXT),
    shows: "Agenda",
  },
};

const SIBLINGS: Written = {
  name: "siblings",
  write: async (site, place) => {
    const context = (await site.must(`PUT /v1/kv/${place}`, "first", TEXT)).headers.get("starling-context") ?? "";
    for (const value of ["tea", "coffee"])
      await site.must(`PUT /v1/kv/${place}`, value, { ...TEXT, "starling-context": context });
  },
  shows: "coffee",
};

interface Shown {
  readonly status: number;
  readonly text: string;
  readonly contentType: string | null;
  readonly type: string | null;
  readonly expires: string | null;
  readonly siblings: readonly string[];
}

export async function recordAt(site: Site, place: string, isDocument = false): Promise<Shown> {
  const record = await site.ask(`GET /v1/kv/${place}?int=string`);
  const { status, text, headers } = isDocument ? await site.ask(`GET /v1/documents/${place}`) : record;
  const conflict = record.headers.get("starling-conflict");
  const { places = [] } = conflict === null ? {} : await site.json(`GET /v1/conflicts/${conflict}`);
  const siblings = (places as { siblings: { value: unknown }[] }[]).flatMap((one) => one.siblings);
  return {
    status,
    text,
    contentType: headers.get("content-type"),
    type: record.headers.get("starling-type"),
    expires: record.headers.get("starling-expires"),
    siblings: siblings.map(({ value }) => JSON.stringify(value)).sort(),
  };
}

const EXPIRIES = [
  { name: "without a TTL", bucket: PLAIN, stage: "after", expires: false },
  { name: "with a TTL of its own", bucket: PLAIN, stage: "before", expires: true },
  { name: "with its bucket's TTL", bucket: EXPIRING, stage: "after", expires: true },
  { name: "without a TTL, in a bucket with a default", bucket: EXPIRING, stage: "before", expires: false },
] as const;

function withEachExpiry(key: string, { name, write, shows }: Written): Kind[] {
  return EXPIRIES.map(({ bucket, stage, expires, ...expiry }) => {
    const place = `${bucket}/${key}-${stage}`;
    return {
      name: `${name} ${expiry.name}`,
      group: name,
      cells: KEPT,
      bucket,
      stage,
      plant: (site) => write(site, place),
      observe: (site) => recordAt(site, place, key === "document"),
      planted: {
        status: 200,
        text: expect.stringContaining(shows),
        expires: expires ? expect.any(String) : null,
        siblings: key === "siblings" ? ['"coffee"', '"tea"'] : [],
      },
    };
  });
}

const inLines = (cell: Cells[keyof Cells]): Partial<Cells> => ({ restoreBucket: cell, dropAndRestore: cell });

const ONE_TYPE = "Of two types at one key, only the one that shows is written again.";
const CLASH: Kind = {
  name: "two types at one key",
  cells: {
    ...KEPT,
    ...inLines(leftOut(ONE_TYPE, /only the winning type comes back/)),
    exportImport: leftOut(ONE_TYPE, /only the winning type/),
  },
  bucket: PLAIN,
  stage: "apart",
  plant: (site) => withOps(site.node.id === "eu1" ? { op: "increment" } : { op: "enable" })(site, `${PLAIN}/clash`),
  hasMet: async (site) => (await site.json("GET /v1/conflicts")).conflicts.length > 0,
  observe: (site) => recordAt(site, `${PLAIN}/clash`),
  planted: { status: 200, siblings: [expect.anything(), expect.anything()] },
};

const take = (site: Site, key: string, by: number): Promise<{ status: number }> =>
  site.ask(`POST /v1/ops/${PLAIN}/${key}`, { ops: [{ op: "take", by }] });

export const ESCROW: Kind = {
  name: "what can still be taken from a counter with bounds",
  cells: {
    ...KEPT,
    restoreInto: leftOut(
      "It is unknown what was taken after the backup, so nobody can take from counters with bounds, unless you add `--reopen`.",
      /nobody can take from these counters with bounds/,
    ),
  },
  bucket: PLAIN,
  async plant(site) {
    await withOps({ op: "bound", value: 9, min: 0 })(site, `${PLAIN}/stock`);
    await withOps({ op: "take", by: 2 })(site, `${PLAIN}/stock`);
  },
  observe: async (site) => ({
    eight: (await take(site, "stock", 8)).status,
    seven: (await take(site, "stock", 7)).status,
  }),
  planted: { eight: 409, seven: 200 },
  isObservedOnce: true,
};

/** The delete has seen only the first increment. Its tombstone stays as long as the counter does. */
const PARTLY_DELETED: Kind = {
  name: "a counter of which a delete has removed a part",
  cells: KEPT,
  bucket: PLAIN,
  isUnreleased: true,
  plant: async (site) => {
    const place = `${PLAIN}/bottles`;
    await withOps({ op: "increment", by: 6 })(site, place);
    const context = (await site.must(`GET /v1/kv/${place}`)).headers.get("starling-context") ?? "";
    await withOps({ op: "increment", by: 1 })(site, place);
    await site.must(`DELETE /v1/kv/${place}`, undefined, { "starling-context": context });
  },
  observe: (site) => site.json(`GET /v1/kv/${PLAIN}/bottles`).then((value) => ({ value })),
  planted: { value: 1 },
};

export const HOLD_PATH = `/v1/holds/${PLAIN}/cart`;
const PLAIN_HOLD = "A hold becomes a plain value, which gives nothing back.";

const HOLD: Kind = {
  name: "a hold",
  cells: {
    ...KEPT,
    ...inLines(leftOut(PLAIN_HOLD, /these holds come back as plain values/)),
    exportImport: leftOut(PLAIN_HOLD, /holds become plain values/),
  },
  bucket: PLAIN,
  plant: async (site) => {
    await withOps({ op: "bound", value: 9, min: 0 })(site, `${PLAIN}/seats`);
    await site.must(`POST ${HOLD_PATH}?ttl=3h`, { op: "take", counter: { bucket: PLAIN, key: "seats" }, by: 2 });
  },
  observe: async (site) => {
    const held = await site.json(`GET /v1/kv/${PLAIN}/seats`);
    await site.ask(`POST ${HOLD_PATH}`, { op: "giveBack" });
    return { held, givenBack: await site.json(`GET /v1/kv/${PLAIN}/seats`) };
  },
  planted: { held: 7, givenBack: 9 },
  isObservedOnce: true,
};

/** It has three chunks, which all differ. */
const PHOTO = content("photo", 2 * 2 ** 20 + 1);
const PHOTO_PATH = `/v1/files/${PLAIN}/person?field=photo`;

const FILE: Kind = {
  name: "a record with a file",
  cells: {
    ...KEPT,
    exportImport: leftOut(
      "An export doesn't have the bytes of files, so another cluster refuses the whole record.",
      /leaves out .*the bytes of files.*has the bytes of file /s,
    ),
  },
  bucket: PLAIN,
  isUnreleased: true,
  plant: async (site) => {
    await withOps(inField("name", { op: "assign", value: "Ada" }))(site, `${PLAIN}/person`);
    await site.must(`PUT ${PHOTO_PATH}&name=me.png`, PHOTO, { "content-type": "image/png" });
  },
  observe: async (site) => {
    const { status, headers, text } = await site.ask(`GET ${PHOTO_PATH}`);
    const record = await site.json(`GET /v1/kv/${PLAIN}/person`);
    return { status, md5: md5(Buffer.from(text, "latin1")), etag: headers.get("etag"), record };
  },
  planted: { status: 200, md5: md5(PHOTO), record: { name: "Ada", photo: { size: PHOTO.length, name: "me.png" } } },
};

export const RECORDS: readonly Kind[] = [
  ...Object.entries({ ...TYPES, siblings: SIBLINGS }).flatMap(([key, written]) => withEachExpiry(key, written)),
  CLASH,
  ESCROW,
  PARTLY_DELETED,
  HOLD,
  FILE,
];
