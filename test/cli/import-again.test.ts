import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, test } from "vitest";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { blocksOfLines } from "../../src/cli/import/lines.ts";
import { importBlocks } from "../../src/cli/import/stream.ts";

// A node whose connection breaks at each first request for some lines: once in the middle of the request, then before the answer.

const seen = new Map<string, number>();
const names = new Set<string>();
let broken = 0;

const server = createServer(async (incoming, outgoing) => {
  const part = `${incoming.headers["idempotency-key"]} ${incoming.url}`;
  if (!names.has(part)) {
    names.add(part);
    broken += 1;
    if (broken % 2 === 1) {
      await once(incoming, "data");
      incoming.socket.destroy();
      return;
    }
    await text(incoming);
    incoming.socket.destroy();
    return;
  }
  const lines = (await text(incoming)).trimEnd().split("\n");
  for (const line of lines) seen.set(line, (seen.get(line) ?? 0) + 1);
  outgoing.end(JSON.stringify({ written: lines.length, empty: 0, refused: 0, errors: [] }));
});

beforeAll(() => once(server.listen(0, "127.0.0.1"), "listening"));
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

test("an import with a name sends lines again until they are answered, in the same order", async () => {
  const lines = Array.from({ length: 900 }, (_, i) =>
    JSON.stringify({ bucket: "b", key: `k${i}`, value: "x".repeat(1_000) }),
  );
  const address = server.address();
  const client = new NodeClient(`127.0.0.1:${typeof address === "object" && address ? address.port : 0}`);
  const summary = await importBlocks(client, blocksOfLines(lines), { streams: 1, name: "nightly" });
  expect(broken).toBeGreaterThan(1);
  expect([summary.written, summary.refusedCount]).toEqual([900, 0]);
  expect([...seen]).toEqual(lines.map((line) => [line, 1]));
});
