import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  closeRow,
  type Dot,
  dotKey,
  EMPTY_ROW,
  hashKey,
  openRow,
  type Row,
  rowDigest,
  VersionVector,
  writeDots,
} from "../../../crdt/index.ts";
import { rowFingerprint } from "../../../src/db/tokens/etag.ts";
import { MAX_TOKEN_CHARS } from "../../../src/db/tokens/signer.ts";
import { Tokens } from "../../../src/db/tokens/tokens.ts";
import { toBase64Url, Writer } from "../../../src/kernel/bytes.ts";
import { makeActorId, parseNodeId } from "../../../src/kernel/ids.ts";
import { equalMacs, Mac } from "../../../src/kernel/mac.ts";
import { makeNode, slugOf } from "./harness.ts";
import { makeTestEnv } from "./test-env.ts";

const { sha256 } = makeTestEnv().env;
const tokensOf = (salt: number, clusterId: string): Tokens =>
  new Tokens({ sha256, salt: new Uint8Array(16).fill(salt), clusterId });

describe("MACs", () => {
  test("one is the first half of SHA-256 over key and message, whatever they are", async () => {
    await fc.assert(
      fc.property(
        fc.uint8Array({ minLength: 32, maxLength: 32 }),
        fc.uint8Array({ maxLength: 300, size: "max" }),
        (key, message) => {
          const whole = createHash("sha256").update(key).update(message).digest();
          const mac = new Mac(sha256, key);
          const made = mac.end(mac.begin().raw(message)).finish();
          expect(made).toEqual(new Uint8Array(Buffer.concat([key, message, whole.subarray(0, 16)])));
        },
      ),
    );
  });

  test("a key of another length is refused", () => {
    expect(() => new Mac(sha256, new Uint8Array(31))).toThrow("32 bytes");
  });

  test("MACs are compared whole", () => {
    expect(equalMacs(Uint8Array.of(1, 2), Uint8Array.of(1, 2))).toBe(true);
    expect(equalMacs(Uint8Array.of(1, 2), Uint8Array.of(1, 3))).toBe(false);
    expect(equalMacs(Uint8Array.of(1, 2), Uint8Array.of(1))).toBe(false);
  });
});

describe("tokens", () => {
  const actor = (n: number): ReturnType<typeof makeActorId> =>
    makeActorId(parseNodeId(`node-${n}`), 1_700_000_000_000 + n, n * 7919);
  const seenArbitrary = fc
    .uniqueArray(fc.nat(63), { minLength: 1, maxLength: 8 })
    .chain((partitions) =>
      fc.tuple(
        ...partitions.map((partition) =>
          fc
            .uniqueArray(fc.nat(2), { maxLength: 3 })
            .map((actors) => ({ partition, vector: new VersionVector(actors.sort().map((n) => [actor(n), n + 5])) })),
        ),
      ),
    );

  test.each([2, 65, 1_024])("the context of a map of %i fields has the subtotal of its counter", (fields) => {
    const tokens = tokensOf(0, "c");
    const stamp = { hlc: { ms: 1, counter: 0 }, author: "a", suspect: false };
    const counter = { kind: "counter", base: 0, plus: 2n, minus: 0n, cancelled: { plus: 0n, minus: 0n } } as const;
    const row = openRow(EMPTY_ROW);
    for (let seq = 1; seq <= fields; seq++) {
      const dot = { actor: actor(1), seq };
      row.cells.set(dotKey(dot), { dot, path: [`${seq}`], content: seq === 1 ? counter : { kind: "flag" }, stamp });
    }
    const key = { bucket: "b", key: "k" };
    const context = tokens.contexts.open(key, tokens.contexts.ofRow(key, closeRow(row)) ?? "");
    expect(context).toMatchObject({ names: { ranges: [{ actor: actor(1), to: 2n }] } });
  });

  test("a session says again what it was made of", async () => {
    const tokens = tokensOf(1, "c");
    await fc.assert(
      fc.property(seenArbitrary, (seen) => {
        const token = tokens.sessions.issue(seen);
        const read = tokens.sessions.open(token ?? "");
        expect(read.map(({ partition, vector }) => [partition, vector.entries()])).toEqual(
          seen.map(({ partition, vector }) => [partition, vector.entries()]),
        );
      }),
    );
  });

  test("a token with any character changed, cut off or appended to is refused", async () => {
    const tokens = tokensOf(1, "c");
    const token = tokens.sessions.issue([{ partition: 3, vector: new VersionVector([[actor(1), 9]]) }]) ?? "";
    await fc.assert(
      fc.property(fc.nat(token.length - 1), fc.constantFrom(..."AZaz09-_!="), (at, char) => {
        fc.pre(token[at] !== char);
        const forged = token.slice(0, at) + char + token.slice(at + 1);
        expect(() => tokens.sessions.open(forged)).toThrow(/Starling-Session/);
        expect(() => tokens.sessions.open(token.slice(0, at))).toThrow(/Starling-Session/);
        expect(() => tokens.sessions.open(token + char)).toThrow(/Starling-Session/);
      }),
    );
  });

  test("another salt, another cluster, another purpose, another key: refused", () => {
    const tokens = tokensOf(1, "c");
    const key = { bucket: "b", key: "k" };
    const context = tokens.contexts.ofRow(key, { cells: new Map(), stubs: new Map() }) ?? "";
    expect(tokens.contexts.open(key, context)).toEqual({ dots: [], ids: [] });
    for (const other of [tokensOf(2, "c"), tokensOf(1, "d")]) expect(() => other.contexts.open(key, context)).toThrow();
    expect(() => tokens.contexts.open({ bucket: "b", key: "l" }, context)).toThrow();
    expect(() => tokens.contexts.open({ bucket: "bk", key: "" }, context)).toThrow();
    expect(() => tokens.sessions.open(context)).toThrow();
    expect(() => tokens.cursors.open("", context)).toThrow();
  });

  describe("of a row with live dots, whose mark is their MAC", () => {
    const key = { bucket: "b", key: "k" };
    const salt = new Uint8Array(16).fill(1);
    const tokens = tokensOf(1, "c");
    const dots = [1, 2, 9].map((seq): Dot => ({ actor: actor(1), seq }));
    const rowOf = (live: readonly Dot[]): Row => ({
      cells: new Map(
        live.map((dot) => [
          dotKey(dot),
          {
            dot,
            path: [],
            content: { kind: "flag" },
            stamp: { hlc: { ms: 1, counter: 0 }, author: "a", suspect: false },
          },
        ]),
      ),
      stubs: new Map(),
    });
    const markOf = (row: Row): string =>
      rowFingerprint(rowDigest(sha256, salt, hashKey(sha256, salt, key.bucket, key.key), row));
    const contextOf = (live: readonly Dot[]): string =>
      tokens.contexts.ofRow(key, rowOf(live), markOf(rowOf(live))) ?? "";

    test("a context says again which they are, at any node of the cluster and for this key only", () => {
      const context = contextOf(dots);
      const unnamed = { source: "context", dots };
      expect(tokensOf(1, "c").contexts.open(key, context)).toEqual({ dots, ids: [], unnamed });
      expect(() => tokensOf(2, "c").contexts.open(key, context)).toThrow(/Starling-Context/);
      expect(() => tokens.contexts.open({ bucket: "b", key: "l" }, context)).toThrow(/Starling-Context/);
      expect(() => tokens.sessions.open(context)).toThrow(/Starling-Session/);
    });

    test("one that names other dots is refused, and before they are counted out", () => {
      const [, mark] = contextOf(dots).split(".");
      const million = new Writer().uint(1).text(actor(1)).uint(1).uint(1).uint(1_000_000).finish();
      const fewer = new Writer();
      writeDots(fewer, dots.slice(1));
      for (const written of [million, fewer.finish(), new Uint8Array(0)])
        expect(() => tokens.contexts.open(key, `${toBase64Url(written)}.${mark}`)).toThrow(/Starling-Context/);
    });

    test("one with any character changed, cut off or appended to is refused", async () => {
      const context = contextOf(dots);
      await fc.assert(
        fc.property(fc.nat(context.length - 1), fc.constantFrom(..."AZaz09-_!=."), (at, char) => {
          fc.pre(context[at] !== char);
          for (const forged of [
            context.slice(0, at) + char + context.slice(at + 1),
            context.slice(0, at),
            context + char,
          ])
            expect(() => tokens.contexts.open(key, forged)).toThrow(/Starling-Context/);
        }),
      );
    });

    test("more dots than fit are told by the greatest seq of each actor", () => {
      const many = Array.from({ length: 2_000 }, (_, n): Dot => ({ actor: actor(1), seq: 3 * n + 1 }));
      const context = contextOf(many);
      expect(context.length).toBeLessThanOrEqual(MAX_TOKEN_CHARS);
      expect(tokens.contexts.open(key, context)).toEqual({
        vector: new VersionVector([[actor(1), 5_998]]),
        abridged: {},
      });
    });
  });

  test("a context of one key is refused for another over HTTP, and nothing is written", async () => {
    const node = makeNode();
    const context = (await node.call("PUT", "/v1/kv/b/k", { body: "x" })).headers.get("starling-context") ?? "";
    const response = await node.call("PUT", "/v1/kv/b/l", { headers: { "starling-context": context }, body: "x" });
    expect(await slugOf(response)).toBe("bad-context");
    expect(node.replica.log.length).toBe(1);
  });

  test("tokens of many actors stay within their bound or are left out", () => {
    const tokens = tokensOf(1, "c");
    const vectors = (actors: number): VersionVector =>
      new VersionVector(Array.from({ length: actors }, (_, n) => [actor(n), 1e9]));
    expect(tokens.sessions.issue([{ partition: 0, vector: vectors(10) }])?.length).toBeLessThanOrEqual(MAX_TOKEN_CHARS);
    expect(tokens.sessions.issue([{ partition: 0, vector: vectors(40) }])).toBeNull();
  });
});

test("an abbreviated session holds 60 writers, and none that it can't tell apart", () => {
  const tokens = new Tokens({ sha256, salt: new Uint8Array(16), clusterId: "c" });
  const tokenOf = (randoms: number[]) => {
    const actors = randoms.map((random, i) => makeActorId(parseNodeId(`n-${i}`), 1e12, random));
    return tokens.sessions.abbreviated([{ partition: 5, vector: new VersionVector(actors.map((one) => [one, 2e6])) }]);
  };
  const distinct = (length: number) => Array.from({ length }, (_, i) => 2 ** 32 - 1 - i);
  expect(tokens.sessions.open(tokenOf(distinct(60)) ?? "")[0]?.vector.size).toBe(60);
  expect([tokenOf(distinct(70)), tokenOf([7, 7])]).toEqual([null, null]);
});
