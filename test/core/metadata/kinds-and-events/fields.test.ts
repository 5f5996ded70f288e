import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { EXPORT_LEAVES_OUT } from "../../../../src/cli/records/export-command.ts";
import { configurationOf } from "../../../../src/cluster/backup/create/configuration.ts";
import { restoredState } from "../../../../src/cluster/backup/restore/configuration.ts";
import { withHomesOf } from "../../../../src/cluster/backup/restore/homes.ts";
import { foundingOf } from "../../../../src/cluster/control-plane/init-cluster.ts";
import { allShards } from "../../../../src/cluster/placement/shard-map.ts";
import { UNFOUNDED } from "../../../../src/core/metadata/apply.ts";
import { decodeControl, decodeState, encodeControl, encodeState } from "../../../../src/core/metadata/codec.ts";
import { dropBucket, endDrop } from "../../../../src/core/metadata/drop-commands.ts";
import { withPlace } from "../../../../src/core/metadata/dropped-keys.ts";
import { moveBucket, reportMove } from "../../../../src/core/metadata/move-commands.ts";
import type { AccessRole, SetPolicy } from "../../../../src/core/metadata/schemas.ts";
import { SETTING_COMMANDS } from "../../../../src/core/metadata/setting-commands.ts";
import type { ControlState } from "../../../../src/core/metadata/state.ts";
import { ControlMachine } from "../../../../src/core/metadata/state-machine.ts";
import { present } from "../../../../src/kernel/assert.ts";
import { EVENT_NAMES, type EventName } from "./cells.ts";
import { FIELDS } from "./fields.ts";
import { FULL_STATE } from "./full-state.ts";

// Each field of the agreed configuration through each event, by the functions with which nodes and commands carry it. Real nodes can't
// have all fields at once; ../e2e/kinds-and-events runs the same rows for those that an operator can set.

const sha256 = (bytes: Uint8Array): Uint8Array => createHash("sha256").update(bytes).digest();
const SAID = { id: "a-command", level: 3, basis: 0, atMs: 7, by: "ada", reason: null, ifVersion: null };

function founded(): ControlState {
  const machine = new ControlMachine(sha256);
  const cluster = { id: "new", name: "new", salt: new Uint8Array(32) };
  const founder = { id: "eu2", region: "eu", zone: "", peer: null };
  const facts = { instance: "d".repeat(32), partitionBits: 6, atMs: 7 };
  machine.restore(foundingOf({ cluster, self: "eu2" }, [founder], facts, sha256));
  return present(machine.state, "it was founded");
}

function moved(before: ControlState, to: string): ControlState {
  let state = moveBucket(before, { ...SAID, kind: "move-bucket", bucket: "shop", to }, 100);
  for (const step of ["take", "copy", "close", "switch", "end"] as const) {
    const { attempt, phaseSince } = present(state.moves.get("shop"), "it moves");
    const checked = { members: ["eu1"], tableVersion: state.sharding?.version ?? 0 };
    const report = { bucket: "shop", member: "eu1", attempt, phaseSince, step, checked };
    state = reportMove(state, { ...SAID, kind: "move-report", ...report }, 100);
  }
  return state;
}

function droppedAndRestored(before: ControlState): ControlState {
  const dropping = dropBucket(before, { ...SAID, kind: "drop-bucket", bucket: "shop" }, 100);
  const gone = endDrop(dropping, { ...SAID, kind: "end-drop", bucket: "shop", since: null, outcome: "done" }, 101);
  const { bucket, version, ...settings } = present(before.buckets.get("shop"), "it has settings");
  return SETTING_COMMANDS["set-bucket"](gone, { ...SAID, kind: "set-bucket", bucket, settings }, version);
}

function restoredInto(before: ControlState): [ControlState, string] {
  const state = decodeState(configurationOf(before));
  const made = restoredState(founded(), { state, newest: state, withTokens: true, nowMs: 7 });
  const shards = allShards(state).map((shard) => ({ shard }));
  const whole = withHomesOf(made.state, { state, newest: state, shards, later: [], atMs: 6 }, "eu2");
  return [decodeState(encodeState(whole)), made.leftOut.join("\n")];
}

const {
  defaultKey: _,
  restoredFrom: __,
  keyReleases: ___,
  foldsSinceMs: ____,
  declaredBucketsOnly: _____,
  ...RELEASED_FIELDS
} = FULL_STATE;
const released = <T extends Pick<AccessRole, "grants">>(role: T): T => ({
  ...role,
  grants: role.grants.map(({ fields: _, ...grant }) => grant),
});
function withoutFields<T extends SetPolicy>(set: T): T {
  const { fields: _, ...policy } = present(set.policy, "each is set");
  return { ...set, policy };
}
/** Without the fields that 09f2954 doesn't have. */
const RELEASED_STATE: ControlState = {
  ...RELEASED_FIELDS,
  bucketKeys: new Map([...FULL_STATE.bucketKeys].map(([bucket, key]) => [bucket, withPlace(key)])),
  buckets: new Map([...FULL_STATE.buckets].map(([name, { unique: _, ...bucket }]) => [name, bucket])),
  policies: new Map(
    [...FULL_STATE.policies].map(([place, set]) => [
      place,
      { ...withoutFields(set), history: set.history.map(withoutFields) },
    ]),
  ),
  followers: new Map(),
  schemas: new Map(),
  tables: new Map(
    [...FULL_STATE.tables].map(([name, { declaration, ...table }]) => {
      const columns = declaration.columns.slice(0, 1).map(({ defaultJson: _, ...column }) => column);
      return [name, { ...table, declaration: { ...declaration, columns } }];
    }),
  ),
  roles: new Map(
    [...FULL_STATE.roles].map(([name, role]) => [name, { ...released(role), history: role.history.map(released) }]),
  ),
  homes: new Map(
    [...FULL_STATE.homes].slice(0, 1).map(([name, { publicHash: _, segment: __, ...home }]) => [name, home]),
  ),
  moves: new Map([...FULL_STATE.moves].map(([bucket, { isReady: _, ...move }]) => [bucket, move])),
  sharding: { made: 3, version: 11, mapVersion: 10, reads: "by-load" },
};

/** The state after each event, and what its command prints. */
const AFTER: Record<EventName, () => [ControlState, string?]> = {
  restart: () => [present(decodeControl(encodeControl({ ...UNFOUNDED, state: FULL_STATE })).state, "it has one")],
  copy: () => [decodeState(encodeState(FULL_STATE))],
  move: () => [moved(FULL_STATE, "eu")],
  moveBack: () => [moved(moved(FULL_STATE, "eu"), "everywhere")],
  restoreInto: () => restoredInto(FULL_STATE),
  // All that this command can agree on is the settings of a bucket that has none.
  restoreBucket: () => [droppedAndRestored(FULL_STATE)],
  dropAndRestore: () => [droppedAndRestored(FULL_STATE)],
  exportImport: () => [founded(), EXPORT_LEAVES_OUT],
  upgrade: () => [decodeState(readFileSync(new URL("state-of-09f2954.txt", import.meta.url)))],
};

/** What must last of a field, as a list. An event may add to it. Holders and versions of homes follow the members. */
function partsOf(state: ControlState, field: keyof ControlState): unknown[] {
  if (field === "version") return [state.version >= FULL_STATE.version];
  if (field === "homes") return [...state.homes.values()].map(({ holders: _, version: __, ...home }) => home);
  const { made, reads, resharding, reshardings, retired } = state.sharding ?? {};
  if (field === "sharding") return [{ made, reads, reshardings, retired, from: resharding?.from, to: resharding?.to }];
  // A name stays closed only until all members have forgotten its key.
  if (field === "keyReleases") return state.keyReleases ? [state.keyReleases.revision] : [];
  const value = state[field];
  if (value === undefined) return [];
  return value instanceof Map || Array.isArray(value) ? [...value] : [value];
}

describe.each(EVENT_NAMES)("%s", (event) => {
  it.each(Object.keys(FIELDS) as (keyof ControlState)[])("%s", (field) => {
    const [state, said = ""] = AFTER[event]();
    const cell = FIELDS[field].cells[event];
    const parts = partsOf(event === "upgrade" ? RELEASED_STATE : FULL_STATE, field);
    expect(partsOf(FULL_STATE, field)).not.toEqual([]);
    if (parts.length === 0) expect(partsOf(state, field)).toEqual([]);
    else if (cell.is === "left out") expect(partsOf(state, field)).not.toEqual(expect.arrayContaining(parts));
    else expect(partsOf(state, field)).toEqual(expect.arrayContaining(parts));
    if (cell.is !== "kept") expect(said).toMatch(cell.says);
  });
});
