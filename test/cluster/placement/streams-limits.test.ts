import { expect, it, vi } from "vitest";
import { shardAt } from "../../../src/cluster/placement/shard-map.ts";
import { ShardLanes } from "../../../src/db/documents/shard-lanes.ts";
import type { Router } from "../../../src/db/router/router.ts";
import { present } from "../../../src/kernel/assert.ts";
import { Unavailable } from "../../../src/replica/api.ts";
import { Channel } from "../../../src/runtime/transport/channels.ts";
import { socketMemory } from "../../api/editors/socket-memory.ts";
import { runningAt } from "../../sim/homes.ts";
import { said } from "../../sim/scenarios/kit.ts";
import { shardOf, withHome } from "./streams-kit.ts";

it("the readers of one node follow at most 8,000 shards, and a holder serves at most 4,000 readers of a shard", () =>
  withHome(1, { shards: 16, regions: { eu: 1 } }, async (c) => {
    const { shardRpc } = runningAt(c, "us1").placement;
    const head = { scope: { bucket: "b", prefix: "" }, isLines: true, start: "snapshot", pieceBytes: 0 };
    const open = () => shardRpc.call(shardOf(c, "k"), { kind: "changes", head, mayRepeat: true });
    const [first] = await Promise.all(Array.from({ length: 4_000 }, open));
    await expect(open()).rejects.toThrow("no room for another reader");
    if (first?.here === null) first.channel.close("the reader has left");
    await open();

    const refusal = c.kernel.sleep(5_000).then(() => Promise.reject(new Unavailable("no-holder", "nobody answers")));
    const asked = vi.spyOn(shardRpc, "call").mockReturnValue(refusal);
    const follow = () => c.request("us1", { method: "GET", path: "/v1/changes?bucket=b" });
    const waiting = Array.from({ length: 500 }, follow);
    await c.until(() => asked.mock.calls.length === 8_000, 5_000, "all readers are admitted");
    expect(await said(await follow())).toMatch(/^503 .*too-many-streams.*8000 shards/);
    asked.mockRestore();
    await Promise.all(waiting);
    expect(await said(await follow())).toMatch(/^503 .*too-many-streams.*no room for another reader/);
  }));

it("a reader learns that the holder has no memory for it", () =>
  withHome(1, { shards: 1, regions: { eu: 1 } }, async (c) => {
    for (const node of c.names.filter((name) => name !== "us1")) {
      const { account } = present(c.member(node).node, "the node runs").env;
      account.claim("documents").resize(account.bytesMaxOf("documents"));
    }
    const response = await c.request("us1", { method: "GET", path: "/v1/changes?bucket=b" });
    expect(await said(response)).toMatch(/^503 .*too-many-streams.*has no room/);
  }));

it("a node carries at most 8,000 lanes of editors to other nodes", async () => {
  const nothing = (): void => {};
  const call = async () => ({ here: null, node: "eu1", channel: new Channel(nothing, nothing, false) });
  const lanes = new ShardLanes(
    { everywhere: {}, placement: { shardRpc: { call } } } as unknown as Router,
    socketMemory(),
  );
  const open = () =>
    lanes.open(
      shardAt({ home: "eu", first: 1 }, 0),
      { protocol: "hocuspocus", bucket: "b" },
      { send: nothing, close: nothing },
    );
  const [first] = await Promise.all(Array.from({ length: 8_000 }, open));
  await expect(open()).rejects.toThrow("at most 8000 lanes");
  first?.end();
  await open();
});
