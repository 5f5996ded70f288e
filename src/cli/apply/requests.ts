import { requestOf } from "../../core/metadata/tables.ts";
import { SET_MS } from "../homes/home-command.ts";
import { fileFormOf } from "./file-form.ts";
import type { Address, Kind } from "./items.ts";
import { isSame } from "./json-values.ts";
import type { ChangeOf } from "./plan.ts";
import type { Step } from "./steps.ts";

// The request that carries out a step.

export interface StepRequest {
  readonly method: "PUT" | "DELETE";
  readonly path: string;
  readonly query: Readonly<Record<string, string>>;
  readonly body: unknown;
}

/** Longer than the time for which a node waits for the holders of a new home. */
export const STALL_MS: number = 2 * SET_MS;

const ROUTES: Readonly<Record<Kind, string>> = {
  switch: "/cluster/declared-buckets-only",
  home: "/cluster/homes",
  bucket: "/v1/buckets",
  schema: "/v1/schemas",
  policy: "/v1/policies",
  table: "/v1/tables",
  limits: "/v1/limits",
  role: "/v1/roles",
  issuer: "/v1/issuers",
};

export function routeOf({ kind, name }: Address): string {
  return kind === "switch" ? ROUTES[kind] : `${ROUTES[kind]}/${encodeURIComponent(name)}`;
}

export function requestFor(step: Step): StepRequest {
  const query = {
    ...(step.prefix && { prefix: step.prefix }),
    ...(step.kind === "home" && { timeoutMs: String(SET_MS) }),
  };
  const body = bodyOf(step);
  return { method: body === undefined ? "DELETE" : "PUT", path: routeOf(step), query, body };
}

function bodyOf(step: Step): unknown {
  // The checks have made sure that the file declares each bucket which this creates.
  if (step.kind === "switch") return step.after?.value ? { on: true, create: true } : { on: false };
  if (!step.after) return undefined;
  if (step.kind === "bucket") {
    const removed = {
      type: null,
      quota: null,
      history: null,
      ttl: null,
      ...(step.before?.value.unique && { unique: null }),
    };
    return { ...removed, ...(fileFormOf(step.after) as object) };
  }
  if (step.kind === "role") return { grants: step.after.value };
  if (step.kind === "table") return requestOf(step.after.value);
  if (step.kind !== "home") return step.after.value;
  return step.isResharding ? { shards: step.after.value.shards } : homeBody(step);
}

/** Leaves out prefixes that are only in another order, which a node would take for a change. */
function homeBody({ before, after }: ChangeOf<"home">): object {
  const { regions = [], buckets = [], ...others } = after?.value ?? {};
  const isKept = before && isSame([...before.value.buckets].sort(), [...buckets].sort());
  return {
    ...others,
    regions: Object.fromEntries(regions.map(({ region, copies }) => [region, copies])),
    ...(!isKept && { buckets }),
  };
}
