import { describe, expect, it } from "vitest";
import type { WatchRequest } from "../../src/db/changes/changes.ts";
import { LINES, type Texts } from "../../src/db/changes/feed-forms.ts";
import { present } from "../../src/kernel/assert.ts";
import { concatBytes, fromUtf8 } from "../../src/kernel/bytes.ts";
import { Principal } from "../../src/security/auth/principal.ts";
import { makeNode } from "../api/http/harness.ts";
import { contextWith, SETUPS } from "./setups.ts";

const ALL: WatchRequest = { bucket: "b", prefix: "", since: null, form: LINES };

/** Reads until a token follows so many records. */
async function told(feed: Texts, count: number): Promise<{ keys: string[]; token: string }> {
  const keys: string[] = [];
  for (;;)
    for (const line of fromUtf8(concatBytes(present(await feed.next(), "the feed goes on")))
      .split("\n")
      .filter(Boolean)) {
      const { kind, data, token } = JSON.parse(line);
      if (kind === "record") keys.push(data.key);
      if (kind === "token" && keys.length >= count) return { keys: keys.sort(), token };
    }
}

describe.each(SETUPS)("changes $name", ({ open, shards }) => {
  it("begin with a snapshot, tell what is new, and go on from a token", async () => {
    const { db, node } = open();
    for (const key of ["x", "y", "z"]) await node.call("PUT", `/v1/kv/b/${key}`, { body: key });
    const first = await db.changes.watch(contextWith(), ALL);
    const { keys, token } = await told(first, 3);
    expect([keys, token.startsWith("~")]).toEqual([["x", "y", "z"], shards > 0]);
    await node.call("PUT", "/v1/kv/b/new", { body: "new" });
    const news = await told(first, 1);
    first.end();
    expect(news.keys).toEqual(["new"]);
    const second = await db.changes.watch(contextWith(), { ...ALL, since: news.token });
    expect((await told(second, 0)).keys).toEqual([]);
  });

  it("keep to the caller's rights", async () => {
    const { db, node } = open();
    for (const key of ["own/1", "other"]) await node.call("PUT", `/v1/kv/b/${key}`, { body: key });
    const context = contextWith({
      caller: new Principal("ada", [{ verb: "read", bucketPrefix: "b", keyPattern: "own/" }]),
    });
    expect((await told(await db.changes.watch(context, ALL), 1)).keys).toEqual(["own/1"]);
    await expect(db.changes.watch(context, { ...ALL, bucket: "c" })).rejects.toMatchObject({ slug: "forbidden" });
  });
});

it("the 1,001st reader of changes is refused, whichever buckets the others follow", async () => {
  const node = makeNode(0, { shards: 4 });
  const state = present(node.plane.state, "the cluster was founded");
  const onlyB = {
    ...state,
    homes: new Map([...state.homes].map(([name, home]) => [name, { ...home, buckets: ["b"] }])),
  };
  node.plane.seenAs = () => onlyB;
  const follow = (bucket: string): Promise<Response> => node.call("GET", `/v1/changes?bucket=${bucket}`);
  const readers = await Promise.all(Array.from({ length: 1_000 }, (_, i) => follow(i % 2 ? "b" : "plain")));
  expect(new Set(readers.map(({ status }) => status))).toEqual(new Set([200]));
  for (const bucket of ["b", "plain"]) {
    const refused = await follow(bucket);
    expect(refused.status).toBe(503);
    expect(await refused.text()).toMatch(/too-many-streams.*at most 1000 readers of changes/);
  }
  await readers[0]?.body?.cancel();
  expect((await follow("b")).status).toBe(200);
});
