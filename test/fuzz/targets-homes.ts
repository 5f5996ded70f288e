import type { CommandRequest } from "../../src/cluster/control-plane/api.ts";
import { commandOf } from "../../src/cluster/control-plane/control-plane.ts";
import { allShards, holdersOf, shardNumbered, shardOfKey } from "../../src/cluster/placement/shard-map.ts";
import { apply, type Control } from "../../src/core/metadata/apply.ts";
import { decodeCommand, decodeState, encodeCommand, encodeState } from "../../src/core/metadata/codec.ts";
import { type HomeSettings, nodesOf } from "../../src/core/metadata/homes.ts";
import type { ControlState } from "../../src/core/metadata/state.ts";
import { validateHomes } from "../../src/core/metadata/state-machine.ts";
import { viewOf } from "../../src/core/metadata/view.ts";
import { present } from "../../src/kernel/assert.ts";
import { BASE_LEVEL } from "../../src/kernel/features.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { Cluster, FOUNDING, foundersOf, nodeNamed, START_MS, sha256 } from "../core/metadata/cluster.ts";
import { claim, type Target } from "./target.ts";
import { jsonMutations } from "./targets-control.ts";
import { canonical } from "./targets-crdt.ts";

// Commands about homes, and states that have homes.

const SETTINGS: HomeSettings = {
  buckets: ["eu-", "b"],
  regions: [{ region: "eu", copies: 2 }],
  shards: 2,
  outside: "send-on",
  together: "/",
};
const EVERY: HomeSettings = { ...SETTINGS, buckets: ["all"], regions: [{ region: "us", copies: "all" }], shards: 1 };
const steps = (...steps: unknown[]): object => ({ kind: "change-holders", steps });
const report = (member: string, opened: number[], done: unknown[]): object => ({
  kind: "holder-report",
  member,
  opened,
  done,
});

/** The life of two homes, by the version that the state has before each command. */
const LIFE: readonly ((version: number) => object)[] = [
  () => ({
    kind: "set-home",
    home: "eu",
    settings: SETTINGS,
    holders: [
      ["n1", "n2"],
      ["n2", "n3"],
    ],
  }),
  () => ({ kind: "set-home", home: "us", settings: EVERY, holders: [["n4"]] }),
  () => report("n2", [1, 2], []),
  () => steps({ step: "come", shard: 1, node: "n3", instead: "n1" }, { step: "go", shard: 2, node: "n2" }),
  (since) => report("n3", [2], [{ shard: 1, since }]),
  () => steps({ step: "cancel", shard: 2, node: "n2" }, { step: "give-up", shard: 1, node: "n2" }),
  () => ({ kind: "set-home", home: "eu", settings: { ...SETTINGS, outside: "refuse" }, holders: [] }),
  () => ({ kind: "set-home", home: "us", settings: null, holders: [] }),
];

interface Moment {
  readonly before: Control;
  readonly command: Uint8Array;
  readonly after: ControlState;
}

let moments: readonly Moment[] | undefined;

function lived(): readonly Moment[] {
  if (moments) return moments;
  const nodes = ["eu", "eu", "eu", "us"].map((region, i) => ({
    ...nodeNamed(`n${i + 1}`, region),
    protocol: { min: 1, max: BASE_LEVEL },
  }));
  const cluster = new Cluster().ok("init", { ...FOUNDING, founders: foundersOf(...nodes) });
  const env = { clock: { wallMs: () => START_MS, monotonicMs: () => 0 }, rng: seededRng(1) };
  moments = LIFE.map((fields) => {
    const [before, { version }] = [cluster.control, cluster.state];
    const wish = { ...fields(version), by: "ada", reason: null, ifVersion: null };
    const command = commandOf(wish as CommandRequest, version, env);
    const result = cluster.apply(command);
    if (!result.ok) throw new Error(result.message);
    return { before, command: encodeCommand(command), after: cluster.state };
  });
  return moments;
}

/** What each node relies on when it follows a state: it stops if one of these is wrong. */
function mustBeUsable(state: ControlState): void {
  viewOf(state);
  for (const shard of allShards(state)) {
    const nodes = nodesOf(present(holdersOf(state, shard), "it is from this state"));
    claim(shardNumbered(state, shard.number)?.name === shard.name, "gives two shards one number");
    claim(new Set(nodes).size === nodes.length, "names a holder twice");
    claim(
      nodes.every((node) => state.members.has(node)),
      "names a holder that is no member",
    );
  }
  for (const key of ["a", "b/c", "d", "e"]) {
    const shard = shardOfKey(state, { sha256, salt: new Uint8Array(16) }, { bucket: "b", key });
    claim(shard.number === 0 || holdersOf(state, shard) !== undefined, "puts a key in a shard without holders");
  }
}

/** At whatever moment a command comes, it is refused, or leaves a state that each node can save and follow. */
function applied(command: ReturnType<typeof decodeCommand>): void {
  for (const { before } of lived()) {
    const { control, result } = apply(before, 100, command);
    claim(result.ok || control.state === before.state, "was refused and changed something");
    if (result.ok && control.state && control.state !== before.state)
      mustBeUsable(decodeState(encodeState(control.state)));
  }
}

const adoptable = (bytes: Uint8Array): ControlState => validateHomes(decodeState(bytes));
const commands = (): Uint8Array[] => lived().map(({ command }) => command);
const states = (): Uint8Array[] => lived().map(({ after }) => encodeState(after));

export const HOME_TARGETS: readonly Target[] = [
  {
    ...canonical("homes-command", commands, decodeCommand, encodeCommand, applied),
    structured: jsonMutations(commands),
  },
  { ...canonical("homes-state", states, adoptable, encodeState, mustBeUsable), structured: jsonMutations(states) },
];
