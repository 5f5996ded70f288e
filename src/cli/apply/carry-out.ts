import type { ResponseOf } from "../../api/http/response-types.ts";
import { type ControlState, placeOfPolicy } from "../../core/metadata/state.ts";
import type { Context } from "../framework/context.ts";
import { exactText } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { isVersionMismatch } from "../framework/stored-options.ts";
import { mustHaveShards, untilResharded } from "../homes/resharding.ts";
import { writeHeaders } from "../records/write-options.ts";
import { placeOf } from "./items.ts";
import { requestFor, STALL_MS } from "./requests.ts";
import { withRetries } from "./retries.ts";
import type { Step } from "./steps.ts";

// Sends the steps of a checked plan, one after the other. Each step is conditional on the version that the plan was made from, so it
// never overwrites a change that the plan didn't show.

export interface CarryOptions {
  /** The state from which the plan was made. */
  readonly state: ControlState;
  readonly reason?: string | undefined;
}

/** Rejects with a CliError that says which steps were applied. */
export async function carryOut(
  context: Context,
  steps: readonly Step[],
  { state, reason }: CarryOptions,
): Promise<void> {
  /** The versions that earlier steps have made. A role or a home may have two steps. */
  const versions = new Map<string, number>();
  for (const [at, step] of steps.entries()) {
    const place = placeOf(step);
    const expected = isConditional(step) ? (versions.get(place) ?? versionBefore(step, state)) : undefined;
    const headers = {
      ...writeHeaders({ ...(reason !== undefined && { reason }) }),
      ...(expected !== undefined && { "if-match": `"${expected}"` }),
    };
    try {
      const { version, created = [] } = await send(context, step, headers);
      versions.set(place, version);
      for (const name of created) versions.set(placeOf({ kind: "bucket", name }), version);
    } catch (error) {
      throw error instanceof CliError ? failureAt(steps, at, error) : error;
    }
  }
}

/** Limits and switches have no version of their own. */
function isConditional({ kind }: Step): boolean {
  return kind !== "limits" && kind !== "switch";
}

/** A removed policy keeps a version, for its history. */
function versionBefore({ kind, name, prefix, before }: Step, { policies }: ControlState): number {
  const row = kind === "policy" ? policies.get(placeOfPolicy({ bucket: name, prefix: prefix || undefined })) : before;
  return row?.version ?? 0;
}

interface Outcome {
  /** The item's new version. */
  readonly version: number;
  /** The buckets that the step has created besides. */
  readonly created?: readonly string[];
}

async function send(context: Context, step: Step, conditions: Readonly<Record<string, string>>): Promise<Outcome> {
  const { method, path, query, body } = requestFor(step);
  const content =
    body === undefined
      ? { headers: conditions }
      : { body: exactText(body), headers: { ...conditions, "content-type": "application/json" } };
  const response = await withRetries(() =>
    context.client.request(method, `${path}?${new URLSearchParams(query)}`, {
      ...content,
      stallTimeoutMs: STALL_MS,
    }),
  );
  const text = await response.text();
  if (method === "DELETE") return { version: 0 };
  const result = JSON.parse(text) as Outcome & { readonly warnings?: readonly string[] };
  if (step.kind === "switch")
    for (const warning of result.warnings ?? []) context.out.note(`warning: ${placeOf(step)}: ${warning}`);
  if (step.kind === "home") await awaitHome(context, step, result as Outcome & HomeResponse);
  const { problem = null } = step.kind === "issuer" ? (result as ResponseOf<"PUT /v1/issuers/{id}">).keys : {};
  if (problem !== null)
    context.out.note(
      `warning: ${placeOf(step)}: the node can't fetch the issuer's keys, and keeps retrying: ${problem}`,
    );
  return result;
}

type HomeResponse = ResponseOf<"GET /cluster/homes/{id}"> & { readonly waitingFor: readonly string[] };

async function awaitHome(context: Context, step: Step & { readonly kind: "home" }, view: HomeResponse): Promise<void> {
  mustHaveShards(view, step.after?.value.shards);
  if (step.isResharding && view.resharding) await untilResharded(context, view);
  else if (view.waitingFor.length > 0)
    context.out.note(`warning: ${placeOf(step)}: not ready yet: ${view.waitingFor.join(", ")}`);
}

function failureAt(steps: readonly Step[], at: number, error: CliError): CliError {
  const { exitCode, message } = error;
  const places = steps.map(placeOf);
  const isUnknown = exitCode === EXIT.unreachable || exitCode === EXIT.unavailable;
  const left = [...new Set(places.slice(isUnknown ? at + 1 : at))];
  const applied = [...new Set(places.slice(0, at))].map((place) =>
    places.includes(place, at) ? `${place} (in part)` : place,
  );
  const why = isVersionMismatch(error) ? "somebody has changed this since the plan was made" : message;
  return new CliError(exitCode, [
    `${places[at]}: ${why}`,
    `applied: ${applied.join(", ") || "nothing"}`,
    ...(isUnknown ? [`perhaps applied: ${places[at]}`] : []),
    ...(left.length > 0 ? [`not applied: ${left.join(", ")}`] : []),
    "to finish, apply the configuration again",
  ]);
}
