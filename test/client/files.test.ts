import { createHash } from "node:crypto";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { PART_BYTES } from "../../src/client/files.ts";
import { type Attachment, connect, type Options } from "../../src/client/index.ts";
import { openOffline } from "../../src/client/offline/index.ts";
import { openSqlite } from "../../src/client/offline/sqlite/index.ts";
import { timeoutSignal } from "../../src/client/signals.ts";
import { connectionTo, newFile } from "./offline/sqlite-files.ts";
import { expoFile, likeReactNative, nativeBlob } from "./react-native.ts";

// Both clients with each kind of file, in Node and with the classes of React Native.

const NodeResponse = Response;
const TEXT = "a café";
const LARGE = Buffer.alloc(PART_BYTES + 3, "large");
const md5 = (bytes: Uint8Array): string => createHash("md5").update(bytes).digest("hex");

type Files = { [key: string]: Attachment };
type Sources = Record<string, (bytes: Uint8Array<ArrayBuffer>) => unknown>;

const BYTES: Sources = {
  "a view": (bytes) => new DataView(bytes.buffer, bytes.byteOffset, bytes.length),
  "an ArrayBuffer": (bytes) => bytes.slice().buffer,
};

/** A view in the middle of its buffer. */
const inBuffer = (bytes: Uint8Array): Uint8Array<ArrayBuffer> =>
  new Uint8Array(Buffer.concat([Buffer.of(1), bytes, Buffer.of(2)])).subarray(1, -1);

/** Keeps the parts that it gets. Like expo/fetch, it doesn't respond with the global Response. */
function fakeNode(): { readonly parts: Buffer[]; readonly fetch: NonNullable<Options["fetch"]> } {
  const parts: Buffer[] = [];
  const send: NonNullable<Options["fetch"]> = async (url, { method, body } = {}) => {
    if (method === "PUT") parts.push(Buffer.from(body as ArrayBuffer));
    const text = String(url).includes("/v1/files") ? TEXT : '{"parts":[],"partial":null}';
    return new NodeResponse(text, { headers: { "starling-node": "eu" } });
  };
  return { parts, fetch: send };
}

async function offlineRecord() {
  const storage = await openSqlite(connectionTo(newFile()));
  onTestFinished(() => storage.close());
  const bucket = connect({ nodes: ["http://eu"], fetch: () => Promise.reject(new TypeError("offline")) }).bucket<Files>(
    "b",
  );
  return (await openOffline(bucket, { person: "ada", storage })).at("k");
}

describe.each<[string, () => void, Sources]>([
  ["Node", () => {}, { ...BYTES, "a Blob": (bytes) => new Blob([bytes]) }],
  ["React Native", likeReactNative, { ...BYTES, "a Blob": nativeBlob, "a File of Expo": (one) => expoFile(() => one) }],
])("in %s", (_, setUp, sources) => {
  test.each(Object.entries(sources))("the online client uploads %s, as it was at the first part", async (_, make) => {
    setUp();
    const node = fakeNode();
    const bytes = inBuffer(LARGE);
    const send: typeof node.fetch = (url, init) => {
      if (init?.method === "PUT") bytes.fill(0);
      return node.fetch(url, init);
    };
    const record = connect({ nodes: ["http://eu"], fetch: send })
      .bucket<Files>("b")
      .at("k");
    await record.edit((it) => it.attach(make(bytes) as Blob), { signal: new AbortController().signal } as never);
    expect(md5(Buffer.concat(node.parts))).toBe(md5(LARGE));
    const file = { $file: "a", size: 7, type: "text/plain" };
    expect(await (await record.download(file, { signal: new AbortController().signal })).text()).toBe(TEXT);
  });

  test.each(Object.entries(sources))("the offline client attaches %s, and downloads it", async (_, make) => {
    setUp();
    const record = await offlineRecord();
    await record.edit((it) => it.attach(make(inBuffer(Buffer.from(TEXT))) as Blob));
    const file = record.now as never;
    const end = new AbortController();
    const response = await record.download(file, { signal: end.signal });
    expect([await response.clone().text(), response.bodyUsed]).toEqual([TEXT, false]);
    expect(Buffer.from(await response.arrayBuffer()).toString()).toBe(TEXT);
    const range = await record.download(file, { from: 2, to: 4 });
    const read = await range.body?.getReader().read();
    expect([range.status, read?.value]).toEqual([206, Uint8Array.from(Buffer.from("ca"))]);
    end.abort("enough");
    await expect(record.download(file, { signal: end.signal })).rejects.toBe("enough");
  });
});

test("a File of Expo that has grown since `attach` is refused", async () => {
  likeReactNative();
  let bytes = new Uint8Array(1);
  const record = connect({ nodes: ["http://eu"], fetch: fakeNode().fetch })
    .bucket<Files>("b")
    .at("k");
  const edit = record.edit((it) => it.attach(expoFile(() => bytes) as Blob));
  bytes = new Uint8Array(2);
  await expect(edit).rejects.toMatchObject({ slug: "file-unreadable" });
});

test("a request has a timeout without AbortSignal.timeout", () => {
  likeReactNative();
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const signal = timeoutSignal(5);
  expect([signal.aborted, vi.advanceTimersByTime(5) && signal.aborted]).toEqual([false, true]);
});
