import * as fc from "fast-check";
import type { Kind } from "../../../src/core/metadata/commands.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";

// Commands about homes, moves and drops. A report is taken only if it names the present change, so these commands read the state.

export interface Choice {
  readonly kind: Kind;
  readonly fields: Record<string, unknown>;
  /** Further fields, from the state to which the command is applied. */
  readonly fitted?: (state: ControlState) => Record<string, unknown>;
}

export const HOME_FOUNDERS: readonly string[] = ["eu", "eu", "eu", "us"];

const node = fc.constantFrom("n1", "n2", "n3", "n4");
const bucket = fc.constantFrom("cart", "users");
const shard = fc.integer({ min: 1, max: 3 });

const of = (kind: Kind, fields: Record<string, fc.Arbitrary<unknown>>): fc.Arbitrary<Choice> =>
  fc.record(fields).map((some) => ({ kind, fields: some }));

function settingsOf(buckets: readonly string[]): object {
  return { buckets, regions: [{ region: "eu", copies: 2 }], shards: 1, outside: "send-on", together: null };
}

const holders = fc.constant([["n1", "n2"]]);
const setHome = of("set-home", {
  home: fc.constantFrom("eu", "eu", "west"),
  settings: fc.constantFrom(settingsOf(["c"]), settingsOf(["u"]), settingsOf([]), null),
  holders,
});

const holderReport = node.map(
  (member): Choice => ({
    kind: "holder-report",
    fields: { member, opened: [1, 2] },
    fitted: ({ homes }) => ({
      done: [...homes.values()].map(({ first, holders: [one] }) => ({ shard: first, since: one?.change?.since ?? 0 })),
    }),
  }),
);

const STEP_IN = { preparing: "copy", copying: "close", closing: "switch", clearing: "end", cancelling: "end" };

const moveReport = fc.record({ bucket, member: node, step: fc.constantFrom(null, null, null, "take", "reopen") }).map(
  (fields): Choice => ({
    kind: "move-report",
    fields,
    fitted: ({ moves, members, sharding }) => {
      const { attempt = 0, phaseSince = 0, phase = "preparing" } = moves.get(fields.bucket) ?? {};
      const checked = { members: [...members.keys()], tableVersion: sharding?.version ?? 0 };
      return { attempt, phaseSince, checked, step: fields.step ?? STEP_IN[phase] };
    },
  }),
);

const reshard = fc.constantFrom(1, 2, 2).map(
  (shards): Choice => ({
    kind: "reshard",
    fields: { home: "eu", shards, holders: Array(shards).fill(["n1", "n3"]) },
  }),
);

const reshardReport = fc
  .record({
    step: fc.constantFrom("pin", "move", "close", "reopen", "switch", "retire"),
    buckets: fc.uniqueArray(bucket, { maxLength: 2 }),
  })
  .map(
    (fields): Choice => ({
      kind: "reshard-report",
      fields,
      fitted: ({ members, sharding }) => ({
        since: sharding?.resharding?.since ?? 0,
        checked: { members: [...members.keys()], tableVersion: sharding?.version ?? 0 },
      }),
    }),
  );

const holderStep = fc.oneof(
  fc.record({ step: fc.constant("come"), shard, node, instead: fc.option(node, { nil: null }) }),
  fc.record({ step: fc.constantFrom("go", "cancel", "give-up"), shard, node }),
);
const order = fc.constantFrom(
  ...["pause", "resume", "cancel"].map((what): object => ({ what })),
  { what: "begin", asked: [{ shard: 1, from: "n1", to: "n3" }] },
  { what: "forget", newcomers: ["n2"], asked: [] },
);

export const homeChoice: fc.Arbitrary<Choice> = fc.oneof(
  { arbitrary: setHome, weight: 4 },
  { arbitrary: of("change-holders", { steps: fc.array(holderStep, { minLength: 1, maxLength: 2 }) }), weight: 4 },
  { arbitrary: holderReport, weight: 3 },
  { arbitrary: of("move-bucket", { bucket, to: fc.constantFrom("eu", "west", "everywhere") }), weight: 2 },
  { arbitrary: moveReport, weight: 8 },
  reshard,
  { arbitrary: reshardReport, weight: 3 },
  of("change-move", { bucket, step: fc.constantFrom("pause", "resume", "resume", "cancel") }),
  of("set-routing", { reads: fc.constantFrom("nearest", "by-load") }),
  of("rebalance", { order }),
  of("drop-bucket", { bucket }),
  of("end-drop", { bucket, since: fc.constant(null), outcome: fc.constantFrom("done", "cancelled") }),
  of("remove", { member: node, cluster: fc.constant("birds") }),
);
