import * as fc from "fast-check";
import type { Command, Kind } from "../../../src/core/metadata/commands.ts";
import type { Policy } from "../../../src/core/metadata/schemas.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { BASE_LEVEL, LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import {
  Cluster,
  type Fields,
  FOUNDING,
  foundersOf,
  hashOfText,
  instanceOf,
  MINUTE_MS,
  nodeNamed,
  START_MS,
} from "./cluster.ts";
import { type Choice, HOME_FOUNDERS, homeChoice } from "./home-choices.ts";

// Commands from small pools, so that they meet: most are refused, many are not.

const REGIONS = ["eu", "us", "ap"] as const;
const TOKENS = ["tok0", "tok1", "tok2"] as const;
const secretOf = (token: string): string => hashOfText(`${token} secret`);

const id = fc.constantFrom("n1", "n2", "n3", "n4", "n5", "n6");
const node = fc
  .record({ id, region: fc.constantFrom(...REGIONS), zone: fc.constantFrom("a", "b", "") })
  .map((one) => nodeNamed(one.id, one.region, one.zone));
const cluster = fc.constantFrom("birds", "birds", "birds", "birds", "bees");
const token = fc.constantFrom(...TOKENS);
const bucket = fc.constantFrom("cart", "users", "__proto__", "a.b");
const role = fc.constantFrom("reader", "ops");
const expiresAtMs = fc.integer({ min: 0, max: 200 }).map((minutes) => START_MS + minutes * MINUTE_MS);
const policy = fc.constantFrom<Policy>(
  { show: "lww" },
  { show: "siblings" },
  { show: "region-order", regions: ["eu"] },
  { show: "max", settle: true },
);

const of = <K extends Kind>(
  kind: K,
  fields: { [F in keyof Fields<K>]: fc.Arbitrary<Fields<K>[F]> },
): fc.Arbitrary<Choice> =>
  fc.record(fields as Record<string, fc.Arbitrary<unknown>>).map((some) => ({ kind, fields: some }));

const orNull = <T>(some: fc.Arbitrary<T>): fc.Arbitrary<T | null> => fc.option(some, { nil: null, freq: 2 });
const tokenUse = fc.record({ token, isRight: fc.integer({ min: 0, max: 9 }).map((n) => n > 0) });

const join: fc.Arbitrary<Choice> = fc
  .record({ cluster, use: tokenUse, member: node, replace: orNull(fc.record({ id, heardAtMs: fc.constant(0) })) })
  .map(({ use, ...rest }) => ({
    kind: "join",
    fields: { ...rest, token: use.token, tokenHash: use.isRight ? secretOf(use.token) : hashOfText("wrong") },
  }));
/** One of these ids is also a member's. */
const followerId = fc.constantFrom("edge", "edge", "edge", "n6");
const addFollower: fc.Arbitrary<Choice> = fc
  .record({
    cluster,
    token,
    follower: fc.record({ id: followerId, region: fc.constantFrom(...REGIONS) }),
    replaces: fc.constantFrom(false, false, true),
  })
  .map((fields) => ({ kind: "add-follower", fields: { ...fields, tokenHash: secretOf(fields.token) } }));
const tokenCreate: fc.Arbitrary<Choice> = fc
  .record({ token, uses: fc.integer({ min: 1, max: 3 }), region: orNull(fc.constantFrom(...REGIONS)), expiresAtMs })
  .map((fields) => ({ kind: "token-create", fields: { ...fields, hash: secretOf(fields.token) } }));

const claim: fc.Arbitrary<Choice> = fc
  .record({
    member: node,
    life: fc.integer({ min: 1, max: 3 }),
    /** Now and then of a copied directory. */
    of: fc.option(id, { nil: null, freq: 5 }),
    protocol: fc.constantFrom({ min: 1, max: BASE_LEVEL }, { min: 1, max: LEVEL_KNOWN }),
    weight: fc.constantFrom(50, 100),
    zone: fc.constantFrom("", "a"),
  })
  .map(({ member: { id: member, addresses }, life, of: owner, ...rest }) => ({
    kind: "update-member",
    fields: { ...rest, member, addresses, instance: instanceOf(owner ?? member, life) },
  }));

const access: fc.Arbitrary<Choice>[] = [
  of("token-revoke", { token }),
  of("set-role", {
    role,
    grants: orNull(
      fc.array(fc.record({ verb: fc.constantFrom("read", "admin"), bucketPrefix: fc.constant("a.") }), {
        maxLength: 2,
      }),
    ),
  }),
  of("api-token-create", {
    token,
    hash: token.map(secretOf),
    label: fc.constantFrom("ci", "laptop of Zoë"),
    roles: fc.array(role, { minLength: 1, maxLength: 2 }),
    expiresAtMs,
  }),
  // A random name would hardly ever be that of an existing token.
  of("api-token-revoke", { token }).map((choice) => ({
    ...choice,
    fitted: ({ apiTokens }) => (apiTokens.size > 0 ? { token: [...apiTokens.keys()][0] } : {}),
  })),
  of("set-issuer", {
    issuer: fc.constantFrom("shop", "staff"),
    trust: orNull(
      fc.record({
        url: fc.constantFrom("https://one.test", "https://two.test/"),
        audiences: fc.constant(["shop"]),
        roles: fc.array(role, { minLength: 1, maxLength: 2 }),
        skewMs: fc.constant(60_000),
      }),
    ),
  }),
  of("set-limits", {
    who: role,
    limits: fc.constantFrom(null, { writes: 10 }, { reads: 5, streams: 0, bytes: 1_000 }),
  }),
];

const choice: fc.Arbitrary<Choice> = fc.oneof(
  { arbitrary: join, weight: 6 },
  { arbitrary: tokenCreate, weight: 6 },
  { arbitrary: addFollower, weight: 4 },
  { arbitrary: of("remove-follower", { follower: followerId, cluster }), weight: 3 },
  { arbitrary: of("activate", { member: id }), weight: 3 },
  { arbitrary: claim, weight: 6 },
  of("leave", { member: id, cluster }),
  of("drain", { member: id }),
  { arbitrary: of("drain-cancel", { member: id }), weight: 2 },
  of("maintenance", { member: id, on: fc.boolean() }),
  of("decommission", { member: id, cluster }),
  of("remove", { member: id, cluster }),
  {
    arbitrary: of("raise-incarnation", {
      incarnation: fc.integer({ min: 1, max: 9 }),
      voters: fc.array(id, { minLength: 1, maxLength: 3 }),
      member: id,
      instance: fc.nat(20).map((life) => instanceOf("recovered", life)),
    }),
    weight: 3,
  },
  of("end-runs", {
    node: id,
    beforeMs: fc.nat(50),
    sum: fc.constantFrom("0".repeat(16), "f".repeat(16)),
    entries: fc.nat(9),
    isAnew: fc.boolean(),
  }),
  of("promote", { member: id, to: fc.constantFrom("voter", "learner"), instead: orNull(id) }),
  of("demote", { member: id, to: fc.constantFrom("learner", "none") }),
  of("set-policy", { bucket, policy: orNull(policy) }),
  of("set-policy", { bucket, prefix: fc.constantFrom("a", "a/b"), policy: orNull(policy) }),
  of("set-bucket", {
    bucket,
    settings: orNull(
      fc.record({
        type: orNull(fc.constantFrom("counter", "set")),
        requiresContext: fc.boolean(),
        quotaBytes: orNull(fc.nat()),
        historyMs: fc.constant(null),
      }),
    ),
  }),
  of("drop-bucket", { bucket }),
  of("end-drop", { bucket, since: fc.constant(null), outcome: fc.constantFrom("done", "cancelled") }),
  of("set-bucket-key", {
    bucket,
    fingerprint: fc.constantFrom(hashOfText("a key"), hashOfText("another")),
    wrapped: fc.constantFrom("A".repeat(80), "B".repeat(80), null),
  }),
  of("set-default-key", {
    fingerprint: fc.constantFrom(hashOfText("a key"), hashOfText("another")),
    wrapped: fc.constantFrom("A".repeat(80), "B".repeat(80)),
    existing: fc.array(bucket, { maxLength: 4 }),
  }),
  of("set-table", {
    table: fc.constantFrom("stock", "people"),
    declaration: orNull(
      fc.record({
        bucket,
        columns: fc.constant([{ name: "name", type: "text", path: ["name"] }]),
        indexes: fc.constant([]),
      }),
    ),
  }),
  of("set-text", {
    name: fc.constantFrom("access", "prices"),
    content: orNull(fc.record({ format: fc.constantFrom("yaml", "json"), text: fc.constantFrom("1", '"ä"\n') })),
  }),
  of("set-schema", {
    bucket: fc.constantFrom("shop", "locks"),
    text: orNull(fc.constantFrom("true", '{"title":"ä"}')),
  }),
  of("set-declared-buckets-only", { on: fc.boolean(), create: fc.subarray(["shop", "carts"]) }),
  of("set-placement", { minOwners: orNull(fc.integer({ min: 1, max: 3 })) }),
  of("set-autopilot", {
    settings: fc.record({
      on: fc.boolean(),
      deadAfterMs: fc.constantFrom(1000, 60_000),
      stabiliseMs: fc.constant(10_000),
      votersMax: fc.constantFrom(3, 5),
    }),
  }),
  of("set-key", {
    key: role,
    reference: orNull(
      fc.record({
        kind: fc.constantFrom("gossip", "ca"),
        location: fc.constantFrom("/keys/1", "kms: „ä“"),
        fingerprint: fc.constant(hashOfText("a key")),
      }),
    ),
  }),
  of("set-security", {
    security: fc.record({
      authorities: fc.constant([{ key: hashOfText("ca"), certificate: "AAAA", bridge: null, trusted: true }]),
      gossipKeys: fc.record({
        now: fc.constant(hashOfText("a key")),
        next: orNull(fc.constant(hashOfText("b key"))),
        last: fc.constant(null),
      }),
      generation: fc.nat(3),
      plain: fc.boolean(),
    }),
  }),
  of("certify", {
    member: id,
    certificate: fc.record({
      key: id.map(hashOfText),
      authority: fc.constant(hashOfText("ca")),
      generation: fc.nat(3),
      fromMs: fc.constant(0),
      untilMs: expiresAtMs,
    }),
  }),
  ...[1, 2, 3].flatMap(() => access),
);

/** `again`: the command that came so many before is in the log once more. `stale`: how far behind the proposer was. */
const ofStep = {
  again: fc.oneof({ arbitrary: fc.constant(null), weight: 6 }, fc.integer({ min: 1, max: 6 })),
  stale: fc.integer({ min: 0, max: 3 }),
  isConditional: fc.integer({ min: 0, max: 9 }).map((n) => n === 0),
  by: fc.constantFrom("ada", "brin", "autopilot"),
  reason: orNull(fc.constantFrom("because", "weil „es“ so ist")),
};
const step = fc.record({ choice, ...ofStep });
type Step = typeof step extends fc.Arbitrary<infer S> ? S : never;

export interface History {
  readonly founders: readonly string[];
  readonly steps: readonly Step[];
}

const anyHistory: fc.Arbitrary<History> = fc.record({
  founders: fc.array(fc.constantFrom(...REGIONS), { minLength: 1, maxLength: 5 }),
  steps: fc.array(step, { maxLength: 40, size: "max" }),
});

const historyOfHomes: fc.Arbitrary<History> = fc.record({
  founders: fc.constant(HOME_FOUNDERS),
  steps: fc.array(fc.record({ choice: homeChoice, ...ofStep }), { maxLength: 40, size: "max" }),
});

export const history: fc.Arbitrary<History> = fc.oneof({ arbitrary: anyHistory, weight: 4 }, historyOfHomes);

/** One command of a log, with the state before and after it. */
export interface Moment {
  readonly command: Command;
  readonly index: number;
  readonly before: ControlState | null;
  readonly after: ControlState | null;
  readonly result: ReturnType<Cluster["apply"]>;
}

/** The log that a history makes, and what applying it does. */
export function lived({ founders, steps }: History): { cluster: Cluster; moments: Moment[] } {
  const cluster = new Cluster();
  const moments: Moment[] = [];
  const apply = (command: Command): void => {
    const before = cluster.control.state;
    const result = cluster.apply(command);
    moments.push({ command, index: cluster.index, before, after: cluster.control.state, result });
  };
  const nodes = founders.map((region, i) => nodeNamed(`n${i + 1}`, region));
  apply(cluster.make("init", { ...FOUNDING, founders: foundersOf(...nodes) }));
  for (const {
    choice: { kind, fields, fitted },
    again,
    stale,
    isConditional,
    by,
    reason,
  } of steps) {
    const version = cluster.control.state?.version ?? 0;
    const earlier = again === null ? undefined : moments.at(-again)?.command;
    const basis = Math.max(0, version - stale);
    const ifVersion = isConditional ? version - (stale % 2) : null;
    apply(
      earlier ??
        cluster.make(kind, { ...fields, ...fitted?.(cluster.state) } as never, { basis, by, reason, ifVersion }),
    );
  }
  return { cluster, moments };
}
