import { spawn } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { BUCKET_KEY } from "../../src/storage/blobs/manifest.ts";
import { freePorts, json, MAIN, RealCluster, until } from "./cluster.ts";
import { type Ended, starlingWith } from "./command.ts";
import { restoreInProcess } from "./restore-command.ts";

// An operator makes mistakes with `restore --bucket`, and the command protects the data.

const COMMAND_MS = 120_000;
let cluster: RealCluster;
let [url, s3, backups, keyFile] = ["", "", "", ""];

beforeAll(async () => {
  cluster = await RealCluster.make(["eu"], { secured: false });
  const [port] = await freePorts(1);
  [url, s3] = [cluster.node("eu").url, `http://127.0.0.1:${port}`];
  [backups, keyFile] = [join(cluster.dir, "backups"), join(cluster.dir, "keys")];
  // With a byte order mark, as some editors save it.
  writeFileSync(keyFile, `\ufeffvault ${randomBytes(32).toString("base64")}\n`, { mode: 0o600 });
  const places = { STARLING_BACKUP_TO: backups, STARLING_SECURITY_KEY_FILE: keyFile };
  await cluster.startAll({ ...places, STARLING_S3_BIND: `127.0.0.1:${port}` });
  await cluster.founded();
});
afterAll(() => cluster.stopAll());

const textOf = ({ code, stdout, stderr }: Ended): string => `${code} ${stdout}${stderr}`;
const printed = async (...args: string[]): Promise<string> =>
  textOf(await starlingWith({ STARLING_NODE: url }, args, COMMAND_MS));
const restore = async (bucket: string, ...more: string[]): Promise<string> =>
  textOf(await restoreInProcess({ STARLING_NODE: url }, ["--from", backups, "--bucket", bucket, ...more]));
const textAt = async (address: string, request?: RequestInit): Promise<string> =>
  (await fetch(address, request)).text();
const countOf = async (bucket: string): Promise<number> =>
  (await textAt(`${url}/v1/export?bucket=${bucket}`)).split("\n").length - 1;

async function fill(bucket: string, count: number, value: unknown): Promise<void> {
  const body = Array.from({ length: count }, (_, i) => JSON.stringify({ bucket, key: `k${i}`, value })).join("\n");
  await textAt(`${url}/v1/import`, { method: "POST", headers: { "content-type": "application/x-ndjson" }, body });
}

/** A moment after all writes so far, and before all later ones. */
async function moment(): Promise<string> {
  const atMs = Date.now() + 1;
  await until("the moment has passed", async () => Date.now() > atMs, 10_000);
  return new Date(atMs).toISOString();
}

test("--exact asks for the backup that the operator forgot, and writes nothing if that goes elsewhere", async () => {
  const elsewhere = join(cluster.dir, "elsewhere");
  await fill("shop", 10, 1);
  await printed("backup", "now");
  await printed("backup", "now", "--to", elsewhere);
  await fill("shop", 110, 1);
  const at = await moment();
  await textAt(`${url}/v1/kv/shop/k1`, { method: "DELETE" });
  const trial = await restore("shop", "--at", at, "--exact", "--dry-run");
  expect(trial).toMatch(/^0 .*1 records would be brought back, 0 would be set back, 0 would be deleted/s);
  expect(trial).toContain(`as of ${at}`);
  expect(trial).not.toContain("expired");
  expect(await printed("restore", "--from", elsewhere, "--bucket", "shop", "--at", at, "--exact")).toMatch(
    /^1 .*went to another archive.*Nothing is written/s,
  );
  expect(await countOf("shop")).toBe(109);
  expect(await restore("shpo")).toMatch(/^3 .*the backups have no bucket shpo/s);
});

test("without --at, deletes count among the writes that are undone, and a restore that changes nothing says why", async () => {
  await fill("undone", 3, 1);
  await printed("backup", "now");
  expect(await restore("undone", "--exact")).toContain("the newest backup may be from after the accident");
  await fill("undone", 1, 2);
  for (const key of ["k1", "k2"]) await textAt(`${url}/v1/kv/undone/${key}`, { method: "DELETE" });
  expect(await restore("undone", "--exact", "--yes")).toMatch(
    /^0 .*3 records were written or deleted after the backup/s,
  );
});

test("backups of another cluster are named as the reason why a fresh backup doesn't help", async () => {
  const other = await RealCluster.make(["us"], { secured: false });
  try {
    await other.startAll({ STARLING_CLUSTER_ID: "other", STARLING_BACKUP_TO: join(other.dir, "backups") });
    await other.founded();
    const args = ["--node", other.node("us").url, "--at", await moment(), "--exact"];
    expect(await restore("shop", ...args)).toMatch(/^1 .*another cluster \(id e2e\) than the live one \(id other\)/s);
    expect(await restore("shop", "--node", other.node("us").url)).toMatch(/^2 .*of another cluster.*--yes/s);
    expect(await restore("shop", "--node", other.node("us").url, "--yes")).toMatch(
      /^0 .*are of the cluster \S+ \(id e2e\), but the node belongs to another one, \S+ \(id other\)/s,
    );
    expect(await restore("shop", "--dry-run")).not.toContain("another one");
  } finally {
    await other.stopAll();
  }
});

test("one of several places that doesn't exist is refused, and one without these backups is named", async () => {
  const mistyped = join(cluster.dir, "bakups");
  expect(await restore("shop", "--from", mistyped)).toMatch(/^3 .*there is no directory \S+bakups/s);
  mkdirSync(mistyped);
  expect(await restore("shop", "--from", mistyped, "--dry-run")).toMatch(/^0 .*bakups has none of these backups/s);
});

test("a time before the first record deletes nothing, and a key that never existed is an error", async () => {
  await textAt(`${s3}/young`, { method: "PUT" });
  const at = await moment();
  await textAt(`${s3}/young/a`, { method: "PUT", body: "one" });
  for (const scope of [[], ["--record", "a"]])
    expect(await restore("young", "--at", at, "--exact", ...scope)).toMatch(/^3 .*kv del.*Nothing is written/s);
  expect(await textAt(`${s3}/young/a`)).toBe("one");
  expect(await restore("young", "--record", "b")).toMatch(/^3 .*has no record b, neither now nor/s);
  expect(await restore("young", "--prefix", "b")).toMatch(/^3 .*has no key that begins with b, neither now nor/s);
  expect(await restore("young", "--record", "")).toMatch(/^2 .*--record needs a key/s);
});

test("objects that a lifecycle rule would delete again at once come back only when it is disabled", async () => {
  await textAt(`${s3}/expiring`, { method: "PUT" });
  for (const key of ["old/a", "new/b"]) await textAt(`${s3}/expiring/${key}`, { method: "PUT", body: "one" });
  await printed("backup", "now");
  const at = await moment();
  for (const key of ["old/a", "new/b"]) await textAt(`${s3}/expiring/${key}`, { method: "DELETE" });
  const setRule = async (status: string): Promise<void> => {
    const rule = `<ID>tidy</ID><Filter><Prefix>old/</Prefix></Filter><Status>${status}</Status><Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>`;
    const body = `<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`;
    expect(await textAt(`${s3}/expiring?lifecycle`, { method: "PUT", body })).toBe("");
  };
  await setRule("Enabled");
  expect(await restore("expiring", "--at", at)).toMatch(/^1 .*rule "tidy" has passed.*old\/a.*Nothing is written/s);
  expect(await textAt(`${s3}/expiring/new/b`)).toContain("NoSuchKey");
  expect(await restore("expiring", "--at", at, "--prefix", "new/")).toMatch(/^0 /);
  await setRule("Disabled");
  expect(await restore("expiring", "--at", at)).toMatch(/^0 /);
  expect(await textAt(`${s3}/expiring/old/a`)).toBe("one");
});

test("what has expired since the moment is named, and a record that was renewed stays", async () => {
  const bound = json("POST", { ops: [{ op: "bound", value: 10, min: 0 }] });
  await textAt(`${url}/v1/ops/brief/seats`, bound);
  await textAt(`${url}/v1/ops/brief/plain`, json("POST", { ops: [{ op: "increment", by: 4 }] }));
  const take = { op: "take", counter: { bucket: "brief", key: "seats" }, by: 3 };
  await textAt(`${url}/v1/holds/brief/ann?ttl=5s`, json("POST", take));
  for (const key of ["renewed", "gone"]) await textAt(`${url}/v1/kv/brief/${key}?ttl=5s`, json("PUT", 1));
  const [soon, rest] = [new Date(Date.parse(await moment()) + 4_000), { value: 1 }];
  const part = { bucket: "brief", key: "part", value: 2, siblings: [rest], until: soon, rest };
  await textAt(`${url}/v1/import`, { ...json("POST", part), headers: { "content-type": "application/x-ndjson" } });
  const at = await moment();
  await textAt(`${url}/v1/kv/brief/renewed?ttl=none`, json("PUT", 2));
  for (const key of ["plain", "part"]) await textAt(`${url}/v1/kv/brief/${key}`, { method: "DELETE" });
  await textAt(`${url}/v1/ops/brief/plain`, bound);
  await until("they have expired", async () => (await countOf("brief")) === 3, 60_000);
  const said = await restore("brief", "--at", at, "--exact", "--yes");
  expect(said).toMatch(/^0 .*2 records of that time have expired since.*: gone, renewed\n/s);
  expect(said).toContain("some values of these records have expired since, and are not restored: part\n");
  expect(said).toContain("these holds of that time have expired since: ann");
  expect([await textAt(`${url}/v1/kv/brief/renewed`), await textAt(`${url}/v1/kv/brief/plain`)]).toEqual(["2", "4"]);
});

test("conflicts are read under the present policy, also if no backup before the moment has it", async () => {
  const read = async (key: string): Promise<unknown> => JSON.parse(await textAt(`${url}/v1/kv/voted/${key}`));
  const lines = ["deleted", "untouched"].map((key) => ({ bucket: "voted", key, value: 2, siblings: [{ value: 1 }] }));
  const body = lines.map((line) => JSON.stringify(line)).join("\n");
  await textAt(`${url}/v1/import`, { method: "POST", headers: { "content-type": "application/x-ndjson" }, body });
  await printed("backup", "now");
  expect(await printed("policy", "set", "voted", "fww", "--reason", "test")).toMatch(/^0 /);
  expect([await read("deleted"), await read("untouched")]).toEqual([1, 1]);
  const at = await moment();
  await textAt(`${url}/v1/kv/voted/deleted`, { method: "DELETE" });
  expect(await restore("voted", "--at", at, "--changed")).toMatch(/^0 .*1 records are brought back, 0 are set back/s);
  expect([await read("deleted"), await read("untouched")]).toEqual([1, 1]);
});

test("conflicts are read under the present policies of their fields", async () => {
  const line = {
    bucket: "ranked",
    key: "k",
    type: "map",
    value: { n: { type: "register", value: 1 } },
    siblings: [{ path: ["n"], value: 2 }],
  };
  const body = JSON.stringify(line);
  await textAt(`${url}/v1/import`, { method: "POST", headers: { "content-type": "application/x-ndjson" }, body });
  await printed("backup", "now");
  const at = await moment();
  expect(await textAt(`${url}/v1/kv/ranked/k`)).toBe('{"n":1}');
  await textAt(`${url}/v1/kv/ranked/k`, { method: "DELETE" });
  expect(await printed("policy", "set", "ranked", "lww", "--field", "n=fww")).toMatch(/^0 /);
  expect(await restore("ranked", "--at", at)).toMatch(/^0 /);
  expect(await textAt(`${url}/v1/kv/ranked/k`)).toBe('{"n":2}');
});

test("an option that is repeated, or that another one would override, is refused", async () => {
  expect(await restore("shop", "--bucket", "carts")).toMatch(/^2 .*--bucket takes one value/s);
  expect(await restore("shop", "--record", "a", "--record", "b")).toMatch(/^2 .*--record takes one value/s);
  expect(await restore("shop", "--record", "a", "--prefix", "b")).toMatch(/^2 .*can't be used together/s);
});

test("a dropped bucket gets its settings back, and a hold that comes back gives nothing back", async () => {
  const settings = { ttl: "1h", type: "counter", quota: "1MiB", history: "7d" };
  // This record is older than the bucket's type.
  await fill("stock", 1, "text");
  await textAt(`${url}/v1/buckets/stock`, json("PUT", settings));
  await textAt(`${url}/v1/ops/stock/seats`, json("POST", { ops: [{ op: "bound", value: 5, min: 0 }] }));
  const take = { op: "take", counter: { bucket: "stock", key: "seats" } };
  await textAt(`${url}/v1/holds/stock/ann?ttl=1h`, json("POST", take));
  await printed("backup", "now");
  expect(await printed("bucket", "drop", "stock", "--confirm", "stock")).toMatch(/^0 /);
  expect(await restore("stock")).toMatch(/^2 .*can be taken again \(seats\).*--yes/s);
  expect(await restore("stock", "--yes")).toMatch(
    /^0 3 records are brought back.*settings are brought back.*seats.*Holds .* give nothing back.*plain values.*ann/s,
  );
  expect(JSON.parse(await textAt(`${url}/v1/buckets/stock`))).toMatchObject(settings);
  expect((await fetch(`${url}/v1/holds/stock/ann`, json("POST", { op: "giveBack" }))).status).toBe(409);
});

test("settings that came and went between two backups are not missed in silence", async () => {
  await textAt(`${url}/v1/buckets/gone`, json("PUT", { ttl: "1h" }));
  await fill("gone", 1, 1);
  const at = await moment();
  await printed("bucket", "drop", "gone", "--confirm", "gone");
  expect(await restore("gone", "--at", at)).toMatch(/^0 1 records .*no backup has settings of this bucket/s);
});

test("settings that changed between the backups around the moment are named, and later ones are not set", async () => {
  await textAt(`${url}/v1/buckets/older`, json("PUT", { ttl: "1h" }));
  for (const bucket of ["older", "later", "steady"]) await fill(bucket, 1, 1);
  await printed("backup", "now");
  await textAt(`${url}/v1/buckets/older`, json("PUT", { ttl: "30d" }));
  const at = await moment();
  await textAt(`${url}/v1/buckets/later`, json("PUT", { ttl: "5s" }));
  await printed("backup", "now");
  for (const bucket of ["older", "later"]) await printed("bucket", "drop", bucket, "--confirm", bucket);
  expect(await restore("older", "--at", at)).toMatch(/^0 .*ttl 1h.*no backup says when. These are the earlier ones/s);
  expect(await restore("later", "--at", at)).toMatch(/^1 .*settings are not brought back.*--ttl 5s/s);
  expect(JSON.parse(await textAt(`${url}/v1/buckets/later`)).ttl ?? null).toBeNull();
  expect(await restore("steady", "--at", at)).not.toContain("settings");
  const into = ["--into", join(cluster.dir, "unsure"), "--cluster.name", "again"];
  expect(await printed("restore", "--from", backups, "--at", at, ...into)).toMatch(
    /^0 .*no backup says when: buckets: later, buckets: older\. /s,
  );
});

test("a document and a record of another type replace each other, and a new document must be deleted first", async () => {
  const write = (key: string, text: string): Promise<string> => printed("doc", "put", "notes", key, text);
  await fill("notes", 1, "plain");
  await printed("backup", "now");
  for (const key of ["anew", "replaced"]) expect(await write(key, "first")).toMatch(/^0 /);
  const at = await moment();
  const { id } = JSON.parse(await textAt(`${url}/v1/kv/notes?all=true`, { method: "DELETE" }));
  await expect.poll(() => textAt(`${url}/v1/operations/${id}`), { timeout: 30_000 }).not.toContain('"state":"running"');
  for (const key of ["anew", "k0"]) await write(key, "second");
  await textAt(`${url}/v1/kv/notes/replaced`, json("PUT", 1));
  expect(await restore("notes", "--at", at, "--changed", "--yes")).toMatch(
    /^1 0 records are brought back, 2 are set back.*documents .*: anew.*kv del/s,
  );
  await printed("kv", "del", "notes", "anew");
  expect(await restore("notes", "--at", at)).toMatch(/^0 1 records are brought back/);
  const lines = (await textAt(`${url}/v1/export?bucket=notes`)).trim().split("\n");
  expect(lines.map((line) => JSON.parse(line).value)).toEqual([{ text: "first" }, "plain", { text: "first" }]);
});

test("deleted objects come back, and later versions stay", async () => {
  const put = (path: string, body = ""): Promise<Response> => fetch(`${s3}/${path}`, { method: "PUT", body });
  const large = "first".repeat(2_000);
  await put("docs");
  await put("docs?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
  for (const key of ["lost", "edited"]) await put(`docs/${key}`, large);
  await printed("backup", "now");
  await fetch(`${s3}/docs/lost`, { method: "DELETE" });
  const second = (await put("docs/edited", "second")).headers.get("x-amz-version-id");
  expect(await restore("docs", "--changed", "--yes")).toMatch(/^0 1 records are brought back, 1 are set back/);
  const paths = ["lost", "edited", `edited?versionId=${second}`];
  expect(await Promise.all(paths.map((path) => textAt(`${s3}/docs/${path}`)))).toEqual([large, large, "second"]);
  expect(await restore("docs", "--changed")).toMatch(/^0 0 records are brought back, 0 are set back/);

  expect(await printed("bucket", "drop", "docs", "--confirm", "docs")).toMatch(/^0 /);
  await restore("docs", "--record", "lost");
  expect([await textAt(`${s3}/docs/lost`), await textAt(`${s3}/docs?versioning`)]).toEqual([
    large,
    expect.stringContaining("Enabled"),
  ]);
});

test("versioning that was enabled later stays, and so does an upload that is under way", async () => {
  await textAt(`${s3}/bills`, { method: "PUT" });
  await textAt(`${s3}/bills/may`, { method: "PUT", body: "one" });
  await printed("backup", "now");
  const body = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
  await textAt(`${s3}/bills?versioning`, { method: "PUT", body });
  await textAt(`${s3}/bills/june?uploads`, { method: "POST" });
  for (const options of [["--exact"], ["--record", BUCKET_KEY]])
    expect(await restore("bills", ...options)).toMatch(
      /^0 .*0 are set back, 0 are deleted.*was off then. It is enabled/s,
    );
  expect(await textAt(`${s3}/bills?versioning`)).toContain("Enabled");
  expect(await textAt(`${s3}/bills?uploads`)).toContain("june");
});

test("temporary files have no plain value, and a signal removes them", async () => {
  await printed("bucket", "encrypt", "vault");
  await fill("vault", 1_000, "TOP-SECRET".repeat(30));
  await fill("diary", 10, "TOP-SECRET");
  await printed("backup", "now");
  await printed("bucket", "drop", "vault", "--confirm", "vault");
  expect(await restore("vault")).toMatch(/^2 .*this command has no key for bucket vault.*--config/s);

  const temporary = join(cluster.dir, "tmp");
  mkdirSync(temporary);
  const args = [MAIN, "restore", "--from", backups, "--bucket", "vault", "--security.key_file", keyFile, "--dry-run"];
  // The command can't end, because this node answers only what it is asked before the private node starts.
  const silent = createServer(({ url: path }, response) => {
    if (path?.startsWith("/v1/policies")) response.end('{"policies":[]}');
  });
  await once(silent.listen(0, "127.0.0.1"), "listening");
  const { port } = silent.address() as AddressInfo;
  const env = { ...process.env, TMPDIR: temporary, STARLING_NODE: `http://127.0.0.1:${port}` };
  const child = spawn(process.execPath, args, { env, stdio: "ignore" });
  const files = (): string[] =>
    readdirSync(temporary, { recursive: true, withFileTypes: true }).flatMap((entry) =>
      entry.isFile() ? [join(entry.parentPath, entry.name)] : [],
    );
  try {
    await until("the private node runs", async () => files().some((path) => path.includes("consensus")), COMMAND_MS);
    child.kill("SIGSTOP");
    expect(files().filter((path) => readFileSync(path).includes("TOP-SECRET"))).toEqual([]);
    child.kill("SIGHUP");
    child.kill("SIGCONT");
    expect(await once(child, "exit")).toEqual([129, null]);
    expect(readdirSync(temporary)).toEqual([]);
  } finally {
    child.kill("SIGKILL");
    silent.close();
  }
  // The drop has closed the bucket's name, and the restore opens it.
  expect(await restore("vault", "--security.key_file", keyFile)).toMatch(/^0 1,?000 records are brought back/);
});

test("after a home is removed, a restore says that records leave its region, and up to when it knows rights", async () => {
  await printed("home", "set", "fresh", "--buckets", "fr-", "--regions", "eu=1", "--shards", "1", "--yes");
  await fill("fr-a", 2, 1);
  expect(await printed("token", "create", "--role", "reader", "--label", "till")).toMatch(/^0 /);
  await printed("backup", "now");
  const at = await moment();
  await printed("backup", "now");
  await printed("bucket", "drop", "fr-a", "--confirm", "fr-a");
  expect(await restore("fr-a", "--at", at, "--dry-run")).not.toContain("region");
  expect(await printed("home", "rm", "fresh", "--yes")).toMatch(/^0 /);
  expect(await restore("fr-a", "--at", at)).toMatch(/^2 .*out of their regions.*--yes/s);
  for (const option of ["--dry-run", "--yes"])
    expect
      .soft(await restore("fr-a", "--at", at, option))
      .toMatch(/^0 .*records of bucket fr-a will be stored in every region, and no longer only in eu/s);

  const removedMs = Date.now();
  await printed("backup", "now");
  const into = ["--into", join(cluster.dir, "new"), "--node.region", "eu", "--tokens", "--security.key_file", keyFile];
  expect(await printed("restore", "--from", backups, "--at", at, ...into)).toMatch(/^2 .*public again.*--yes/s);
  const said = await printed("restore", "--from", backups, "--at", at, ...into, "--yes");
  expect(Date.parse(/withdrawn after (\S+Z)/.exec(said)?.[1] ?? ""), said).toBeGreaterThan(removedMs);
  expect(said).not.toContain("security.clients");
});

test("members who were removed from sets that a role names come back only with a yes", async () => {
  const edit = (key: string, op: string, ...elements: string[]): Promise<string> =>
    textAt(`${url}/v1/ops/club/${key}`, json("POST", { ops: [{ op, elements }] }));
  expect(await printed("role", "set", "member", "write:club/team/{sub in members/}/")).toMatch(/^0 /);
  await edit("members/red", "add", "ada", "cy");
  for (const key of ["members/till", "tags/red"]) await edit(key, "add", "tess");
  await printed("backup", "now");
  const at = await moment();
  await edit("members/red", "remove", "cy");
  for (const key of ["members/till", "tags/red"]) await edit(key, "remove", "tess");
  await printed("backup", "now");

  const dataDir = join(cluster.dir, "club");
  const into = ["restore", "--from", backups, "--at", at, "--into", dataDir, "--security.key_file", keyFile];
  expect(await printed(...into)).toMatch(
    /^2 .*sets under club\/members\/\..*\(2\):\n {2}"cy" in club\/members\/red\n {2}"tess" in club\/members\/till\n.*--yes/s,
  );
  expect(existsSync(dataDir)).toBe(false);

  expect(await restore("club", "--at", at)).toMatch(/^2 .*\(1\):\n {2}"tess" in club\/members\/till\n.*--yes/s);
  expect(await countOf("club")).toBe(1);
  expect(await restore("club", "--at", at, "--changed", "--yes", "--json")).toMatch(
    /^0 .*"memberships":\{"count":2,"first":\[\{"bucket":"club","key":"members\/red","member":"cy"\}/s,
  );
  expect(await countOf("club")).toBe(3);
});

// This can't be undone, so it comes last.
test("commands say that all new buckets are encrypted, and name the plain ones; a restore encrypts objects", async () => {
  await fill("older", 1, 1);
  const put = (address: string, body: string): Promise<string> => textAt(address, { method: "PUT", body });
  const secret = (name: string, bytes = 5_000): string => `SECRET ${name} `.padEnd(bytes, "SECRET ");
  await printed("home", "set", "scanned", "--buckets", "scans", "--regions", "eu=1", "--shards", "2", "--yes");
  await textAt(`${s3}/scans`, { method: "PUT" });
  await put(`${s3}/scans?versioning`, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
  const first = await fetch(`${s3}/scans/large`, { method: "PUT", body: secret("first") });
  const firstVersion = `${s3}/scans/large?versionId=${first.headers.get("x-amz-version-id")}`;
  await put(`${s3}/scans/large`, secret("second"));
  await put(`${s3}/scans/small`, "x");
  const upload = /<UploadId>(.*?)</.exec(await textAt(`${s3}/scans/parts?uploads`, { method: "POST" }))?.[1];
  let parts = "";
  for (const [number, bytes] of [
    [1, 5 * 2 ** 20 + 1],
    [2, 100],
  ]) {
    const address = `${s3}/scans/parts?uploadId=${upload}&partNumber=${number}`;
    const { headers } = await fetch(address, { method: "PUT", body: secret("part", bytes) });
    parts += `<Part><PartNumber>${number}</PartNumber><ETag>${headers.get("etag")}</ETag></Part>`;
  }
  const completion = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`;
  await textAt(`${s3}/scans/parts?uploadId=${upload}`, { method: "POST", body: completion });
  const file = `${url}/v1/files/scans/ada?field=photo`;
  await put(file, secret("file"));
  writeFileSync(keyFile, `* ${randomBytes(32).toString("base64")}\n`, { flag: "a" });
  expect(await printed("bucket", "encrypt")).toMatch(/^2 .*either a bucket or --all-new/);
  expect(await printed("bucket", "rewrap", "--all-new")).toMatch(/^1 .*not encrypted/);
  const said = /^0 .*all new buckets are encrypted at rest; these stay plain: /s;
  expect(await printed("bucket", "encrypt", "--all-new")).toMatch(said);
  expect(await printed("security", "status")).toMatch(said);
  expect(await printed("bucket", "ls")).toMatch(/older\tplain\n.*all others\)\tencrypted/s);
  for (const [name, argument] of [
    ["*", "--all-new"],
    ["vault", "vault"],
  ] as const) {
    expect(await printed("bucket", "rewrap", argument)).toMatch(/^1 .*nothing has changed.*keep that line/s);
    writeFileSync(keyFile, `${name} ${randomBytes(32).toString("base64")}\n`, { flag: "a" });
    expect(await printed("bucket", "rewrap", argument)).toMatch(/^0 /);
  }

  // After a drop the name counts as new, but the backup has plain chunks.
  const addresses = [`${s3}/scans/large`, firstVersion, `${s3}/scans/parts`, `${s3}/scans/parts?partNumber=2`, file];
  const served = (): Promise<string[]> =>
    Promise.all(
      addresses.map(async (address) => {
        const response = await fetch(address);
        const text = await response.text();
        return `${response.ok} ${text.length} ${hash("sha256", text)} ${response.headers.get("etag")}`;
      }),
    );
  const chunks = (): string[] =>
    readdirSync(cluster.dir, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile() && !entry.parentPath.startsWith(backups) && /^[0-9a-f]{60,}$/.test(entry.name))
      .map((entry) => join(entry.parentPath, entry.name));
  const before = await served();
  expect(before.join()).not.toContain("false");
  await printed("backup", "now");
  await printed("bucket", "drop", "scans", "--confirm", "scans");
  // The dropped chunks wait for the garbage collector, and would hide plain ones that come back.
  expect(chunks().length).toBeGreaterThan(8);
  for (const path of chunks()) rmSync(path);
  expect(await restore("scans")).toMatch(/^0 5 records are brought back/);
  expect(await served()).toEqual(before);
  const exported = await textAt(`${url}/v1/export?bucket=scans`);
  expect(await restore("scans", "--exact")).toMatch(/^0 0 records are brought back, 0 are set back, 0 are deleted/);
  expect(await textAt(`${url}/v1/export?bucket=scans`)).toBe(exported);
  // Versions that are added to a living object take another way than whole records.
  await textAt(firstVersion, { method: "DELETE" });
  await textAt(`${s3}/scans/large`, { method: "DELETE" });
  expect(await restore("scans")).toMatch(/^0 1 records are brought back/);
  expect(await served()).toEqual(before);
  expect(await restore("scans", "--changed")).toMatch(/^0 0 records are brought back, 0 are set back/);
  expect(chunks().length).toBeGreaterThan(8);
  expect(chunks().filter((path) => readFileSync(path).includes("SECRET"))).toEqual([]);
});
