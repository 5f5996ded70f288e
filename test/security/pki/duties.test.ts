import { describe, expect, it } from "vitest";
import type { Security } from "../../../src/core/metadata/schemas.ts";
import { type HeldCredentials, type ReconcileInputs, reconcileActionsOf } from "../../../src/security/pki/reconcile.ts";

const DAY_MS = 86_400_000;
const authority = (key: string, trusted = true) => ({ key, certificate: "", bridge: null, trusted });
const agreed: Security = {
  authorities: [authority("A")],
  gossipKeys: { now: "K", next: null, last: null },
  generation: 0,
  plain: false,
};
const certificate = { key: "n1", authority: "A", fromMs: 0, untilMs: 90 * DAY_MS };
const held: HeldCredentials = {
  certificate,
  trusted: ["A"],
  authorityKeys: ["A"],
  gossipKeys: ["K"],
  knownGossipKeys: [],
};
const around: ReconcileInputs = {
  registered: { ...certificate, generation: 0 },
  isVoter: true,
  nowMs: DAY_MS,
  lifeMs: 90 * DAY_MS,
  authorityUntilMs: 3_650 * DAY_MS,
  isRenamed: false,
  isEarly: false,
};
const NOTHING = { gossipKey: false, authorityKey: false };

describe("a member's duties", () => {
  it("are none when it is as agreed", () => {
    const none = { trust: null, gossipKeys: null, certificate: "good", lacks: NOTHING, register: null };
    expect(reconcileActionsOf(agreed, held, around)).toEqual(none);
  });

  it("a certificate is renewed at half of its life, unless its authority ends with it, and for other names, and when it isn't valid yet", () => {
    const late = { ...around, nowMs: 46 * DAY_MS };
    expect(reconcileActionsOf(agreed, held, late).certificate).toBe("renew");
    expect(reconcileActionsOf(agreed, held, { ...late, authorityUntilMs: certificate.untilMs }).certificate).toBe(
      "good",
    );
    expect(reconcileActionsOf(agreed, held, { ...around, isRenamed: true }).certificate).toBe("renew");
    expect(reconcileActionsOf(agreed, held, { ...around, isEarly: true }).certificate).toBe("renew");
  });

  it("a new authority is trusted and issues a new certificate; a new generation takes a new key", () => {
    const two = { ...agreed, authorities: [authority("B"), authority("A")] };
    const lacks = { gossipKey: false, authorityKey: true };
    expect(reconcileActionsOf(two, held, around)).toMatchObject({ trust: ["B", "A"], certificate: "renew", lacks });
    expect(reconcileActionsOf(two, held, { ...around, isVoter: false }).lacks).toEqual(NOTHING);
    expect(reconcileActionsOf({ ...agreed, generation: 1 }, held, around).certificate).toBe("replace");
    const only = { ...agreed, authorities: [authority("B"), authority("A", false)] };
    expect(reconcileActionsOf(only, held, around).trust).toEqual(["B"]);
  });

  it("says what it shows from now on: a new key is of the generation that holds", () => {
    const next = { ...held, certificate: { ...certificate, key: "n1b" } };
    const asked = reconcileActionsOf({ ...agreed, generation: 1 }, next, around);
    expect(asked).toMatchObject({ certificate: "good", register: { key: "n1b", generation: 1 } });
  });

  it("who slept keeps the old key of gossip until it has the new one", () => {
    const later = { ...agreed, gossipKeys: { now: "L", next: null, last: null } };
    expect(reconcileActionsOf(later, held, around)).toMatchObject({ gossipKeys: null, lacks: { gossipKey: true } });
    const woken = { ...held, knownGossipKeys: ["L"] };
    expect(reconcileActionsOf(later, woken, around)).toMatchObject({ gossipKeys: ["L"], lacks: NOTHING });
    const next = { ...agreed, gossipKeys: { now: "K", next: "L", last: null } };
    expect(reconcileActionsOf(next, woken, around).gossipKeys).toEqual(["K", "L"]);
  });
});
