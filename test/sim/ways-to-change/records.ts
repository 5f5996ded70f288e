import { Client as S3Client } from "../../api/s3/client.ts";
import { BUCKET } from "../serial-order/clients.ts";
import type { Clients } from "./clients.ts";

// The records that the ways of ways.ts change. Each has parts that a careless change would lose.

/** - `ttl`: the expiry time.
 *  - `hidden`: a concurrent value that a plain read doesn't show. In a map, it is in the field `name`.
 *  - `hiddenElsewhere`: such a value in another field of a map.
 *  - `unknown`: members that no way names, and that the declaration of the declared client doesn't have.
 *  - `int64`: integers that a JavaScript number would round.
 *  - `file`: the bytes of a file, or of an object of S3. */
export type Part = "ttl" | "hidden" | "hiddenElsewhere" | "unknown" | "int64" | "file";

export type Kind =
  "register" | "mergeable" | "map" | "stock" | "hash" | "counter" | "flag" | "set" | "document" | "object";

export const OBJECTS = "objects";
const INT64 = "1234567890123450123";
const FILE = "the bytes of a photo";
const TTL = "?ttl=5h";
/** The two concurrent values get their TTLs less than this far apart, and all ways run later than this. */
const SAME_EXPIRY_MS = 2_000;

type Write = (clients: Clients, node: string, key: string) => Promise<void>;

interface Start {
  /** The texts by which each part is recognized. */
  readonly parts: Readonly<Partial<Record<Part, readonly string[]>>>;
  /** What all nodes get first. */
  readonly base: readonly Write[];
  /** Two concurrent writes. The second one wins. */
  readonly concurrent?: readonly [hidden: Write, shown: Write];
}

function request(method: string, route: string, query: string, body: string, type = "application/json"): Write {
  return async ({ cluster }, node, key) => {
    const path = `/v1/${route}/${BUCKET}/${key}${query}`;
    const response = await cluster.request(node, { method, path, body, headers: { "content-type": type } });
    if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
  };
}

export const inField = (field: string, op: object): object => ({ op: "update", field, ops: [op] });
export const assign = (field: string, value: unknown): object => inField(field, { op: "assign", value });
const exact = (text: string): object => ({ $b64: false, text, contentType: "application/json" });
const put = (json: string): Write => request("PUT", "kv", TTL, json);
const apply = (...ops: object[]): Write => request("POST", "ops", TTL, JSON.stringify({ ops }));
const json = (name: string): string => `{"name":"${name}","later":"later-member","id":${INT64}}`;

const upload =
  (body: string, headers: Record<string, string> = {}): Write =>
  async ({ cluster }, node, key) => {
    const outcome = await new S3Client(cluster, node).tries(`PUT /${OBJECTS}/${key}`, body, headers);
    if (outcome !== "200") throw new Error(`PUT ${key}: ${outcome}`);
  };

const IN_JSON = { ttl: [], unknown: ["later-member"], int64: [`"id":${INT64}`] };
const IN_FIELDS = { ttl: [], unknown: ["later-member", "later-field"], int64: [`"id":${INT64}`, `"ref":${INT64}`] };
const FIELDS = [
  assign("name", "shown-name"),
  assign("info", exact(json("info"))),
  assign("later", "later-field"),
  assign("ref", exact(INT64)),
  inField("n", { op: "increment", by: 5 }),
  inField("on", { op: "enable" }),
  inField("tags", { op: "add", elements: ["a", "b"] }),
];
const namesOf = (side: string): Write => apply(assign("name", `${side}-name`), assign("owner", `${side}-owner`));
const mapWith = (...more: object[]): Start => ({
  parts: { ...IN_FIELDS, hidden: ["hidden-name"], hiddenElsewhere: ["hidden-owner"], file: [FILE] },
  base: [apply(...FIELDS, ...more), request("PUT", "files", `${TTL}&field=photo`, FILE, "image/jpeg")],
  concurrent: [namesOf("hidden"), namesOf("shown")],
});

const STARTS: Readonly<Record<Kind, Start>> = {
  register: {
    parts: { ...IN_JSON, hidden: ["hidden-name"] },
    base: [],
    concurrent: [put('{"name":"hidden-name"}'), put(json("shown-name"))],
  },
  // The two sides change different members, so a proposal has both changes. It has no large integer.
  mergeable: {
    parts: { ttl: [], unknown: ["later-member"], hidden: ["hidden-name"] },
    base: [put('{"name":"old","later":"later-member"}')],
    concurrent: [
      put('{"name":"hidden-name","later":"later-member"}'),
      put('{"name":"old","later":"later-member","city":"Oslo"}'),
    ],
  },
  map: mapWith(),
  stock: mapWith(inField("free", { op: "bound", value: 90, min: 0, max: 180, sellAlone: true })),
  // A map without a conflict and without a file.
  hash: { parts: IN_FIELDS, base: [apply(...FIELDS)] },
  // The ways change only the last digit.
  counter: { parts: { ttl: [], int64: [INT64.slice(0, -1)] }, base: [apply({ op: "increment", by: INT64 })] },
  flag: { parts: { ttl: [] }, base: [apply({ op: "enable" })] },
  set: { parts: { ttl: [], unknown: ["later-member"] }, base: [apply({ op: "add", elements: ["a", "later-member"] })] },
  document: { parts: { ttl: [] }, base: [request("PUT", "documents", "", "old", "text/plain"), apply()] },
  object: {
    parts: { hidden: ["hidden-name"], unknown: ["later-member"], file: [FILE] },
    base: [],
    concurrent: [
      upload("other bytes", { "x-amz-meta-name": "hidden-name" }),
      upload(FILE, { "x-amz-meta-later": "later-member", "x-amz-tagging": "a=b" }),
    ],
  },
};

export interface Named {
  readonly kind: Kind;
  readonly key: string;
}

/** Writes all records. The concurrent values come from two sides of a network partition. */
export async function createRecords(clients: Clients, records: readonly Named[]): Promise<void> {
  const { cluster, s3 } = clients;
  const writeAll = async (node: string, writesOf: (start: Start) => readonly Write[]): Promise<void> => {
    const writeOne = async ({ kind, key }: Named): Promise<void> => {
      for (const write of writesOf(STARTS[kind])) await write(clients, node, key);
    };
    await Promise.all(records.map(writeOne));
  };
  await s3.ask(`PUT /${OBJECTS}`);
  await writeAll("eu", ({ base }) => base);
  await cluster.converged();
  cluster.cutRegion("us");
  await writeAll("us", ({ concurrent = [] }) => concurrent.slice(0, 1));
  await cluster.kernel.sleep(SAME_EXPIRY_MS / 4);
  await writeAll("eu", ({ concurrent = [] }) => concurrent.slice(1));
  cluster.heal();
  await cluster.converged();
  await cluster.kernel.sleep(2 * SAME_EXPIRY_MS);
}

export interface State {
  /** Changes with each write. */
  readonly version: string;
  readonly expiresMs: number;
  /** What reads return of each part except the TTL. */
  readonly texts: Readonly<Record<Exclude<Part, "ttl">, string>>;
}

export async function stateOf({ http, s3 }: Clients, { kind, key }: Named): Promise<State> {
  const path = `${kind === "object" ? OBJECTS : BUCKET}/${key}`;
  const all = await http("GET", `/v1/kv/${path}?view=record&int=string`);
  const expires = all.headers.get("starling-expires") ?? "";
  const times = { version: `${all.headers.get("etag")} ${expires}`, expiresMs: Date.parse(expires) };
  if (kind === "object") {
    const { headers, text: file } = await s3.ask(`GET /${path}`);
    // The API of records returns the manifests of an object as bytes.
    const manifests = all.text.replace(/(?<="\$b64":")[^"]*/g, (base64) => atob(base64));
    const unknown = headers.get("x-amz-meta-later") ?? "";
    return { ...times, texts: { hidden: manifests, hiddenElsewhere: "", unknown, int64: "", file } };
  }
  const { text } = await http("GET", `/v1/kv/${path}?int=string`);
  const file = STARTS[kind].parts.file ? (await http("GET", `/v1/files/${path}?field=photo`)).text : "";
  return { ...times, texts: { hidden: all.text, hiddenElsewhere: all.text, unknown: text, int64: text, file } };
}

export const partsOf = (kind: Kind): Part[] => Object.keys(STARTS[kind].parts) as Part[];

/** The parts of a record's start that it has in the state `now`. */
export function partsIn(kind: Kind, start: State, now: State): Part[] {
  return partsOf(kind).filter((part) =>
    part === "ttl"
      ? Math.abs(now.expiresMs - start.expiresMs) < SAME_EXPIRY_MS
      : STARTS[kind].parts[part]?.every((text) => now.texts[part].includes(text)),
  );
}
