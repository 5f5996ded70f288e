import { expect, it } from "vitest";
import type { PeerTags } from "../../../src/cluster/control-plane/gossip-tags.ts";
import { ControlRpcClient } from "../../../src/cluster/control-plane/rpc-client.ts";
import { InputError } from "../../../src/kernel/assert.ts";
import type { Env } from "../../../src/runtime/env/env.ts";
import { LinkError } from "../../../src/runtime/transport/link.ts";

function neighbour(id: string, leads: number | null = null): PeerTags {
  const state = { incarnation: 1, version: 9, hash: "00000000" };
  return { id, region: id, zone: "", isAlive: true, sinceMs: 0, state, leads, expects: null, suffrage: null };
}

/** Asks for the state each second, for so long. Returns whom it asked, and what it said in the log and when. */
async function pulled(forMs: number, neighbours: readonly PeerTags[], adopt: (from: string) => void) {
  let nowMs = 0;
  const asked: string[] = [];
  const said: [number, unknown][] = [];
  const env = {
    clock: { monotonicMs: () => nowMs },
    log: { warn: (event: string, { detail }: { detail: string }) => said.push([nowMs, `${event} ${detail}`]) },
  } as unknown as Env;
  const outside = new ControlRpcClient({
    self: "us",
    env,
    neighbours: () => neighbours,
    state: () => null,
    tag: () => null,
    adopt: () => adopt(asked.at(-1) ?? ""),
    ask: async (node) => {
      asked.push(node);
      return new Uint8Array(0);
    },
    raftStatus: () => null,
  });
  for (; nowMs <= forMs; nowMs += 1_000) await outside.pull();
  return { asked, said };
}

it("a node that can't read the others' state asks each second, and says so each minute", async () => {
  const { asked, said } = await pulled(120_000, [neighbour("ap"), neighbour("eu", 2)], () => {
    throw new InputError("bad-state", "of a later version");
  });
  expect(asked).toHaveLength(121);
  expect(said).toEqual([3_000, 63_000].map((atMs) => [atMs, "plane.state-not-pulled eu: of a later version"]));
});

it("a node asks the leader first, then all others in turn until one answers, and stays with that", async () => {
  const { asked } = await pulled(5_000, [neighbour("ap"), neighbour("eu", 2), neighbour("sa")], (from) => {
    if (from !== "sa") throw new LinkError("the way is cut");
  });
  expect(asked).toEqual(["eu", "ap", "sa", "sa", "sa", "sa"]);
});
