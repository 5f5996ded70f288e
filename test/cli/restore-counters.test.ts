import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { type CounterTarget, CounterWrites, hasBounds, type Written } from "../../src/cli/restore/counters.ts";

const folder = mkdtempSync(join(tmpdir(), "starling-cli-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const lineOf = (value: number, more: object = {}): string =>
  JSON.stringify({ bucket: "b", key: "n", type: "counter", value, ...more });

/** A node with one record, which drops requests whose keys it knows. */
class Node implements CounterTarget {
  line: string | null = null;
  readonly keys = new Set<string>();

  async write(line: string, key: string): Promise<string | null> {
    if (!this.keys.has(key)) this.line = line;
    this.keys.add(key);
    return null;
  }

  async *read(): AsyncGenerator<string> {
    if (this.line !== null) yield this.line;
  }
}

function restore(target: CounterTarget, line = lineOf(5)): Promise<Written> {
  const writes = new CounterWrites(join(folder, "counters"));
  writes.add("n", line, null);
  return writes.writeTo(target);
}

test("a counter comes back however often it was restored and deleted before", async () => {
  const node = new Node();
  for (let i = 0; i < 12; i++) {
    node.line = null;
    expect([(await restore(node)).differing, node.line]).toEqual([[], lineOf(5)]);
  }
});

test("a counter that shows another value afterwards is named, and not written again", async () => {
  const node = new Node();
  const write = (_: string, key: string): Promise<string | null> => node.write(lineOf(10), key);
  expect([(await restore({ write, read: () => node.read() })).differing, node.keys.size]).toEqual([["n"], 1]);
});

test("a counter that is refused, or that has expired meanwhile, is not missed", async () => {
  const read = (): AsyncGenerator<string> => new Node().read();
  expect(await restore({ write: async () => "full", read })).toEqual({
    refusedCount: 1,
    firstRefusal: "full",
    refusedKeys: ["n"],
    differing: [],
  });
  expect(
    (await restore({ write: async () => null, read }, lineOf(5, { expires: "2001-01-01T00:00:00Z" }))).differing,
  ).toEqual([]);
});

test("only a counter's own min or max makes it one with bounds", () => {
  const typed = (type: string, value: unknown) => ({ key: "n", type, value, text: JSON.stringify({ type, value }) });
  const bounded = { type: "counter", value: 1, min: 0 };
  expect(hasBounds(typed("map", { stock: bounded }))).toBe(true);
  expect(hasBounds(typed("register", bounded))).toBe(false);
  expect(hasBounds(typed("map", { max: { type: "counter", value: 1 } }))).toBe(false);
});
