import { afterEach, expect, test, vi } from "vitest";
import { connect, type Options } from "../../src/client/index.ts";
import { live } from "../../src/client/query.ts";
import { ofNode, row, snapshot } from "./recording.ts";

// Streams follow the token of their client.

afterEach(() => void vi.useRealTimers());

const jwt = (claims: object): string => `h.${Buffer.from(JSON.stringify(claims)).toString("base64url")}.s`;
const RED = jwt({ groups: ["red"], exp: 1 });
const BLUE = jwt({ groups: ["blue"], exp: 1 });

/** A node that tells a record named after the stream's token, and refuses the token `expired`. */
function signedIn() {
  vi.useFakeTimers();
  const session = { token: (): string => RED, calls: 0, isDown: false, streams: [] as string[] };
  const send: NonNullable<Options["fetch"]> = async (url, init) => {
    if (session.isDown) throw new TypeError("fetch failed");
    const token = new Headers(init?.headers).get("authorization")?.slice("Bearer ".length) ?? "";
    if (token === "expired") return ofNode(Response.json({ type: "token-expired" }, { status: 401 }));
    if (String(url).includes("/v1/kv/")) return ofNode(Response.json(1));
    session.streams.push(token);
    const record = { kind: "record", data: { key: token, type: "register", value: 1 } };
    const lines = [{ kind: "snapshot" }, record, { kind: "token", token: "t" }].map((line) => JSON.stringify(line));
    const text = String(url).includes("/v1/query") ? snapshot(row("cup", 3)) : `${lines.join("\n")}\n`;
    const start = (stream: ReadableStreamDefaultController): void => {
      stream.enqueue(new TextEncoder().encode(text));
      init?.signal?.addEventListener("abort", () => stream.error(init.signal?.reason));
    };
    return ofNode(new Response(new ReadableStream({ start })));
  };
  const token = (): string => {
    session.calls += 1;
    return session.token();
  };
  const starling = connect({ nodes: ["http://eu"], fetch: send, token });
  return { session, starling, bucket: starling.bucket("b") };
}

const ended = (): never => {
  throw new Error("the session has ended");
};

test("a watch takes up new rights after the next request, or by itself, and keeps its stream for a renewed token", async () => {
  const { session, bucket } = signedIn();
  const watch = bucket.watch("", () => {});
  await vi.advanceTimersByTimeAsync(1);
  session.token = () => jwt({ groups: ["red"], exp: 2, jti: "second" });
  await bucket.at("k").get();
  await vi.advanceTimersByTimeAsync(16_000);
  expect(session.streams).toEqual([RED]);
  session.token = () => BLUE;
  await bucket.at("k").get();
  await vi.advanceTimersByTimeAsync(1_000);
  expect([...watch.now.records.keys()]).toEqual([BLUE]);
  session.token = () => RED;
  await vi.advanceTimersByTimeAsync(16_000);
  expect([...watch.now.records.keys()]).toEqual([RED]);
  watch.stop();
  await vi.advanceTimersByTimeAsync(1);
  expect(vi.getTimerCount()).toBe(0);
});

test.each([
  ["is refused", () => "expired", "token-expired"],
  ["can't be had", ended, "no-token"],
])("while the token %s, a watch says so, asks ever more rarely, and then goes on", async (_, token, slug) => {
  const { session, bucket } = signedIn();
  session.token = token;
  const watch = bucket.watch("", () => {});
  await vi.advanceTimersByTimeAsync(120_000);
  expect(watch.now).toMatchObject({ isLive: false, error: { slug } });
  expect(session.calls).toBeLessThan(20);
  session.token = () => RED;
  await vi.advanceTimersByTimeAsync(30_000);
  expect(watch.now).toEqual({ isLive: true, records: new Map([[RED, 1]]) });
  watch.stop();
});

test("while no node answers, a watch says so once and keeps its records, and then goes on", async () => {
  const { session, bucket } = signedIn();
  const told: boolean[] = [];
  const watch = bucket.watch("", () => told.push(watch.now.isLive));
  await vi.advanceTimersByTimeAsync(1);
  session.isDown = true;
  await vi.advanceTimersByTimeAsync(60_000);
  expect(watch.now).toMatchObject({ isLive: false, error: { slug: "no-answer" }, records: new Map([[RED, 1]]) });
  session.isDown = false;
  await vi.advanceTimersByTimeAsync(2_000);
  expect([told, watch.now.error]).toEqual([[true, false, true], undefined]);
  watch.stop();
});

test("without onError, changes reject if the token function keeps throwing", async () => {
  const { session, bucket } = signedIn();
  session.token = ended;
  const first = bucket.changes()[Symbol.asyncIterator]().next();
  const rejected = expect(first).rejects.toThrow("the session has ended");
  await vi.advanceTimersByTimeAsync(120_000);
  await rejected;
});

test("a live query says that the sign-in has ended, and gives its rows again after the next one", async () => {
  const { session, starling } = signedIn();
  const said: string[] = [];
  const end = new AbortController();
  const onError = ({ message }: Error): void => void said.push(message);
  const done = (async () => {
    for await (const { rows } of live(starling, "SELECT 1", [], { signal: end.signal, onError }))
      said.push(`${rows.length} row`);
  })();
  await vi.advanceTimersByTimeAsync(1);
  session.token = ended;
  await vi.advanceTimersByTimeAsync(20_000);
  session.token = () => RED;
  await vi.advanceTimersByTimeAsync(10_000);
  expect([said[0], said[1], said.at(-1)]).toEqual(["1 row", expect.stringContaining("has ended"), "1 row"]);
  end.abort();
  await vi.advanceTimersByTimeAsync(1);
  await done;
});
