import { assert } from "../../kernel/assert.ts";
import { ACCESS_COMMANDS, versionOfRole } from "./access-commands.ts";
import { exactRightRefusal } from "./bucket-rights.ts";
import type { Command, CommandOf, Kind } from "./commands.ts";
import { setDeclaredBucketsOnly } from "./declared-buckets.ts";
import { dropBucket, endDrop } from "./drop-commands.ts";
import { addFollower, removeFollower } from "./follower-commands.ts";
import { changeHolders, reportHolder } from "./holder-commands.ts";
import { setHome, setRouting } from "./home-commands.ts";
import { bootstrapState, endRuns, MEMBER_COMMANDS } from "./member-commands.ts";
import { changeMove, moveBucket, reportMove } from "./move-commands.ts";
import { hadRule } from "./old-levels.ts";
import { rebalance } from "./rebalance-commands.ts";
import { setSchema } from "./record-schema-commands.ts";
import { presentSchema } from "./record-schemas.ts";
import { REFUSALS, Refusal, refuse, type Slug } from "./refusals.ts";
import { reportResharding, reshard } from "./reshard-commands.ts";
import { homeNamed } from "./resharding.ts";
import { SETTING_COMMANDS } from "./setting-commands.ts";
import { type ControlState, placeOfPolicy } from "./state.ts";
import { presentText } from "./texts.ts";

// The transition function of the metadata state machine: deterministic, and with deduplication of commands by id.

/** The outcome of a command. `version` is the state's version afterwards: the command's own index if it changed anything. */
export type Result = Applied | Refused;

export interface Applied {
  readonly ok: true;
  readonly version: number;
}

export interface Refused {
  readonly ok: false;
  readonly slug: Slug;
  /** The HTTP status that fits. */
  readonly status: number;
  /** Tells the caller what to do. */
  readonly message: string;
}

/** What the Raft log builds: the state that others read, and the latest commands in the log. A snapshot has both; a node that
 *  fetches the state from a peer needs only the state. */
export interface Control {
  /** Null before the cluster is bootstrapped. */
  readonly state: ControlState | null;
  readonly recent: Recent;
}

/** The recent commands. They ensure that a command is applied once, even if it was proposed twice because the first response was lost.
 *  The retry gets the first result, even if that was a refusal. There is no time limit: once a command that changed the state is evicted,
 *  commands created before it are refused (`too-old`), because it is unknown whether they were applied. An evicted refusal may be decided
 *  again. */
export interface Recent {
  readonly entries: readonly RecentCommand[];
  /** The index of the last evicted command that changed the state; never above the state's version. */
  readonly floor: number;
}

export interface RecentCommand {
  readonly id: string;
  readonly index: number;
  readonly result: Result;
}

export const RECENT_MAX = 512;

export const UNFOUNDED: Control = { state: null, recent: { entries: [], floor: 0 } };

type Handler<K extends Kind> = (state: ControlState, command: CommandOf<K>, version: number) => ControlState;

const HANDLERS: { readonly [K in Exclude<Kind, "init">]: Handler<K> } = {
  ...MEMBER_COMMANDS,
  ...SETTING_COMMANDS,
  "set-schema": setSchema,
  "add-follower": addFollower,
  "remove-follower": removeFollower,
  "set-declared-buckets-only": setDeclaredBucketsOnly,
  "drop-bucket": dropBucket,
  "end-drop": endDrop,
  "end-runs": endRuns,
  "set-home": setHome,
  "set-routing": setRouting,
  "change-holders": changeHolders,
  "holder-report": reportHolder,
  "move-bucket": moveBucket,
  "change-move": changeMove,
  "move-report": reportMove,
  rebalance,
  reshard,
  "reshard-report": reportResharding,
  ...ACCESS_COMMANDS,
};

/** Returns the next state and the result. Depends only on its arguments. A refusal changes nothing that others can see. During
 *  an upgrade, nodes of two versions run side by side. So the effect of a command on the state, and each limit that applies to
 *  it, may change only with a higher feature level. (Messages may differ: no state or hash contains them.)
 *  @param index of the command in the Raft log: above all earlier ones */
export function apply(control: Control, index: number, command: Command): { control: Control; result: Result } {
  const { state, recent } = control;
  assert(index > (state?.version ?? 0), "commands are applied in the order of the log");
  const duplicate = recent.entries.find(({ id }) => id === command.id);
  if (duplicate) return { control, result: duplicate.result };
  const next = execute(control, index, command);
  const changed = "slug" in next ? state : next;
  const result: Result = "slug" in next ? refused(next) : { ok: true, version: next.version };
  return { control: { state: changed, recent: withRecent(recent, { id: command.id, index, result }) }, result };
}

function refused({ slug, message }: Refusal): Refused {
  return { ok: false, slug, status: REFUSALS[slug], message };
}

function execute({ state, recent }: Control, index: number, command: Command): ControlState | Refusal {
  try {
    if (command.basis < recent.floor)
      refuse(
        "too-old",
        "this command is too old to tell whether it was already applied: check the current state, and try again",
      );
    if (state === null) return applyFirstCommand(command, index);
    if (command.kind === "init")
      refuse(
        "already-founded",
        `this is cluster ${state.cluster.name}: a node with data can't bootstrap another cluster`,
      );
    if (command.level > state.featureLevel) refuse("level-not-final", levelRefusal(command));
    mustBeVersion(state, command);
    const handler = HANDLERS[command.kind] as Handler<Kind>;
    const next = handler(state, command as CommandOf<Kind>, index);
    return next === state ? state : { ...next, version: index };
  } catch (error) {
    if (error instanceof Refusal) return error;
    throw error;
  }
}

function levelRefusal(command: Command): string {
  const ofRight = command.kind === "set-role" ? exactRightRefusal(command.grants ?? []) : null;
  return ofRight ?? `this needs feature level ${command.level}: run \`starling upgrade finalize\` first`;
}

function applyFirstCommand(command: Command, index: number): ControlState {
  if (command.kind !== "init") refuse("no-cluster", "there is no cluster yet: run `starling init`, or join one");
  return { ...bootstrapState(command), version: index };
}

function mustBeVersion(state: ControlState, command: Command): void {
  const version = versionFor(state, command);
  if (command.ifVersion !== null && command.ifVersion !== version)
    refuse("version-mismatch", `it is at version ${version}, not ${command.ifVersion}: read it again and retry`);
}

/** The version that `ifVersion` is compared with; 0 if the thing doesn't exist. */
export function versionFor(state: ControlState, command: Command): number {
  if (command.kind === "set-policy") return state.policies.get(placeOfPolicy(command))?.version ?? 0;
  if (command.kind === "set-bucket" || command.kind === "drop-bucket")
    return state.buckets.get(command.bucket)?.version ?? 0;
  if (command.kind === "set-security") return state.security?.version ?? 0;
  if (command.kind === "set-text") return presentText(state, command.name)?.version ?? 0;
  if (command.kind === "set-schema") return presentSchema(state.schemas.get(placeOfPolicy(command)))?.version ?? 0;
  if (command.kind === "set-table") return state.tables.get(command.table)?.version ?? 0;
  // The version of the whole state is accepted too, because a role that was set below feature level 3 has no version
  // of its own.
  if (command.kind === "set-role" && hadRule(state, "roleVersions") && command.ifVersion !== state.version)
    return versionOfRole(state.roles.get(command.role));
  if (command.kind === "set-issuer") return state.issuers.get(command.issuer)?.version ?? 0;
  if (command.kind === "set-home" || command.kind === "reshard") return homeNamed(state, command.home)?.version ?? 0;
  return state.version;
}

function withRecent({ entries, floor }: Recent, entry: RecentCommand): Recent {
  if (entries.length < RECENT_MAX) return { entries: [...entries, entry], floor };
  const [oldest] = entries;
  assert(oldest !== undefined, "a full memory has an oldest entry");
  const { result, index } = oldest;
  const hasChanged = result.ok && result.version === index;
  return { entries: [...entries.slice(1), entry], floor: hasChanged ? index : floor };
}
