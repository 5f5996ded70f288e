import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import * as Y from "yjs";
import { z } from "zod";
import { NodeClient } from "../../../src/cli/framework/http-client.ts";
import { inTemporaryDirectory } from "../../../src/cli/framework/temporary.ts";
import { differences } from "../../../src/cli/restore/export-diff.ts";
import type { RestoreOptions } from "../../../src/cli/restore/options.ts";
import { RestorePlan } from "../../../src/cli/restore/plan.ts";
import { writeChanges } from "../../../src/cli/restore/writes.ts";
import { defineApp, map } from "../../../src/client/app/index.ts";
import { connect, type Starling } from "../../../src/client/index.ts";
import type { Offline } from "../../../src/client/offline/types.ts";
import type { Bucket, Counter, Hold, MapOf, Register } from "../../../src/client/types.ts";
import { outcomeOf } from "../../api/s3/client.ts";
import { BUCKET, HOUR_MS, syncDevice, wallMs } from "../serial-order/clients.ts";
import { type Clients, NODE_URL, send, starling } from "./clients.ts";
import { OBJECTS } from "./records.ts";

// How the rows of ways.ts use each interface.

/** Changes the record at `key`. Throws if the change is refused. */
export type Change = (clients: Clients, key: string) => Promise<unknown>;

export const inOrder =
  (...changes: Change[]): Change =>
  async (clients, key) => {
    for (const change of changes) await change(clients, key);
  };

/** Replaces `KEY` by the key, `PATH` by the bucket and the key, `CONFLICT` by the id of the record's conflict, and
 *  `EARLIER` by the time an hour ago. */
async function filled(clients: Clients, key: string, text: string): Promise<string> {
  const conflict = text.includes("CONFLICT") ? (await read(clients, key)).header("starling-conflict") : "";
  const earlier = new Date(wallMs(clients.cluster) - HOUR_MS).toISOString();
  const values: Record<string, string> = { KEY: key, PATH: `${BUCKET}/${key}`, CONFLICT: conflict, EARLIER: earlier };
  return text.replace(/\b(?:KEY|PATH|CONFLICT|EARLIER)\b/g, (name) => values[name] ?? name);
}

/** Edits the text of a value, as a program does that keeps all digits. */
const edited = (text: string): string => text.replace("shown-name", "new");

async function read(clients: Clients, key: string): Promise<{ text: string; header(name: string): string }> {
  const { text, headers } = await send(clients, `GET /v1/kv/${BUCKET}/${key}?int=string`);
  return { text, header: (name) => headers.get(name) ?? "" };
}

// ---- HTTP

/** What a write takes from a plain read: the header of its request, and that of the read's response. */
const BASES = { ifMatch: ["if-match", "etag"], context: ["starling-context", "starling-context"] } as const;
type Basis = keyof typeof BASES;

/** Stands for the value that was read, with another name. */
export const EDITED = "EDITED";

export function http(line: string, body?: string | object, options: { basis?: Basis; type?: string } = {}): Change {
  return async (clients, key) => {
    const { basis, type } = options;
    const { text, header } = await read(clients, key);
    const headers = {
      ...(basis && { [BASES[basis][0]]: header(BASES[basis][1]) }),
      ...(type && { "content-type": type }),
    };
    const given = typeof body === "object" ? await filled(clients, key, JSON.stringify(body)) : body;
    await send(clients, await filled(clients, key, line), given === EDITED ? edited(text) : given, headers);
  };
}

export const ops = (op: object, basis?: Basis): Change => http("POST /v1/ops/PATH", { ops: [op] }, basis && { basis });

export const patch = (change: object, basis?: Basis): Change =>
  http("PATCH /v1/kv/PATH", change, { type: "application/merge-patch+json", ...(basis && { basis }) });

export function batch(item: Record<string, unknown>, basis?: Basis): Change {
  return async (clients, key) => {
    const { text, header } = await read(clients, key);
    const value = item.value === EDITED && {
      value: { $b64: false, text: edited(text), contentType: "application/json" },
    };
    const items = [{ bucket: BUCKET, key, ...item, ...value, ...(basis && { [basis]: header(BASES[basis][1]) }) }];
    const reply = await send(clients, "POST /v1/batch", { items });
    if (JSON.parse(reply.text).results[0].problem) throw new Error(reply.text);
  };
}

export const updateDocument: Change = async ({ fetch }, key) => {
  const document = new Y.Doc();
  document.getText("other").insert(0, "new");
  const body = new Uint8Array(Y.encodeStateAsUpdate(document));
  const headers = { "content-type": "application/vnd.yjs.update" };
  const response = await fetch(`${NODE_URL}/v1/documents/${BUCKET}/${key}`, { method: "POST", headers, body });
  if (!response.ok) throw new Error(await response.text());
};

/** Resolves the record's conflict, and passes its id to `undo`. */
export const afterResolving =
  (undo: (id: string) => Change): Change =>
  async (clients, key) => {
    const id = await filled(clients, key, "CONFLICT");
    await inOrder(http(`POST /v1/conflicts/${id}/resolve`, { take: "shown" }), undo(id))(clients, key);
  };

// ---- import and restore

const exported = async (clients: Clients, key: string): Promise<string> =>
  (await send(clients, `GET /v1/export?bucket=${BUCKET}&prefix=${key}`)).text.trim();

type Importer = (clients: Clients, line: string) => Promise<unknown>;

export const IMPORTERS: Readonly<Record<"http" | "client" | "cli", Importer>> = {
  http: (clients, line) => send(clients, "POST /v1/import", line, { "content-type": "application/x-ndjson" }),
  client: (clients, line) => connected(clients).import([line]),
  cli: (_, line) => withFile("records.ndjson", line, (file) => starling("import", file)),
};

export const importNew =
  (importer: Importer): Change =>
  (clients, key) =>
    importer(clients, JSON.stringify({ bucket: BUCKET, key, value: { name: "new" } }));

export const importEdited =
  (importer: Importer): Change =>
  async (clients, key) =>
    importer(clients, edited(await exported(clients, key)));

async function* linesOf(text: string): AsyncGenerator<string> {
  if (text !== "") yield text;
}

/** Does what `restore --bucket --changed` does once it has exported the backup, which is from before `damage`. */
export const restoreAfter =
  (damage: Change): Change =>
  async (clients, key) => {
    const backup = await exported(clients, key);
    await damage(clients, key);
    const now = await exported(clients, key);
    const plan = new RestorePlan({ bucket: BUCKET, changed: true } as RestoreOptions, "a few lines need no file");
    for await (const difference of differences(linesOf(backup), linesOf(now))) plan.add(difference);
    const { refusal } = await writeChanges(new NodeClient(NODE_URL), { bucket: BUCKET, prefix: key }, plan, "a test");
    if (refusal) throw new Error(refusal);
  };

// ---- Redis and S3

/** @param line commands with `; ` between them. `@s` and `@ms` stand for the time in an hour. */
export function redis(line: string): Change {
  return async (clients, key) => {
    const inAnHour = Math.round(wallMs(clients.cluster) + HOUR_MS);
    const timed = line.replace("@ms", `${inAnHour}`).replace("@s", `${Math.round(inAnHour / 1_000)}`);
    const commands = (await filled(clients, key, timed)).split("; ");
    const replies = await clients.simulate(() => clients.redis.pipeline(...commands));
    const error = replies.find((reply) => /^-[A-Z]/.test(String(reply)));
    if (error) throw new Error(String(error));
  };
}

/** @param line as in `PUT ?tagging`. `KEY` in the body and the headers stands for the key. */
export function s3(line: string, body?: string, headers: Record<string, string> = {}): Change {
  return async (clients, key) => {
    const [method, query = ""] = line.split(" ");
    const path = query === "?delete" ? `/${OBJECTS}` : `/${OBJECTS}/${key}`;
    const named = Object.fromEntries(Object.entries(headers).map(([name, text]) => [name, text.replace("KEY", key)]));
    const reply = await clients.simulate(() =>
      clients.s3.ask(`${method} ${path}${query}`, body?.replace("KEY", key), named),
    );
    if (reply.status >= 300) throw new Error(outcomeOf(reply));
  };
}

export const uploadInParts: Change = ({ s3: client, simulate }, key) =>
  simulate(async () => {
    const [path, part] = [`/${OBJECTS}/${key}`, Buffer.from("new")];
    const upload = await client.begin(path);
    await client.ask(`PUT ${path}?uploadId=${upload}&partNumber=1`, part);
    await client.complete(path, upload, [part]);
  });

// ---- the client library

type Value = { readonly name: string };
type Fields = MapOf<{ name: Register<string>; info: Register<Value>; n: Counter; free: Counter }>;

/** A row names its record by the type that it has. */
interface Keys {
  readonly register: Register<Value>;
  readonly map: Fields;
  readonly hold: Hold;
}

export const connected = ({ fetch }: Clients): Starling => connect({ nodes: [NODE_URL], fetch });

/** The same key under each of its types. `hold` is another key. */
type Named = { readonly [K in keyof Keys]: K };
const namesOf = (key: string): Named => ({ register: key, map: key, hold: `hold-${key}` as string }) as Named;

export const client =
  (change: (bucket: Bucket<Keys>, keys: Named) => Promise<unknown>): Change =>
  (clients, key) =>
    change(connected(clients).bucket<Keys>(BUCKET), namesOf(key));

/** A client of an application that declares only the member `name`. */
export function declared(kind: "register" | "map", change: Parameters<typeof client>[0]): Change {
  const value = z.object({ name: z.string() });
  const record = kind === "register" ? value : map({ name: z.string(), info: value });
  const app = defineApp({ buckets: { [BUCKET]: { records: { "dev-": record } } } });
  return (clients, key) =>
    change(connected(clients).bucket(app.buckets[BUCKET]) as unknown as Bucket<Keys>, namesOf(key));
}

export const offline =
  (change: (copy: Offline<Keys>, keys: Named) => Promise<unknown>): Change =>
  (clients, key) =>
    clients.simulate(async () => {
      const { copy } = clients.phone;
      if (!copy.isLoaded) await syncDevice(clients);
      await change(copy as unknown as Offline<Keys>, namesOf(key));
      await syncDevice(clients);
      const [refused] = copy.refused;
      await refused?.dismiss();
      if (refused) throw new Error(refused.detail);
    });

// ---- the CLI

function withFile(name: string, text: string, use: (file: string) => Promise<void>): Promise<void> {
  return inTemporaryDirectory("starling-ways-", async (directory) => {
    await writeFile(join(directory, name), text);
    await use(join(directory, name));
  });
}

/** In `line`, `RECORD` stands for the bucket and the key, `CONTEXT` for that of a plain read, and `FILE` for a file. */
export function cli(line: string): Change {
  return async (clients, key) => {
    const { text, header } = await read(clients, key);
    const words = (await filled(clients, key, line.replace("RECORD", `${BUCKET} KEY`))).split(" ");
    await withFile("new.txt", "new", (file) => {
      const values: Record<string, string> = { FILE: file, CONTEXT: header("starling-context"), EDITED: edited(text) };
      return starling(...words.map((word) => values[word] ?? word));
    });
  };
}
