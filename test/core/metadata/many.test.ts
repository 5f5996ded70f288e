import { expect, it, vi } from "vitest";
import { decodeState, encodeState, STATE_BYTES_MAX } from "../../../src/core/metadata/codec.ts";
import { MANY_BYTES_MAX, MANY_MAX, MAX } from "../../../src/core/metadata/schemas.ts";
import { jsonBytesOf, withRow } from "../../../src/core/metadata/setting-commands.ts";
import { decodeStateTransfer, encodeStateTransfer } from "../../../src/core/metadata/state-transfer.ts";
import { WatchFeed } from "../../../src/core/metadata/watch-feed.ts";
import { present } from "../../../src/kernel/assert.ts";
import { BASE_LEVEL } from "../../../src/kernel/features.ts";
import { Cluster, hashOfText, START_MS } from "./cluster.ts";

const token = { hash: hashOfText("secret"), label: "", roles: ["reader"], expiresAtMs: START_MS + 1e9 };

/** A cluster of this feature level with so many tokens. */
function withTokens(count: number, featureLevel: number, label: string): Cluster {
  const cluster = new Cluster("eu");
  cluster.ok("set-role", { role: "reader", grants: [] });
  cluster.ok("api-token-create", { ...token, token: "one1", label });
  const { state } = cluster;
  const one = present(state.apiTokens.get("one1"), "it was made");
  const apiTokens = new Map(Array.from({ length: count }, (_, i) => [`t${i}abc`, { ...one, token: `t${i}abc` }]));
  cluster.control = { ...cluster.control, state: { ...state, featureLevel, apiTokens } };
  return cluster;
}

it("a Raft log may add thousands of tokens from feature level 3 on, and 512 before", () => {
  const one = { ...token, token: "more" };
  expect(withTokens(MAX.apiTokens, 2, "").try("api-token-create", one)).toMatchObject({
    slug: "table-full",
    message: expect.stringContaining("512 tokens"),
  });
  const cluster = withTokens(MANY_MAX - 1, 3, "").ok("api-token-create", one);
  expect(decodeState(encodeState(cluster.state))).toEqual(cluster.state);
  expect(cluster.try("api-token-create", { ...token, token: "toomany" })).toMatchObject({
    slug: "table-full",
    message: expect.stringContaining("4096 tokens"),
  });
});

it("long labels leave room for fewer of them, so that a state always fits", () => {
  const cluster = withTokens(3_500, BASE_LEVEL, "€".repeat(64));
  expect(cluster.try("api-token-create", { ...token, token: "more" })).toMatchObject({
    slug: "table-full",
    message: expect.stringContaining("1 MiB of tokens"),
  });
  // Three tables may be as large as that, and all others at their limits take less than 4 MiB (codec.test.ts).
  expect(4 * 2 ** 20 + 3 * MANY_BYTES_MAX).toBeLessThanOrEqual(STATE_BYTES_MAX);
});

it("one more token costs no encoding of the others, and its table is measured as a whole one would be", () => {
  const cluster = withTokens(1_000, BASE_LEVEL, "€").ok("api-token-create", { ...token, token: "first" });
  const feed = new WatchFeed(cluster.state);
  encodeState(cluster.state);
  const stringify = vi.spyOn(JSON, "stringify");
  const command = cluster.make("api-token-create", { ...token, token: "second" });
  cluster.apply(command);
  const { changes } = feed.push(cluster.state, command);
  encodeState(cluster.state);
  const chars = stringify.mock.results.reduce((sum, { value }) => sum + String(value).length, 0);
  stringify.mockRestore();
  expect(chars).toBeLessThan(10_000);
  expect(changes.map(({ path }) => path)).toEqual([["apiTokens", "second"]]);
  const { apiTokens } = cluster.state;
  const relabelled = withRow(apiTokens, "first", {
    ...present(apiTokens.get("first"), "it was made"),
    label: "longer",
  });
  for (const table of [apiTokens, relabelled])
    expect(jsonBytesOf(table)).toBe(Buffer.byteLength(JSON.stringify([...table.values()])));
});

it("a start goes back through the last versions without the rows that they left alone", () => {
  const cluster = withTokens(1_000, BASE_LEVEL, "");
  const feed = new WatchFeed(cluster.state);
  const commands = [
    ...["first", "second", "third"].map((one) => () => cluster.make("api-token-create", { ...token, token: one })),
    ...["first", "t7abc"].map((one) => () => cluster.make("api-token-revoke", { token: one })),
  ];
  const events = commands.map((make) => {
    const command = make();
    cluster.apply(command);
    return feed.push(cluster.state, command);
  });
  const { past } = decodeStateTransfer(encodeStateTransfer(encodeState(cluster.state), events));
  const keys = vi.spyOn(Object, "keys");
  const started = new WatchFeed(null).continued(cluster.state, past);
  const most = Math.max(...keys.mock.results.map(({ value }) => value.length));
  keys.mockRestore();
  expect(started.after(feed.floor)).toEqual(events);
  expect(most).toBeLessThan(100);
});
