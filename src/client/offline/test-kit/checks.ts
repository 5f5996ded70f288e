// The guarantees that a local store needs from its storage, with one check for each.

import { blobOf, type FileSource } from "../../recorder.ts";
import type { Link } from "../connection.ts";
import type { Change, Device, Edit, FileBytes, News, Stored } from "../device.ts";
import { download } from "../download.ts";
import { rejects, same } from "./expect.ts";

export interface Trial {
  /** A new local store. */
  readonly device: Device;
  /** Opens the local store again. With a suffix, it opens another local store. */
  open(suffix?: string): Promise<Device>;
  /** Closes all local stores, restarts the storage, and opens the local store. */
  restart(): Promise<Device>;
  isListed(): Promise<boolean>;
}

const UPLOAD = "0123456789abcdef";
const WITHOUT_NODES = { bucket: "test", nodes: [] } as unknown as Link;
const FILE_BYTES = 2_500_001;

const editOf = (name: string, more?: Partial<Edit>): Omit<Edit, "n"> => ({
  name,
  parts: [],
  seen: "",
  counted: 0,
  atMs: 1,
  ...more,
});
const add = (name: string, more?: Partial<Edit>): Change => ["queue", undefined, editOf(name, more)];
const blockOf = (key: string): Stored => ({ records: [{ key }] });
const block = (key: string): Change => ["copy", undefined, blockOf(key)];
const stateOf = (token: string): Stored => ({ place: { token, serial: 1, counted: 0 } });
const numberOf = async (device: Device, ...changes: Change[]): Promise<number> =>
  (await device.write(changes)) as number;
/** The file that `attach` puts into an edit. */
const attached = (device: Device, given: FileSource): FileBytes => (device.fileOf ?? blobOf)(given);
const namesOf = async (device: Device, after = 0): Promise<string[]> =>
  (await device.queued(after)).map(({ name }) => name);

export const CHECKS: Readonly<Record<string, (trial: Trial) => Promise<void>>> = {
  async "a new copy is empty, and has nothing of another one"({ device, open }) {
    await device.write([add("a"), block("a")]);
    const other = await open(" other");
    same(await other.read(), [[], []], "the other copy");
    await other.write([["copy"], ["queue", undefined]]);
    same((await device.read()).flat().length, 2, "the number of values in the first copy");
  },

  async "what was written is there after a restart"({ device, restart, isListed }) {
    const n = await numberOf(device, add("a"), block("a"));
    same(await (await restart()).read(), [[blockOf("a")], [{ ...editOf("a"), n }]], "the copy");
    same(await isListed(), true, "whether names() has it");
  },

  async "values come back as they were"({ device, restart }) {
    const value = JSON.parse('{"__proto__":{"$":"map","v":[]},"text":"\\u0000 \\ud800 é 🐦 \'","n":[0.1,1e21,null]}');
    const state: Stored = {
      records: [{ key: "a", siblings: [{ value }, { value: [undefined] }] }],
      sending: { device: "d", answered: 2 ** 53 - 1, inDoubt: Infinity },
    };
    await device.write([["copy", "state", state]]);
    same((await (await restart()).read())[0], [state], "the table copy");
  },

  async "edits are numbered in the order of their writes"({ device }) {
    const names = [..."abcdefghijkl"];
    const numbers = await Promise.all(names.map((name) => numberOf(device, add(name))));
    const wanted = names.map((name, at) => ({ ...editOf(name), n: numbers[at] }));
    same(await device.queued(0), wanted, "the queue");
    same(await namesOf(device, numbers[8]), names.slice(9), "the queue after its ninth edit");
    same(numbers.filter((n, at) => !Number.isInteger(n) || n <= (numbers[at - 1] ?? 0)).length, 0, "the misnumbered");
  },

  async "no number is given twice"({ device, restart }) {
    const n = await numberOf(device, add("a"));
    await device.write([["queue", n]]);
    same((await numberOf(await restart(), add("b"))) > n, true, "whether the next number is greater");
  },

  async "an edit is replaced and deleted by its number"({ device }) {
    const [a, b] = [await numberOf(device, add("a")), await numberOf(device, add("b"))];
    const refused = { ...editOf("a"), n: a, refusal: { slug: "forbidden", detail: "" } };
    same((await device.write([["queue", b]])) === null, false, "whether a deletion gives null");
    await device.write([
      ["queue", a, refused],
      ["queue", b],
      ["queue", Infinity],
    ]);
    await device.write([]);
    same(await device.queued(0), [refused], "the queue");
  },

  async "blocks keep their order, the state is replaced, and clearing them leaves the queue"({ device }) {
    const keys = [..."abcdefghijkl"];
    await device.write([add("a"), block("old"), ["copy", "state", stateOf("1")]]);
    await device.write([["copy"], ...keys.map(block), ["copy", "state", stateOf("2")]]);
    await device.write([["copy", "state", stateOf("3")]]);
    const [stored, edits] = await device.read();
    const [blocks, states] = [stored.filter(({ records }) => records), stored.filter(({ place }) => place)];
    same(
      { blocks, states, edits: edits.length },
      { blocks: keys.map(blockOf), states: [stateOf("3")], edits: 1 },
      "copy",
    );
  },

  async "a write that fails changes nothing"({ device }) {
    const unstorable = { records: [{ key: "b", siblings: [{ value: () => {} }] }] };
    await rejects(() => device.write([add("a"), block("a"), ["copy", undefined, unstorable]]), "a write of a function");
    same(await device.read(), [[], []], "the copy");
    await device.write([add("b")]);
    same(await namesOf(device), ["b"], "the queue");
  },

  async "of two writes that need the same edit, one happens"({ device, open }) {
    const n = await numberOf(device, add("old"));
    const again = (one: Device): Promise<unknown> => one.write([add("new"), ["queue", n]], n);
    const results = await Promise.all([device, await open()].map(again));
    same(results.filter((result) => result === null).length, 1, "the number of writes that gave null");
    same(await namesOf(device), ["new"], "the queue");
  },

  async "a file stays as long as an edit has it"({ device, restart }) {
    const bytes = new Uint8Array(FILE_BYTES).map((_, at) => at % 251);
    await device.write([
      add("a", { files: { [UPLOAD]: attached(device, bytes), empty: attached(device, new Uint8Array()) } }),
    ]);
    const later = await restart();
    const [{ n, files }] = (await later.queued(0)) as [Edit];
    await later.write([add("b", { files }), ["queue", n]], n);
    const [moved] = await (await restart()).queued(0);
    same([moved?.files?.[UPLOAD]?.size, moved?.files?.empty?.size], [FILE_BYTES, 0], "the sizes");
    for (const from of [0, 1_048_570, FILE_BYTES - 5]) {
      const file = moved?.files?.[UPLOAD] as FileBytes;
      const found = new Uint8Array(await file.slice(from, from + 1_100_000).arrayBuffer());
      const wanted = bytes.subarray(from, from + 1_100_000);
      const wrongAt = wanted.findIndex((byte, at) => byte !== found[at]);
      same({ length: found.length, wrongAt }, { length: wanted.length, wrongAt: -1 }, `the slice from ${from}`);
    }
  },

  async "bytes and Blobs can be attached, and downloaded while their edit waits"({ device }) {
    const text = "a café";
    const bytes = new TextEncoder().encode(text);
    const sources = { view: bytes, buffer: bytes.slice().buffer, blob: new Blob([text]) };
    for (const [name, source] of Object.entries(sources))
      await device.write([add(name, { files: { [name]: attached(device, source) } })]);
    const store = { device, unsent: [...(await device.queued(0))], refused: [] };
    for (const $file of Object.keys(sources)) {
      const file = { $file, size: bytes.length, type: "text/plain" };
      const response = await download(store, WITHOUT_NODES, "a", file, {});
      same(await response.text(), text, `the download of the ${$file}`);
    }
  },

  async "a closed copy neither reads nor writes"({ device }) {
    device.close();
    await rejects(() => device.write([add("a")]), "a write");
    await rejects(() => device.queued(0), "a read");
  },

  async "a removal whose check rejects deletes nothing"({ device }) {
    await device.write([add("a")]);
    await rejects(() => device.remove(() => device.queued(0).then(() => Promise.reject(new Error()))), "the removal");
    await device.write([add("b")]);
    same(await namesOf(device), ["a", "b"], "the queue");
  },

  async "a removal deletes all, and closes the copy everywhere"({ device, open, restart, isListed }) {
    const other = await open();
    const closed = new Promise((resolve) => other.listen(({ isClosed }) => isClosed && resolve(other.close())));
    await device.write([add("a"), block("a")]);
    await device.remove(async () => device.close());
    await closed;
    same(await isListed(), false, "whether names() has it");
    same(await (await restart()).read(), [[], []], "the copy");
  },

  async "one open leads at a time, and the others hear its news in order"({ device, open }) {
    const other = await open();
    const heard: News[] = [];
    const told: News[] = [{ link: ["live"] }, { link: ["offline"] }];
    const hearing = new Promise((resolve) => other.listen((news) => heard.push(news) === told.length && resolve(0)));
    const end = await new Promise<() => void>((led) => device.lock(() => new Promise((resolve) => led(resolve))));
    let isLeading = false;
    const leading = new Promise<void>((resolve) => other.lock(async () => resolve())).then(() => {
      isLeading = true;
    });
    for (const news of told) device.tell(news);
    await hearing;
    await device.write([add("a")]);
    const wasEarly = isLeading;
    end();
    device.close();
    await leading;
    same({ heard, wasEarly }, { heard: told, wasEarly: false }, "the second open");
  },

  async "names are new each time, and timers can be cancelled"({ device }) {
    const names = Array.from({ length: 100 }, () => device.newName());
    same(new Set(names.filter((name) => /^[a-z\d-]{16,40}$/i.test(name))).size, 100, "the number of good names");
    let hasFired = false;
    device.after(1, () => (hasFired = true))();
    await new Promise<void>((resolve) => device.after(5, resolve));
    same(hasFired, false, "whether a cancelled timer has fired");
  },
};
