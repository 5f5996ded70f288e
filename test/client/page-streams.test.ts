import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { connect } from "../../src/client/index.ts";
import { live } from "../../src/client/query.ts";
import { columns, event, lasting, ofNode, refused, row, snapshot } from "./recording.ts";

// What a browser's page does that follows several things at once. test/e2e/browser-clients/tabs.ts tries it with real ones.

type Said = { readonly id: number; readonly path?: string; readonly body?: string; readonly end?: true };

/** Opens, or fails, as its page's test says. */
class FakeSocket {
  static readonly OPEN = 1;
  static readonly made: FakeSocket[] = [];
  static takes = true;
  readyState = 0;
  readonly url: URL;
  readonly said: Said[] = [];
  onopen = (): void => {};
  onclose = (): void => {};
  onmessage = (_: { readonly data: ArrayBuffer }): void => {};

  constructor(url: URL) {
    this.url = url;
    FakeSocket.made.push(this);
    queueMicrotask(() => {
      if (!FakeSocket.takes) return this.close();
      this.readyState = FakeSocket.OPEN;
      this.onopen();
    });
  }

  send(message: string): void {
    this.said.push(JSON.parse(message) as Said);
  }

  close(): void {
    if (this.readyState === 3) return;
    this.readyState = 3;
    queueMicrotask(() => this.onclose());
  }

  tell(head: object, piece = ""): void {
    this.onmessage({ data: new TextEncoder().encode(`${JSON.stringify(head)}\n${piece}`).buffer as ArrayBuffer });
  }
}

const headers = [["starling-node", "eu"]];
const ends: AbortController[] = [];
let fetched: string[] = [];

beforeEach(() => {
  FakeSocket.made.length = 0;
  FakeSocket.takes = true;
  fetched = [];
  vi.stubGlobal("location", new URL("http://shop.example/"));
  vi.stubGlobal("WebSocket", FakeSocket);
});
afterEach(() => {
  for (const end of ends.splice(0)) end.abort();
  vi.useRealTimers();
  vi.unstubAllGlobals();
});

/** Follows a query at this node; what it shows by now. */
function follow(node: string, sql: string): { readonly shown: unknown[]; readonly end: AbortController } {
  const end = new AbortController();
  const shown: unknown[] = [];
  ends.push(end);
  void (async () => {
    for await (const { rows } of live(connect({ nodes: [node] }), sql, [], end)) shown.push(rows);
  })().catch((error: Error) => shown.push(error));
  return { shown, end };
}

test("all that a page follows comes over one socket, in pieces, and ends with who asked for it", async () => {
  const [a, b] = [follow("http://eu", "a"), follow("http://eu", "b")];
  await expect.poll(() => FakeSocket.made[0]?.said).toHaveLength(2);
  const [socket] = FakeSocket.made as [FakeSocket];
  expect(socket.url.href).toBe("ws://eu/v1/streams");
  const [first, second] = socket.said as [Said, Said];
  const text = snapshot(row("cup", 3));
  for (const { id } of [first, second]) socket.tell({ id, status: 200, headers });
  socket.tell(first, text.slice(0, 40));
  socket.tell(second, event("snapshot", { columns, rows: [] }));
  socket.tell(first, text.slice(40));
  await expect.poll(() => [a.shown, b.shown]).toEqual([[[{ key: "cup", stock: 3 }]], [[]]]);
  a.end.abort();
  await expect.poll(() => socket.said.at(-1)).toEqual({ id: first.id, end: true });
  const third = follow("http://eu", "c");
  await expect.poll(() => socket.said).toHaveLength(4);
  socket.tell({ id: 3, status: 400, headers }, await refused().text());
  socket.tell({ id: 3, end: true });
  await expect.poll(() => third.shown).toMatchObject([{ slug: "bad-sql" }]);
  expect(FakeSocket.made).toHaveLength(1);
});

test("a node that answers and takes no sockets is asked by fetch, as one behind a proxy", async () => {
  FakeSocket.takes = false;
  vi.stubGlobal("fetch", async (url: string) => {
    fetched.push(url);
    return ofNode(lasting(snapshot(row("cup", 3))));
  });
  const first = follow("http://old", "a");
  await expect.poll(() => first.shown).toHaveLength(1);
  const tries = FakeSocket.made.length;
  const second = follow("http://old", "b");
  await expect.poll(() => second.shown).toHaveLength(1);
  expect(fetched).toEqual(["http://old/v1/query?live", "http://old/v1/query?live"]);
  expect(FakeSocket.made).toHaveLength(tries);
});

test("a connection that broke without a word is replaced when something is asked next", async () => {
  vi.useFakeTimers({ now: 0, toFake: ["Date"] });
  follow("http://us", "a");
  await expect.poll(() => FakeSocket.made[0]?.said).toHaveLength(1);
  vi.setSystemTime(30_000);
  follow("http://us", "b");
  // The first is asked for again, too.
  await expect.poll(() => FakeSocket.made[1]?.said, { timeout: 5_000 }).toHaveLength(2);
});
