import { encodeCommand, encodeControl, encodeState } from "../../core/metadata/codec.ts";
import { COMMAND_LEVEL } from "../../core/metadata/commands.ts";
import { releasesAfterRecovery } from "../../core/metadata/dropped-keys.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { ControlMachine } from "../../core/metadata/state-machine.ts";
import { encodeStateTransfer } from "../../core/metadata/state-transfer.ts";
import { type Saved, soleVoterState } from "../../core/raft/core.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RaftLoad, RaftStore } from "../../storage/raft-store.ts";
import { commitOf, type Store } from "../../storage/store.ts";
import { unframe } from "../raft-driver/proposals.ts";
import { configDriftOf, isFreeToMove } from "./config-drift.ts";
import { compareTags, tagOf } from "./gossip-tags.ts";
import { keptEntry, StateCache } from "./state-cache.ts";

// Disaster recovery after the permanent loss of the Raft quorum: it forces a new group with one voter.

export interface RecoveryOptions {
  readonly config: Config;
  readonly env: Pick<Env, "disk" | "clock" | "sha256" | "secretBytes" | "timers" | "log">;
  /** The voters from now on, this node among them. The others join as soon as they run. */
  readonly voters: readonly string[];
  /** The cluster's name, so that an operator doesn't recover the wrong cluster by mistake. */
  readonly cluster: string;
  /** Who runs the recovery, for the record. */
  readonly by?: string;
}

export interface Recovered {
  readonly incarnation: number;
  readonly version: number;
  readonly voters: readonly string[];
  /** The other members, which have to reconnect. They discard their old logs. */
  readonly others: readonly string[];
}

/** Replaces the lost quorum of a stopped node's group. The node continues alone with everything in its log, because the lost voters
 *  may have acknowledged entries that look uncommitted here. A higher incarnation fences off the old voters. Rejects with
 *  InputError, and has changed nothing, if there is no state to recover from. */
export async function recover(options: RecoveryOptions): Promise<Recovered> {
  const { config, env } = options;
  const { dataDir } = config.node;
  const store = await env.disk.openStore(dataDir);
  try {
    const { settings } = await store.load();
    const raft = await env.disk.openRaftStore(dataDir);
    try {
      return await recoverFrom(options, raft, store, settings);
    } finally {
      await raft.close();
    }
  } finally {
    await store.close();
  }
}

async function recoverFrom(
  { config, env, voters, cluster, by = config.node.id }: RecoveryOptions,
  store: RaftStore,
  data: Store,
  remembered: ReadonlyMap<string, string>,
): Promise<Recovered> {
  const self = config.node.id;
  const load = await store.load();
  requireOwnLog(load, config);
  const machine = newestOf(load, remembered, env);
  const before = machine.state;
  if (before === null)
    throw new InputError("no-cluster", "this data directory knows of no cluster: there is nothing to recover from");
  if (before.cluster.name !== cluster)
    throw new InputError("wrong-cluster", `this node belongs to cluster ${before.cluster.name}, not to ${cluster}`);
  if (!voters.includes(self))
    throw new InputError(
      "bad-voters",
      `name ${self} itself among the voters: only this node has the recovered configuration`,
    );
  const placed = inOwnRegion(before, config);
  const drift = configDriftOf(placed, config, env.sha256);
  if (drift !== null) throw new InputError("settings-differ", drift);
  const incarnation = before.cluster.incarnation + 1;
  const keyReleases = releasesAfterRecovery(placed, incarnation);
  const prepared = keyReleases ? { ...placed, keyReleases } : placed;
  if (prepared !== before) machine.restore(snapshotOf(prepared));
  const instance = toHex(env.secretBytes(16));
  const last = lastOf(load, before);
  const index = last.index + 1;
  const atMs = Math.max(0, Math.floor(env.clock.wallMs()));
  const bytes = encodeCommand({
    kind: "raise-incarnation",
    id: `recover-${instance}`,
    basis: before.version,
    level: COMMAND_LEVEL,
    by,
    atMs,
    reason: "the quorum was lost",
    ifVersion: null,
    incarnation,
    voters: [...voters],
    member: self,
    instance,
  });
  const result = machine.apply({ index, bytes });
  if (!result.ok) throw new InputError(result.slug, result.message);
  const { state } = machine;
  const after = present(state, "it was changed");
  const identity = { cluster: config.cluster.id, node: self, instance };
  await store.replace(identity, soleVoterState(self, last, machine.snapshot()));
  // The state cached with the data decides which Raft log may take part. If this write fails, the recovery can simply be repeated.
  await data.commit(
    commitOf({ settings: [keptEntry(encodeStateTransfer(encodeState(after), machine.feed.after(0)))] }),
  );
  return {
    incarnation: after.cluster.incarnation,
    version: after.version,
    voters: [...voters],
    others: [...after.members.keys()].filter((id) => id !== self).sort(),
  };
}

/** The only member of a cluster takes the region of its settings, because there is no other member at which it could join again. */
function inOwnRegion(state: ControlState, { node: { id, region } }: Config): ControlState {
  const me = state.members.get(id);
  if (!me || me.region === region || !isFreeToMove(state)) return state;
  return { ...state, members: new Map([[id, { ...me, region }]]) };
}

function requireOwnLog(load: RaftLoad, { cluster, node }: Config): void {
  if (load.kind !== "whole") return;
  const { identity } = load;
  if (identity.cluster !== cluster.id || identity.node !== node.id)
    throw new InputError("raft-identity", `this is the data directory of ${identity.node} of ${identity.cluster}`);
}

/** A machine with the newest state that this node has: either from replaying its whole log, or the cached state from other nodes. */
function newestOf(
  load: RaftLoad,
  remembered: ReadonlyMap<string, string>,
  { sha256, timers, log }: Pick<Env, "sha256" | "timers" | "log">,
): ControlMachine {
  const cached = new ControlMachine(sha256);
  const localState = { remembered, remember: () => Promise.resolve(false) };
  new StateCache(localState, { timers, log }).restore((bytes) => cached.adopt(bytes));
  const logged = new ControlMachine(sha256);
  if (load.kind === "whole") replay(logged, load.saved);
  const [loggedState, cachedState] = [logged.state, cached.state];
  if (
    cachedState === null ||
    (loggedState !== null && compareTags(tagOf(loggedState, ""), tagOf(cachedState, "")) >= 0)
  )
    return logged;
  logged.restore(snapshotOf(cachedState));
  return logged;
}

/** The commands that led to the state are unknown, so the floor blocks every command that was created before it. */
function snapshotOf(state: ControlState): Uint8Array {
  return encodeStateTransfer(encodeControl({ state, recent: { entries: [], floor: state.version } }), []);
}

export function replay(machine: ControlMachine, { snapshot, entries }: Saved): void {
  if (snapshot) machine.restore(snapshot.data);
  for (const { index, payload } of entries)
    if (payload.kind === "command") machine.apply({ index, bytes: unframe(payload.data).data });
}

/** Gap in the version numbers. Versions that others saw and this node didn't are lower than all later ones, so watchers miss
 *  nothing. */
const VERSIONS_LEFT_OUT = 1_000_000;

/** The position after the end of the log and after the newest version that was seen. */
function lastOf(load: RaftLoad, { version }: ControlState): { readonly index: number; readonly term: number } {
  const saved = load.kind === "whole" ? load.saved : null;
  const last = saved?.entries.at(-1) ?? saved?.snapshot;
  const index = Math.max(last?.index ?? 0, version) + VERSIONS_LEFT_OUT;
  return { index, term: Math.max(last?.term ?? 0, saved?.hardState.term ?? 0) };
}
