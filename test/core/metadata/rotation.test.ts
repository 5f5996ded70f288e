import { describe, expect, it } from "vitest";
import {
  afterKeyrings,
  behindSecurity,
  withAuthority,
  withGossipKey,
  withoutOldAuthorities,
} from "../../../src/core/metadata/key-rotation.ts";
import type { Security } from "../../../src/core/metadata/schemas.ts";
import { Cluster, hashOfText } from "./cluster.ts";

const [K, L, A, B] = ["K", "L", "A", "B"].map(hashOfText) as [string, string, string, string];
const authority = (key: string) => ({ key, certificate: "AAAA", bridge: null, trusted: true });
const first: Security = {
  authorities: [authority(A)],
  gossipKeys: { now: K, next: null, last: null },
  generation: 0,
  plain: false,
};
const agreed = (security: Security) => ({ ...security, version: 7 });

describe("gossip's key", () => {
  const next = withGossipKey(agreed(first), L);

  it("is used when each has it, and forgotten when nobody uses it", () => {
    const keys = [
      [K, L],
      [K, L],
    ];
    const used = afterKeyrings(agreed(next), { isComplete: true, keys });
    expect(used?.gossipKeys).toEqual({ now: L, next: null, last: K });
    expect(
      afterKeyrings(agreed(used as Security), {
        isComplete: true,
        keys: [
          [L, K],
          [K, L],
        ],
      }),
    ).toBeNull();
    expect(
      afterKeyrings(agreed(used as Security), {
        isComplete: true,
        keys: [
          [L, K],
          [L, K],
        ],
      })?.gossipKeys,
    ).toEqual({
      now: L,
      next: null,
      last: null,
    });
  });

  it("waits for who lacks it, and for who hasn't answered", () => {
    expect(afterKeyrings(agreed(next), { isComplete: true, keys: [[K, L], [K]] })).toBeNull();
    expect(afterKeyrings(agreed(next), { isComplete: false, keys: [[K, L]] })).toBeNull();
    expect(afterKeyrings(agreed(first), { isComplete: true, keys: [[K]] })).toBeNull();
  });
});

describe("authorities and certificates", () => {
  it("both authorities are trusted until the old one is not; members are behind until they have said what they show", () => {
    const cluster = new Cluster("eu", "us").ok("set-security", { security: first }, { ifVersion: 0 });
    expect(behindSecurity(cluster.state).map(({ id }) => id)).toEqual(["n1", "n2"]);
    const certificate = { key: K, authority: A, generation: 0, fromMs: 0, untilMs: 1 };
    cluster.ok("certify", { member: "n1", certificate });
    expect(behindSecurity(cluster.state).map(({ id }) => id)).toEqual(["n2"]);
    const two = withAuthority(agreed(first), authority(B));
    expect(two.authorities.map(({ key, trusted }) => [key, trusted])).toEqual([
      [B, true],
      [A, true],
    ]);
    cluster.ok("set-security", { security: two });
    expect(behindSecurity(cluster.state)).toHaveLength(2);
    expect(withoutOldAuthorities(agreed(two)).authorities.map(({ trusted }) => trusted)).toEqual([true, false]);
  });

  it("a change that was made of an older version is refused", () => {
    const cluster = new Cluster("eu").ok("set-security", { security: first }, { ifVersion: 0 });
    expect(cluster.try("set-security", { security: first }, { ifVersion: 0 })).toMatchObject({
      slug: "version-mismatch",
    });
  });
});
