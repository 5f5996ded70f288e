import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { supportsDryRuns } from "../../src/cli/import/batch-request.ts";
import { blocksOfLines, type LineBlock } from "../../src/cli/import/lines.ts";
import { stopMessage } from "../../src/cli/import/send.ts";
import { ImportStopped, importBlocks, type Sending } from "../../src/cli/import/stream.ts";

// A node that adds up each line, as two nodes do with a counter, unless it knows the line by its name and number.

const counts = new Map<string, number>();
const receipts = new Set<string>();
let requests = 0;
/** Says for each request with lines whether its answer is an error, although its lines are written. */
let fails: () => boolean;

const server = createServer(async (incoming, outgoing) => {
  const name = incoming.headers["idempotency-key"];
  const firstLine = Number(new URL(incoming.url ?? "", "http://node").searchParams.get("firstLine"));
  const lines = (await text(incoming)).split("\n").slice(0, -1);
  for (const [i, line] of lines.entries()) {
    const receipt = `${name} ${firstLine + i} ${line}`;
    const { key } = JSON.parse(line);
    if (name === undefined || !receipts.has(receipt)) counts.set(key, (counts.get(key) ?? 0) + 1);
    receipts.add(receipt);
  }
  if (lines.length > 0) requests += 1;
  outgoing.writeHead(lines.length > 0 && fails() ? 403 : 200);
  outgoing.end(JSON.stringify({ written: lines.length, empty: 0, refused: 0, errors: [] }));
});

let client: NodeClient;
beforeAll(async () => {
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = server.address();
  client = new NodeClient(`127.0.0.1:${typeof address === "object" && address ? address.port : 0}`);
});
beforeEach(() => {
  counts.clear();
  receipts.clear();
  [requests, fails] = [0, () => false];
});
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

const COUNT = 4_000;
const linesOf = (type: string): string[] =>
  Array.from({ length: COUNT }, (_, i) => JSON.stringify({ bucket: "b".repeat(200), key: `k${i}`, type, value: 1 }));

async function stopOf(source: AsyncGenerator<LineBlock>, sending: Sending): Promise<ImportStopped> {
  const stop = await importBlocks(client, source, sending).catch((error: unknown) => error);
  if (!(stop instanceof ImportStopped)) throw new Error(`the import didn't stop: ${stop}`);
  for (let i = 0; i < stop.reached.records; i++) expect(counts.has(`k${i}`)).toBe(true);
  return stop;
}

test("after a lost answer, going on leaves no gap, and no counter counts twice", async () => {
  const lines = linesOf("counter");
  fails = () => requests === 5;
  const { reached } = await stopOf(blocksOfLines(lines), { streams: 3, nameForCounters: "own" });
  expect(reached).toMatchObject({ name: "own", nextLine: reached.records + 1 });
  expect(counts.size).toBeGreaterThan(reached.records);
  await importBlocks(client, blocksOfLines(lines), { streams: 3, name: "own", skip: reached.records });
  expect([counts.size, new Set(counts.values())]).toEqual([COUNT, new Set([1])]);
});

test("an interrupt ends an import whose source gives nothing more", async () => {
  const interrupt = new AbortController();
  async function* stalling(): AsyncGenerator<LineBlock> {
    yield* blocksOfLines(linesOf("register").slice(0, 100));
    interrupt.abort();
    await new Promise(() => {});
  }
  const stop = await stopOf(stalling(), { streams: 2, nameForCounters: "own", signal: interrupt.signal });
  expect(stopMessage(stop, ["import", "my file", "--skip", "3", "--streams", "2"], false, "line").join("\n")).toMatch(
    new RegExp(`interrupted\n.*\n {2}starling import 'my file' --streams 2 --skip ${stop.reached.records}$`),
  );
});

test("more records can't be skipped than there are", () =>
  expect(importBlocks(client, blocksOfLines(["{}"]), { streams: 1, skip: 2 })).rejects.toThrow("only 1 records"));

test("a node that ignores ?dryRun is found out before it gets a line", async () => {
  expect([await supportsDryRuns(client), requests]).toEqual([false, 0]);
});
