import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import { mayWithdrawRights, withoutS3Secrets } from "../../../src/cluster/backup/create/configuration.ts";
import { rightsAfterRestore } from "../../../src/cluster/backup/restore/rights.ts";
import { changedEntries } from "../../../src/cluster/backup/restore/uncertain-config.ts";
import type { Issuer } from "../../../src/core/metadata/issuers.ts";
import type { AccessRole } from "../../../src/core/metadata/schemas.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { FULL_STATE } from "../../core/metadata/kinds-and-events/full-state.ts";

const NOW_MS = 1_000;
type Grant = AccessRole["grants"][number];

function stateWith(grants: Grant[] | null, tokens: string[] = [], issuer: Partial<Issuer> | null = null): ControlState {
  const made = { hash: "a".repeat(64), roles: ["app"], expiresAtMs: 2_000, by: "ada", atMs: 1 };
  const trust = { url: "https://login.test", audiences: ["a", "b"], roles: ["app"], skewMs: 0, version: 1 };
  return {
    ...FULL_STATE,
    roles: new Map(grants ? [["app", { role: "app", grants }]] : []),
    apiTokens: new Map(tokens.map((token) => [token, { ...made, token, label: `of ${token}` }])),
    issuers: new Map(issuer ? [["shop", { ...trust, issuer: "shop", ...issuer }]] : []),
  };
}

const restored = (state: ControlState, newest: ControlState) =>
  rightsAfterRestore({ state, newest, withTokens: true, nowMs: NOW_MS });
const read = (bucketPrefix: string): Grant => ({ verb: "read", bucketPrefix });
const write = (bucketPrefix: string): Grant => ({ verb: "write", bucketPrefix });
const ONE_BUCKET: Grant = { ...read("shop"), exact: true };
const CART: Grant = { verb: "write", bucketPrefix: "shop", keyPattern: "cart/{sub}/" };

describe("a restore as of an earlier moment", () => {
  it("revives no token that was revoked later, names it, and takes none that was made later", () => {
    const { apiTokens, leftOut } = restored(stateWith([], ["kept", "leak"]), stateWith([], ["kept", "thief"]));
    expect([...apiTokens.keys()]).toEqual(["kept"]);
    expect(leftOut).toEqual(["these tokens are left out, because they were withdrawn later: leak (of leak)"]);
  });

  it("names the first 20 of 4,000 revoked tokens", () => {
    const tokens = Array.from({ length: 4_000 }, (_, i) => `t${i}`);
    expect(restored(stateWith([], tokens), stateWith([])).leftOut).toEqual([expect.stringMatching(/ and 3980 more$/)]);
  });

  it("revives no role or issuer that was removed later", () => {
    expect(restored(stateWith([read("")], [], {}), stateWith(null))).toMatchObject({
      roles: new Map(),
      issuers: new Map(),
      leftOut: [
        expect.stringMatching(/roles are left out.*: app$/),
        expect.stringMatching(/issuers are left.*: shop$/),
      ],
    });
  });

  it.each<[string, Grant[], Grant[], Grant[]]>([
    ["a grant that was taken away", [read(""), write("")], [read("")], [read("")]],
    ["a grant that was narrowed", [write("")], [write("shop")], [write("shop")]],
    ["a grant that was widened", [write("shop")], [write(""), read("")], [write("shop")]],
    ["a prefix that became one bucket", [read("shop")], [ONE_BUCKET], [ONE_BUCKET]],
    ["one bucket that became a prefix", [ONE_BUCKET], [read("shop")], [ONE_BUCKET]],
    ["a bucket that became a rule on keys", [read(""), write("")], [CART], [CART]],
    ["a rule on keys that became a bucket", [CART], [read("shop"), write("shop")], [CART]],
    ["a rule on keys whose reading was taken away", [CART], [write("shop")], []],
  ])("gives a role only what it had at both times: %s", (_, then, now, both) => {
    const { roles, leftOut } = restored(stateWith(then), stateWith(now));
    expect(roles.get("app")?.grants).toEqual(both);
    const hasLost = JSON.stringify(then) !== JSON.stringify(both);
    expect(leftOut).toEqual(hasLost ? ["these roles lack the rights that they lost later: app"] : []);
  });

  it("trusts an issuer only for the audiences of both times, and not if its keys came from elsewhere later", () => {
    const issuerAfter = (change: Partial<Issuer>) =>
      restored(stateWith([], [], {}), stateWith([], [], change)).issuers.get("shop");
    expect(issuerAfter({ audiences: ["b", "c"] })?.audiences).toEqual(["b"]);
    expect(issuerAfter({ audiences: ["c"] })).toBeUndefined();
    expect(issuerAfter({ keysUrl: "https://keys.test" })).toBeUndefined();
  });
});

it("backups have second hashes from level 7 on, and a token survives a restore across that upgrade", () => {
  const sha256 = (bytes: Uint8Array): Uint8Array => createHash("sha256").update(bytes).digest();
  const before = withoutS3Secrets({ ...stateWith([], ["one"]), featureLevel: 6 }, sha256);
  const after = withoutS3Secrets({ ...before, featureLevel: 7 }, sha256);
  expect([before, after].map(({ apiTokens }) => apiTokens.get("one")?.hash === "a".repeat(64))).toEqual([true, false]);
  expect(withoutS3Secrets(after, sha256)).toEqual(after);
  expect(restored(before, after)).toMatchObject({ apiTokens: before.apiTokens, leftOut: [] });
  expect(changedEntries({ before, after, fromMs: 1, toMs: 2 })).toEqual([]);
  expect(restored(after, after).leftOut).toEqual([expect.stringContaining("S3 secrets")]);
});

it("a backup follows at once when a right is withdrawn, and not when one is given or expires", () => {
  const before = stateWith([], ["one"], {});
  const follows = (now: ControlState, nowMs = NOW_MS) => mayWithdrawRights(before, now, nowMs);
  const withdrawn = [stateWith([], [], {}), stateWith([], ["one"]), stateWith(null, ["one"], {})];
  expect(withdrawn.map((now) => follows(now))).toEqual([true, true, true]);
  expect([follows(stateWith([], ["one", "two"], {})), follows(stateWith([], [], {}), 3_000)]).toEqual([false, false]);
});
