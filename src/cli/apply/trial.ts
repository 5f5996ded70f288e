import { initialPlacement } from "../../cluster/placement/balancer/initial-placement.ts";
import { apply } from "../../core/metadata/apply.ts";
import { type Command, levelNeeded } from "../../core/metadata/commands.ts";
import type { HomeSettings } from "../../core/metadata/homes.ts";
import { newlyShared } from "../../core/metadata/issuer-overlap.ts";
import { limited } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { InputError } from "../../kernel/assert.ts";
import { BUILT_IN } from "../../security/auth/built-in-roles.ts";
import { exactText } from "../framework/exact-json.ts";
import { type Item, type ItemOf, pathOf } from "./items.ts";
import type { Mistake } from "./mistakes.ts";
import type { Step } from "./steps.ts";

// Tries all steps of a plan on a copy of the control plane's state, with the control plane's own state machine. Unlike a node's dry
// run of one request, this finds what only the steps together cause, such as too many roles, or two issuers that share records. Pure.

const ENVELOPE = { id: "trial-run", basis: 0, by: "", atMs: 0, reason: null, ifVersion: null };

/** Returns the refusals that the steps would get. */
export function trySteps(start: ControlState, steps: readonly Step[]): Mistake[] {
  let state = start;
  const mistakes: Mistake[] = [];
  // A resharding depends on the holders' disks, so only a node can try it.
  for (const step of steps.filter(({ isResharding }) => !isResharding)) {
    try {
      state = afterStep(state, step);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      mistakes.push(mistakeOf(step, state, error));
    }
  }
  return mistakes;
}

/** The feature level that a cluster needs for these items. */
export function levelFor(state: ControlState, items: readonly Item[]): number {
  const wanted = items.filter(({ kind, value }) => kind !== "limits" && (kind !== "switch" || value));
  const commands = wanted.map((item) => commandOf(state, { ...item, before: item, after: item } as Step));
  return Math.max(0, ...commands.map((command) => levelNeeded(command as Command)));
}

function mistakeOf(step: Step, { roles }: ControlState, { slug, message }: InputError): Mistake {
  const path = pathOf(step);
  if (step.kind !== "issuer" || slug !== "no-such-role")
    return { path, problem: step.after ? message : `this can't be pruned: ${message}` };
  const given = step.after?.value.roles ?? [];
  const at = given.findIndex((role) => !roles.has(role) && !BUILT_IN.has(role));
  return { path: [...path, "roles", at], problem: `there is no role ${given[at]}: declare it under roles` };
}

/** Does what the step's route does. Throws an InputError if the step is refused. */
function afterStep(start: ControlState, step: Step): ControlState {
  let state = start;
  for (const role of (step.kind === "issuer" && step.after?.value.roles) || [])
    if (BUILT_IN.has(role) && !state.roles.has(role))
      state = afterCommand(state, { kind: "set-role", role, grants: BUILT_IN.get(role) });
  const next = afterCommand(state, commandOf(state, step));
  const shared = step.kind === "role" || step.kind === "issuer" ? newlyShared(state, next) : null;
  if (shared !== null) throw new InputError("issuers-share-records", shared);
  return next;
}

function afterCommand(state: ControlState, fields: object): ControlState {
  const proposal = { ...ENVELOPE, ...fields } as Command;
  const command = { ...proposal, level: levelNeeded(proposal) };
  const { control, result } = apply({ state, recent: { entries: [], floor: 0 } }, state.version + 1, command);
  if (!result.ok) throw new InputError(result.slug, result.message);
  return control.state ?? state;
}

function commandOf(state: ControlState, step: Step): object {
  const { name, prefix } = step;
  const keys = { bucket: name, ...(prefix && { prefix }) };
  const value = step.after?.value ?? null;
  switch (step.kind) {
    case "switch":
      return { kind: "set-declared-buckets-only", on: value === true, create: [] };
    case "bucket":
      return { kind: "set-bucket", bucket: name, settings: step.after ? settingsOf(step.after) : null };
    case "schema":
      return { kind: "set-schema", ...keys, text: value === null ? null : exactText(value) };
    case "policy":
      return { kind: "set-policy", ...keys, policy: value };
    case "table":
      return { kind: "set-table", table: name, declaration: value };
    case "role":
      return { kind: "set-role", role: name, grants: value };
    case "issuer":
      return { kind: "set-issuer", issuer: name, trust: value };
    case "limits":
      // Only now is it known whether the name is a user's, which is shortened.
      if (!limited.safeParse(name).success)
        throw new InputError("bad-limits", "a name has at most 64 characters, and no control characters");
      return { kind: "set-limits", who: name, limits: value };
    case "home": {
      const holders = step.before ? [] : initialPlacement(state, value as HomeSettings);
      return { kind: "set-home", home: name, settings: value, holders };
    }
  }
}

function settingsOf({ value }: ItemOf<"bucket">): object {
  const { type = null, quotaBytes = null, historyMs = null, ttlMs, unique } = value;
  return { type, requiresContext: false, quotaBytes, historyMs, ...(ttlMs && { ttlMs }), ...(unique && { unique }) };
}
