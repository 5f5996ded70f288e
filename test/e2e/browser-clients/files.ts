import { createHash, randomBytes } from "node:crypto";
import { appendFileSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, expect, test } from "vitest";
import { FRAGMENT_BYTES_MIN, PART_BYTES } from "../../../src/client/files.ts";
import { type AttachedFile, type Attachment, connect, type MapOf, type Register } from "../../../src/client/index.ts";
import { openOn } from "../../../src/client/offline/offline.ts";
import type { Offline } from "../../../src/client/offline/types.ts";
import * as nodeLimits from "../../../src/db/values/file-values.ts";
import { MemoryDevice } from "../../client/offline/memory-device.ts";
import { rngFor } from "../../seed.ts";
import { CHROMIUM, openProfile } from "../browser.ts";
import { json } from "../cluster.ts";
import { bundled, serveFiles, wayTo } from "../offline-browser.ts";
import { cluster } from "./nodes.ts";

// Files of the online and the offline client, against two real nodes.

/** The default has four parts: one for each interruption, and one before them. */
const FILE_MB = Number(process.env.E2E_FILE_MB ?? 13);
const NODE_MB_MAX = 400;
const SLOW = { timeout: 120_000 + FILE_MB * 2_000, interval: 150 };

interface Reports {
  [key: `report/${string}`]: MapOf<{ title: Register<string>; photo: Attachment }>;
  [key: `file/${string}`]: Attachment;
}

/** Answers a request in place of its node, or returns undefined. @param asked such as `PUT uploads 0` */
type Fate = (asked: string, send: () => Promise<Response>, bytes: number) => Promise<Response> | Response | undefined;

const copies: Offline<Reports>[] = [];

afterEach(() => {
  for (const copy of copies.splice(0)) copy.close();
});

const down = (): Promise<never> => Promise.reject(new TypeError("fetch failed"));
const after = (ms: number, call: () => void): (() => void) => clearTimeout.bind(null, setTimeout(call, ms));
const textOf = async (response: Promise<Response>): Promise<string> => (await response).text();

function clientOf(bucket: string, region = "eu") {
  const send: typeof fetch = async (url, init) => {
    const { pathname, searchParams } = new URL(String(url));
    const asked = `${init?.method ?? "GET"} ${pathname.split("/")[2]} ${searchParams.get("part") ?? ""}`.trim();
    if (!/changes|map/.test(asked)) client.asked.push(asked);
    return (
      client.fate(asked, () => fetch(url, init), (init?.body as ArrayBuffer | undefined)?.byteLength ?? 0) ??
      fetch(url, init)
    );
  };
  const starling = connect({ nodes: [cluster.node(region).url], timeoutMs: 60_000, fetch: send });
  const client = {
    asked: [] as string[],
    fate: (() => undefined) as Fate,
    bucket: starling.bucket<Reports>(bucket),
    device: new MemoryDevice({ nowMs: Date.now, after, random: rngFor("offline-files").unit }),
    async open(): Promise<Offline<Reports>> {
      copies.push(await openOn(client.device.tab(), client.bucket, { person: "ada" }));
      return copies.at(-1) as Offline<Reports>;
    },
  };
  return client;
}

const shows = (copy: Offline<Reports>, read: () => unknown) =>
  expect.poll(() => {
    copy.retry();
    return read();
  }, SLOW);
const settled = (copy: Offline<Reports>) => shows(copy, () => [copy.status, copy.unsent.length]).toEqual(["live", 0]);

test("the online client sends a part again that broke off, attaches, and downloads a range", async () => {
  expect(nodeLimits).toMatchObject({ PART_BYTES, FRAGMENT_BYTES_MIN });
  const client = clientOf("online");
  const bytes = randomBytes(PART_BYTES + 3);
  const [tail, report] = [bytes.subarray(PART_BYTES - 1).toString("hex"), client.bucket.at("report/../a")];
  client.fate = (asked) => (asked === "PUT uploads 1" && client.asked.length === 3 ? down() : undefined);
  const editing = report.edit((it) => it.photo.attach(bytes, { name: "é.png", type: "image/png" }));
  bytes.fill(0);
  const photo = (await editing)?.photo as AttachedFile;
  expect(photo).toEqual({ $file: expect.any(String), size: PART_BYTES + 3, type: "image/png", name: "é.png" });
  expect(client.asked).toEqual([
    "GET uploads",
    "PUT uploads 0",
    "PUT uploads 1",
    "GET uploads",
    "PUT uploads 1",
    "POST ops",
  ]);
  const range = await report.download(photo, { from: PART_BYTES - 1, to: Infinity });
  expect([range.status, Buffer.from(await range.arrayBuffer()).toString("hex")]).toEqual([206, tail]);
  await expect(report.download(photo, { from: photo.size })).rejects.toMatchObject({ slug: "bad-range" });
  await expect(report.edit((it) => it.photo.attach("text" as never))).rejects.toMatchObject({ slug: "bad-value" });

  // The node never gets the first part that is sent.
  client.asked = [];
  client.fate = (asked) =>
    asked === "PUT uploads 0" && client.asked.length === 2
      ? new Response(null, { status: 204, headers: { "starling-node": "eu" } })
      : undefined;
  await client.bucket.edit((at) => {
    at("report/../a").delete();
    at("file/empty").attach(new Uint8Array());
    at("file/note").attach(new File(["words"], "a.txt", { type: "text/plain" }));
  });
  for (const [key, text] of [
    ["file/empty", ""],
    ["file/note", "words"],
  ] as const) {
    const record = client.bucket.at(key);
    expect(await textOf(record.download((await record.get()) as AttachedFile))).toBe(text);
  }
  expect(client.asked.filter((one) => one === "POST batch")).toHaveLength(2);
  await expect(report.download(photo)).rejects.toMatchObject({ status: 404 });
});

test.each([
  { way: "online", fileBytes: PART_BYTES + 500_000, linkBytes: 1_000_000, breaksMax: 8 },
  { way: "offline", fileBytes: 3_000_000, linkBytes: 1_000_000, breaksMax: 5 },
  { way: "offline", fileBytes: 100_000, linkBytes: 20_000, breaksMax: 8 },
  { way: "reloaded after each break", fileBytes: 500_000, linkBytes: 150_000, breaksMax: 5 },
])("on a link that breaks after each $linkBytes bytes, a file arrives: $way", async (trial) => {
  const client = clientOf(`weak-${trial.fileBytes}`);
  const [key, bytes] = ["file/photo", randomBytes(trial.fileBytes)] as const;
  let [sinceBreak, breaks, isBroken] = [0, 0, false];
  client.fate = (_, __, size) => {
    if (isBroken) return down();
    sinceBreak += size;
    if (sinceBreak <= trial.linkBytes) return undefined;
    [sinceBreak, isBroken] = [0, trial.way.startsWith("reloaded")];
    breaks++;
    return down();
  };
  const record = client.bucket.at(key);
  if (trial.way === "online") await record.edit((it) => it.attach(bytes));
  else {
    let copy = await client.open();
    await copy.at(key).edit((it) => it.attach(bytes));
    const hasEnded = async (): Promise<boolean> => {
      if (isBroken) {
        copy.close();
        isBroken = false;
        copy = await client.open();
      }
      copy.retry();
      return copy.unsent.length === 0 || breaks > trial.breaksMax;
    };
    await expect.poll(hasEnded, { ...SLOW, interval: 20 }).toBe(true);
  }
  expect(breaks).toBeLessThanOrEqual(trial.breaksMax);
  const stored = await record.download((await record.get()) as AttachedFile);
  expect(bytes.equals(Buffer.from(await stored.arrayBuffer()))).toBe(true);
});

test("a fragment that arrives twice refuses no edit", async () => {
  const client = clientOf("twice");
  const bytes = randomBytes(4 * FRAGMENT_BYTES_MIN);
  // After one break, each request is repeated, as by a proxy that has lost its response.
  client.fate = (_, send, size) => (size === bytes.length ? down() : size > 0 ? send().then(send) : undefined);
  const copy = await client.open();
  await copy.at("file/offline").edit((it) => it.attach(bytes));
  await settled(copy);
  expect([copy.refused, await client.bucket.at("file/offline").get()]).toMatchObject([[], { size: bytes.length }]);
});

test("a file shows before it is sent, stands beside a concurrent one, and can be chosen without an upload", async () => {
  const [client, other] = [clientOf("offline"), clientOf("offline")];
  client.fate = down;
  const copy = await client.open();
  const report = copy.at("report/a");
  await report.edit((it) => it.photo.attach(new Blob(["of the device"], { type: "image/png" })));
  const mine = report.now?.photo as AttachedFile;
  const range = await report.download(mine, { from: 3, to: 6 });
  expect([range.status, range.headers.get("content-type"), await range.text()]).toEqual([206, "image/png", "the"]);
  const theirs = (await other.bucket.at("report/a").edit((it) => it.photo.attach(Buffer.from("of the office"))))?.photo;
  await expect(report.download(theirs as AttachedFile)).rejects.toMatchObject({ slug: "no-answer" });

  // The batch is applied, and its response is lost. The feed confirms the edit, so the upload isn't repeated.
  client.asked = [];
  client.fate = (asked, send) => (asked === "POST batch" && client.asked.length === 3 ? send().then(down) : undefined);
  await shows(copy, () => [report.now, report.siblings.map(({ value }) => value)]).toEqual([{ photo: theirs }, [mine]]);
  await settled(copy);
  expect(client.asked.filter((asked) => asked !== "POST batch")).toEqual(["GET uploads", "PUT uploads 0"]);
  await report.edit((it) => it.photo.set(mine));
  await settled(copy);
  expect([report.siblings, copy.refused, await textOf(report.download(mine))]).toEqual([[], [], "of the device"]);
});

test("parts that a node lacks are sent again, and a refused upload keeps its file and holds up no other edit", async () => {
  const client = clientOf("refused");
  const copy = await client.open();
  const report = copy.at("report/a");
  const taken = (): Response => new Response(null, { status: 204, headers: { "starling-node": "eu" } });
  client.fate = (asked) => (asked === "PUT uploads 0" && client.asked.length === 2 ? taken() : undefined);
  await report.edit((it) => it.photo.attach(Buffer.from("first")));
  await copy.arrived();
  expect(client.asked.filter((one) => one === "PUT uploads 0")).toHaveLength(2);

  client.fate = (asked) => (asked === "PUT uploads 0" ? taken() : undefined);
  await report.edit((it) => it.photo.attach(Buffer.from("never there")));
  await expect(copy.arrived()).rejects.toMatchObject({ slug: "upload-incomplete" });
  await copy.refused[0]?.dismiss();

  client.fate = () => undefined;
  const setQuota = (quota: string | null): Promise<Response> =>
    fetch(`${cluster.node("eu").url}/v1/buckets/refused`, json("PUT", { quota }));
  expect((await setQuota("100KiB")).ok).toBe(true);
  client.asked = [];
  await copy.edit((at) => [at("report/b").title.set("lost with it"), at("file/large").attach(randomBytes(200_000))]);
  await report.edit((it) => it.title.set("goes on"));
  await settled(copy);
  expect(copy.refused).toMatchObject([{ slug: "quota-exceeded", key: "file/large" }]);
  expect(client.asked).toEqual(["GET uploads", "PUT uploads 0", "DELETE uploads", "POST batch"]);
  await setQuota(null);
  await copy.refused[0]?.again();
  await copy.arrived();
  const large = client.bucket.at("file/large");
  expect((await (await large.download((await large.get()) as AttachedFile)).blob()).size).toBe(200_000);

  const changed = { size: 5, slice: () => new Blob(["abc"]) };
  await expect(large.edit((it) => it.attach(changed))).rejects.toMatchObject({ slug: "file-unreadable" });
});

test.skipIf(CHROMIUM === "")(
  "a file is attached through two broken connections and a closed tab, and is equal in another region (skipped without chromium)",
  async ({ onTestFinished }) => {
    const [path, written] = [join(cluster.dir, "video.mp4"), createHash("sha256")];
    for (let mb = 0; mb < FILE_MB; mb++) {
      const bytes = randomBytes(2 ** 20);
      written.update(bytes);
      appendFileSync(path, bytes);
    }
    const site = await serveFiles({
      "/": '<!doctype html><input type="file"><script type="module" src="page.js"></script>',
      "/page.js": await bundled(fileURLToPath(new URL("../offline.child.ts", import.meta.url))),
    });
    const way = await wayTo(cluster.node("eu").url);
    const browser = await openProfile(join(cluster.dir, "profile"));
    onTestFinished(async () => {
      await browser.close();
      for (const one of [site, way]) one.close();
    });
    const open = async () => {
      const tab = await browser.newPage();
      await tab.goto(`${site.url}/?bucket=videos&node=${way.url}`);
      await tab.evaluate("opened");
      return tab;
    };
    const parts = Math.ceil((FILE_MB * 2 ** 20) / PART_BYTES);
    const stops = [1, 2, 3].map((quarter) => Math.floor((parts * quarter) / 4));
    const sent: number[] = [];
    way.onPart = (part) => {
      if (stops.includes(part) && !sent.includes(part)) way.cut();
      sent.push(part);
    };
    way.cut();
    let page = await open();
    const ask = (script: string) => expect.poll(() => page.evaluate(`copy.retry(), ${script}`), SLOW);
    await page.setInputFiles("input", path);
    await page.evaluate(`copy.at("report/1").edit((it) => it.photo.attach(document.querySelector("input").files[0]))`);
    const first = readFileSync(path).subarray(0, 9).join();
    // From here on, only the queue has the bytes.
    rmSync(path);
    const firstBytes = `copy.at("report/1").download(copy.at("report/1").now.photo, { to: 9 })
      .then((response) => response.arrayBuffer()).then((bytes) => new Uint8Array(bytes).join())`;
    expect(await page.evaluate(firstBytes)).toBe(first);
    for (const stop of stops) {
      way.heal();
      await expect.poll(() => page.evaluate("copy.retry()").then(() => sent.includes(stop)), SLOW).toBe(true);
      if (stop !== stops.at(-1)) await ask("copy.status").toBe("offline");
    }
    await page.close();
    page = await open();
    way.heal();
    await ask("[copy.status, copy.unsent.length, copy.refused]").toEqual(["live", 0, []]);
    // A part may go in several fragments, but the upload never returns to an earlier part.
    expect(sent.filter((part, at) => part !== sent[at - 1])).toEqual([...Array(parts).keys()]);
    expect(await page.evaluate(firstBytes)).toBe(first);

    const far = clientOf("videos", "us").bucket.at("report/1");
    await expect.poll(() => far.get(), SLOW).toMatchObject({ photo: { name: "video.mp4", type: "video/mp4" } });
    const read = createHash("sha256");
    for await (const bytes of (await far.download((await far.get())?.photo as AttachedFile)).body ?? [])
      read.update(bytes);
    expect(read.digest("hex")).toBe(written.digest("hex"));
    const peaksMb = cluster.nodes.map(({ process: child }) =>
      Math.round(Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${child?.pid}/status`, "utf8"))?.[1]) * 0.001024),
    );
    console.log(`a file of ${FILE_MB} MiB in ${parts} parts; peak memory of the nodes: ${peaksMb} MB`);
    expect(Math.max(...peaksMb)).toBeLessThanOrEqual(NODE_MB_MAX);
  },
  2 * SLOW.timeout,
);
