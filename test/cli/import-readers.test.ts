import { readFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { CliError } from "../../src/cli/framework/exit.ts";
import { entriesIn } from "../../src/cli/import/formats/rdb/entries.ts";
import { listpack, unpack } from "../../src/cli/import/formats/rdb/packed.ts";
import { type Choose, valuesIn } from "../../src/cli/import/json.ts";
import { ANY_RATIO_BYTES, gunzipped } from "../../src/cli/import/source.ts";

// The readers that take a file in pieces: where the pieces end doesn't matter, and damage gets an error.

async function* inPieces(bytes: Uint8Array, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

describe("JSON", () => {
  const children: Choose = (path) => (path.length < 2 ? "enter" : "take");

  test("the values at a path are those that JSON.parse finds", () =>
    fc.assert(
      fc.property(
        fc.dictionary(fc.string({ unit: "grapheme" }), fc.array(fc.jsonValue({ maxDepth: 2 }))),
        fc.integer({ min: 1, max: 40 }),
        fc.constantFrom(0, 2),
        async (tree, size, indent) => {
          const text = JSON.stringify(tree, null, indent);
          const found = await all(valuesIn(inPieces(Buffer.from(text), size), children));
          const wanted = Object.entries(tree).flatMap(([name, list]) => list.map((value, i) => [name, i, value]));
          expect(JSON.stringify(found.map(({ path, text }) => [...path, JSON.parse(text)]))).toBe(
            JSON.stringify(wanted),
          );
        },
      ),
    ));

  test.each([
    ['{"a":[1]', "line 1: the file ends without the }"],
    ['{"a":[1 2]}', "line 1, column 9: expected a comma, or ] at the end"],
    ['{"a"\n[1]}', "line 2, column 1: expected a colon"],
    ['{"a":[{"b":1', "line 1, column 7: the file ends within the record"],
    ["{a:1}", "expected the name of a member"],
  ])("%s is refused with its place", (text, why) =>
    expect(all(valuesIn(inPieces(Buffer.from(text), 3), children))).rejects.toThrow(why),
  );
});

describe("a snapshot of Redis", () => {
  const fixture = (name: string): Buffer => readFileSync(join(import.meta.dirname, "exports", name));
  const entries = (bytes: Uint8Array, size = 4096) => all(entriesIn(inPieces(bytes, size), () => {}));

  test.each(["redis-6.2-stream.rdb", "redis-8.8-fields.rdb"])("%s is read alike in any pieces", async (name) => {
    expect(await entries(fixture(name), 1)).toEqual(await entries(fixture(name)));
  });

  test.each(["redis-6.2-stream.rdb", "redis-8.8-fields.rdb"])(
    "%s is refused if any byte is wrong or missing",
    async (name) => {
      const whole = fixture(name);
      for (let at = "REDIS0000".length; at < whole.length; at++) {
        await expect(entries(whole.subarray(0, at))).rejects.toThrow("the file ends too early");
        await expect(entries(whole.map((byte, i) => (i === at ? byte ^ 0x11 : byte)))).rejects.toThrow(CliError);
      }
    },
  );

  test.each([1, 4096])("the mark of a diskless transfer may follow the end, in pieces of %i bytes", async (size) => {
    const [whole, mark] = [fixture("redis-8.8.rdb"), "0123456789abcdef".repeat(3).slice(0, 40)];
    const followedBy = (text: string) => entries(Buffer.concat([whole, Buffer.from(text)]), size);
    expect(await followedBy(mark)).toEqual(await entries(whole));
    for (const text of [mark.slice(1), `${mark}0`, mark + mark, "*1\r\n$4\r\nPING\r\n".padEnd(40)])
      await expect(followedBy(text)).rejects.toThrow("more data follows its end");
  });

  const field = [1, ...Buffer.from("f"), 1, ...Buffer.from("v")];
  const time = (byte: number): number[] => Array(8).fill(byte);
  const packedField = (ms: number): number[] => [15, 15, 0, 0, 0, 3, 0, 0x81, 0x66, 2, 0x81, 0x76, 2, ms, 1, 0xff];
  test.each([
    ["REDIS0012", 24, [...time(1), 1, 0, ...field], [...time(1), 1, 1, ...field]],
    ["REDIS0012", 25, [...time(1), ...packedField(0)], [...time(1), ...packedField(9)]],
    ["VALKEY080", 22, [1, ...field, ...time(0xff)], [1, ...field, ...time(1)]],
  ])("%s: a hash of type %i is left out only if a field has an expiry time", async (magic, type, lasting, expiring) => {
    const keys = [type, 1, 0x61, ...lasting, type, 1, 0x62, ...expiring];
    const found = await entries(Buffer.from([...Buffer.from(magic), ...keys, 0xff, ...time(0)]));
    expect(found.map(({ value }) => value)).toEqual([
      { type: "hash", items: [Buffer.from("f"), Buffer.from("v")] },
      { type: "other", what: expect.stringContaining("own expiry times") },
    ]);
  });

  test("a type whose end can't be found is refused by name", () =>
    expect(entries(fixture("redis-8.8-stream.rdb"))).rejects.toThrow(
      /in the key events: .* a stream of a newer Redis/,
    ));

  test.each([
    ["Redis 7.0", [0x00, 0xff, 0xff]],
    ["Redis 8.8", [0x7f, 0xff]],
  ])("an item of 16,383 bytes is read as %s ends it", (_, size) => {
    const long = [0xf0, 0xfa, 0x3f, 0, 0, ...Buffer.alloc(16_378, "x"), ...size];
    const items: string[] = [];
    unpack(listpack, Buffer.from([...Buffer.alloc(6), ...long, 0x81, 0x79, 2, 0xff]), (item) => items.push(`${item}`));
    expect(items).toEqual(["x".repeat(16_378), "y"]);
  });

  test("a string that would unpack beyond the limit is refused", () => {
    const hugeString = [0xc3, 1, 0x80, 0x7f, 0xff, 0xff, 0xff, 0];
    const file = Buffer.concat([Buffer.from("REDIS0009"), Buffer.from([0, 1, 0x6b, ...hugeString])]);
    return expect(entries(file)).rejects.toThrow("in the key k: a string is larger than 256 MiB");
  });
});

describe("gzip", () => {
  const unpackedBytes = async (packed: Uint8Array): Promise<number> => {
    let bytes = 0;
    for await (const { length } of gunzipped(inPieces(packed, 4096))) bytes += length;
    return bytes;
  };

  test("joined files are read as one, up to the limit of growth", async () => {
    const part = gzipSync(Buffer.alloc(2 ** 20));
    const parts = (count: number): Buffer => Buffer.concat(Array.from({ length: count }, () => part));
    expect(await unpackedBytes(parts(3))).toBe(3 * 2 ** 20);
    await expect(unpackedBytes(parts(ANY_RATIO_BYTES / 2 ** 20 + 1))).rejects.toThrow("more than 250 times its size");
  });

  test("a file that is cut off is refused", () =>
    expect(unpackedBytes(gzipSync("some text").subarray(0, 20))).rejects.toThrow("damaged or cut off"));
});
