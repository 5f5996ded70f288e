import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, test } from "vitest";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { blocksOfLines } from "../../src/cli/import/lines.ts";
import { importBlocks } from "../../src/cli/import/stream.ts";

// A node that is slow with the first request of an import: it writes its lines only after those of a later one.

const records = new Map<string, string>();
let arrived = 0;
let laterIsWritten: () => void = () => {};
const later = new Promise<void>((resolve) => {
  laterIsWritten = resolve;
});

const server = createServer(async (incoming, outgoing) => {
  const isFirst = arrived++ === 0;
  const lines = (await text(incoming)).trimEnd().split("\n");
  if (isFirst) await later;
  for (const line of lines) {
    const { key, value } = JSON.parse(line);
    records.set(key, value);
  }
  if (!isFirst) laterIsWritten();
  const errors = [{ line: lines.length, slug: "x", detail: lines.at(-1) }];
  outgoing.end(JSON.stringify({ written: lines.length - 1, empty: 0, refused: 1, errors }));
});

beforeAll(() => once(server.listen(0, "127.0.0.1"), "listening"));
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

test("of several lines with one key the last one stands, whichever request the node writes first", async () => {
  const lines = ["placed", "paid", "shipped"].flatMap((value) =>
    Array.from({ length: 1000 }, (_, i) => JSON.stringify({ bucket: "orders", key: `o${i}`, value })),
  );
  const address = server.address();
  const client = new NodeClient(`127.0.0.1:${typeof address === "object" && address ? address.port : 0}`);
  const summary = await importBlocks(client, blocksOfLines(lines), { streams: 2 });
  expect(arrived).toBeGreaterThan(1);
  expect(summary.written + summary.refusedCount).toBe(3000);
  expect([...records.values()].filter((value) => value !== "shipped")).toEqual([]);
  for (const { line, reason } of summary.refused) expect(lines[line - 1]).toBe(reason);
});
