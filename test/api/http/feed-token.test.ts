import { expect, test } from "vitest";
import { VersionVector } from "../../../crdt/index.ts";
import { feedToken, openFeedToken } from "../../../src/db/tokens/feed-token.ts";
import { Tokens } from "../../../src/db/tokens/tokens.ts";
import { makeActorId, parseNodeId } from "../../../src/kernel/ids.ts";
import { type Json, makeNode, slugOf, until } from "./harness.ts";
import { realNode } from "./real-node.ts";
import { makeTestEnv } from "./test-env.ts";

const { sha256 } = makeTestEnv().env;
const tokens = new Tokens({ sha256, salt: new Uint8Array(16), clusterId: "c" });
const scope = { bucket: "b", prefix: "p/" };
const actor = makeActorId(parseNodeId("eu-1"), 1_700_000_000_000, 7);
const seen = [{ partition: 3, vector: new VersionVector([[actor, 9]]) }];
const ahead = [{ partition: 63, vector: new VersionVector([[actor, 2]]) }];

test("a feed token returns the position from which it was made", () => {
  for (const policies of [null, 0, 2 ** 32 - 1]) {
    const place = { reached: { seen, ahead, endsMs: 1_700_000_000_123, latestMs: 1_700_000_900_456 }, policies };
    expect(openFeedToken(tokens, scope, feedToken(tokens, scope, place, seen) ?? "")).toEqual(place);
  }
});

test("an old token that has only vectors is accepted for any stream", () => {
  const place = { reached: { seen, ahead: [], endsMs: 0, latestMs: 0 }, policies: null };
  expect(openFeedToken(tokens, scope, tokens.feeds.issue(seen) ?? "")).toEqual(place);
});

test("a token of another bucket's or prefix's stream is refused, and the error names the cause", async () => {
  const node = await realNode();
  const headers = { accept: "application/x-ndjson" };
  const ask = (query: string): Promise<Response> => node.call("GET", `/v1/changes?${query}`, { headers });
  const reader = (await ask("bucket=b&prefix=p&since=now")).body?.getReader();
  const { token } = JSON.parse(new TextDecoder().decode((await reader?.read())?.value)) as { token: string };
  await reader?.cancel();
  for (const other of ["bucket=c&prefix=p", "bucket=b", "bucket=b&prefix=p2"]) {
    const refused = await ask(`${other}&since=${token}`);
    const { type, detail }: Json = await refused.json();
    expect([refused.status, type, detail]).toEqual([
      400,
      "bad-feed",
      expect.stringContaining("another bucket or prefix"),
    ]);
  }
  for (const garbled of [`${token}A`, token.slice(1), "x"])
    expect(await slugOf(await ask(`bucket=b&prefix=p&since=${garbled}`))).toBe("bad-feed");
  const again = await ask(`bucket=b&prefix=p&since=${token}`);
  expect(again.status).toBe(200);
  await again.body?.cancel();
});

test("a node with old data refuses readers, and names a node that is ready", async () => {
  const node = makeNode();
  node.replica.catchingUp = "us-1";
  node.others.reports.set("us-1", { ready: true, checks: [], disk: "ample", behindEntries: 0, atMs: node.nowMs });
  let refused: Response | null = null;
  void node.call("GET", "/v1/changes?bucket=b").then((response) => {
    refused = response;
  });
  await until(() => {
    node.advance(100);
    return refused !== null;
  });
  const { type, ready }: Json = await (refused as unknown as Response).json();
  expect([type, ready]).toEqual(["catching-up", "us-1"]);
});
