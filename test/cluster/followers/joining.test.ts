import { expect, it } from "vitest";
import { commandOf } from "../../../src/cluster/control-plane/control-plane.ts";
import { apply, UNFOUNDED } from "../../../src/core/metadata/apply.ts";
import { decodeState, encodeState } from "../../../src/core/metadata/codec.ts";
import { FOLLOWERS_MAX } from "../../../src/core/metadata/followers.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { BASE_LEVEL } from "../../../src/kernel/features.ts";
import { FULL_STATE } from "../../core/metadata/kinds-and-events/full-state.ts";
import { askToFollow, joinFollower } from "../../sim/followers.ts";
import { EDGE, withFollower } from "./kit.ts";

it("a cluster accepts up to 512 followers", () => {
  const env = { clock: { wallMs: () => 1 }, rng: { below: () => 1 } } as never;
  const said = { by: "ada", reason: null, ifVersion: null, cluster: "birds", replaces: false };
  const follower = { id: "new", region: "eu" };
  const command = commandOf(
    { kind: "add-follower", token: "join", tokenHash: "a".repeat(64), follower, ...said },
    0,
    env,
  );
  const applied = (count: number) => {
    const followers = new Map(
      Array.from({ length: count }, (_, i) => [`f${i}`, { id: `f${i}`, region: "af", joinedAtMs: 1, version: 1 }]),
    );
    return apply({ ...UNFOUNDED, state: { ...FULL_STATE, featureLevel: BASE_LEVEL, followers } }, 100, command);
  };
  expect(applied(FOLLOWERS_MAX).result).toMatchObject({ slug: "table-full" });
  const full = applied(FOLLOWERS_MAX - 1).control.state as ControlState;
  expect(decodeState(encodeState(full)).followers.size).toBe(512);
});

it("a follower of a single node joins, is replaced, and stops when it is removed", () =>
  withFollower(
    async (c, edge, eu) => {
      const refusal = async (name: string, more = {}) =>
        JSON.parse(await (await askToFollow(c, { ...EDGE, name }, more)).text()).type;
      expect(c.member("edge").running?.addresses).toEqual({ client: expect.anything() });
      expect((await edge("GET /cluster/health")).json).toMatchObject({ state: "healthy" });
      expect((await eu("GET /cluster/status")).json).toMatchObject({
        nodes: [{ id: "eu" }],
        followers: [{ id: "edge", region: "af", linked: true, condition: { ready: true } }],
      });
      expect((await eu("GET /metrics")).text).toContain("\nstarling_followers 1\n");
      expect(await refusal("eu")).toBe("node-exists");
      expect(await refusal("edge")).toBe("node-exists");
      expect(await refusal("edge", { follower: false })).toBe("node-exists");
      expect(await refusal("edge", { replace: "edge" })).toBe("node-lives");
      expect(await refusal("other", { replace: "eu" })).toBe("bad-join");
      expect((await eu("POST /cluster/nodes/edge/drain", {})).json.detail).toContain("is a follower");

      await c.stop("edge");
      c.wipe("edge");
      await c.kernel.sleep(500);
      await joinFollower(c, EDGE, { replace: "edge" });
      expect((await edge("GET /v1/kv/b/before")).json).toBe(1);

      const { name: cluster } = (await eu("GET /cluster/status")).json.cluster;
      expect((await eu("POST /cluster/nodes/edge/remove", { cluster })).json.removed).toBe("edge");
      await c.until(() => !c.isAlive("edge"), 5_000, "it stops");
      expect(c.member("edge").failure).toBeNull();
      expect(await refusal("edge")).toBe("node-removed");
    },
    { nodes: [{ name: "eu", region: "eu" }] },
  ));
