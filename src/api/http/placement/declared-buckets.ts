import { z } from "@hono/zod-openapi";
import { needsDeclaration } from "../../../cluster/placement/buckets/writable-buckets.ts";
import { CREATED_AT_ONCE } from "../../../core/metadata/commands.ts";
import { dropOf } from "../../../core/metadata/drops.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { check } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { commitChange, proposalOf, readSmallJson, redirectToLeader, stateOf, timeoutOf } from "../handler/control.ts";
import { type Buckets, bucketsOfAll, censusOf } from "./census.ts";

// The handler of the switch that makes a cluster refuse writes to buckets which nobody has declared or created.

export const declaredOnlyRequest = z.strictObject({
  on: z.boolean(),
  create: z
    .boolean()
    .exactOptional()
    .describe("Creates the undeclared buckets that have records. Without it, such buckets make the request fail."),
});

const NAMED_MAX = 10;

/** `PUT /cluster/declared-buckets-only`. The response is sent when all reachable members enforce the change. */
export async function putDeclaredBucketsOnly(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  const dryRun = flagOf(query, "dryRun");
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const { on, create = false } = check(declaredOnlyRequest, await readSmallJson(call), "bad-settings");
  if (create && !on) throw new ProblemError("bad-settings", "create has an effect only if on is true: leave it out");
  const state = await api.plane.read(timeoutOf(call));
  const needsCensus = on && (create || !state.declaredBucketsOnly);
  const created = needsCensus ? undeclaredIn(api, state, await bucketsOfAll(api, state)) : [];
  if (created.length > (create ? CREATED_AT_ONCE : 0)) throw wouldBeClosed(created);
  const change = { kind: "set-declared-buckets-only", on, create: created } as const;
  if (dryRun) {
    const preview = api.plane.preview(proposalOf(api, call, change));
    if (!preview.ok) throw new ProblemError(preview.slug, preview.message, { status: preview.status });
    return jsonResponse(api, call, { dryRun, version: state.version, on, created, warnings: [] });
  }
  const version = await commitChange(api, call, change);
  return jsonResponse(api, call, { version, on, created, warnings: await warningsAfter(api, version) });
}

function undeclaredIn(api: Api, state: ControlState, buckets: Buckets): string[] {
  const names = [...new Set(buckets.map(({ bucket }) => bucket))].sort();
  return names.filter((bucket) => needsDeclaration(state, api.config.settings, bucket) && !dropOf(state, bucket));
}

function listText(buckets: readonly string[]): string {
  const more = buckets.length > NAMED_MAX ? ` and ${buckets.length - NAMED_MAX} more` : "";
  return buckets.slice(0, NAMED_MAX).join(", ") + more;
}

function wouldBeClosed(buckets: readonly string[]): ProblemError {
  return new ProblemError(
    "undeclared-buckets",
    `these buckets have records, but were never declared or created, so their writes would be refused: ${listText(buckets)}. Create or drop them first. The option \`create\` creates up to ${CREATED_AT_ONCE} buckets`,
    { status: 409, members: { buckets: buckets.slice(0, CREATED_AT_ONCE) } },
  );
}

/** The census makes each member fetch the new state. It also finds the buckets that writes have created since the first census. */
async function warningsAfter(api: Api, version: number): Promise<string[]> {
  const state = stateOf(api);
  const reports = [...(await censusOf(api, state, 0))];
  const behind = reports.flatMap(([node, report]) => (report && report.version >= version ? [] : [node]));
  const buckets = reports.flatMap(([, report]) => report?.buckets ?? []);
  const closed = state.declaredBucketsOnly ? undeclaredIn(api, state, buckets) : [];
  return [
    ...(behind.length > 0 ? [`these members have not received the change yet: ${behind.join(", ")}`] : []),
    ...(closed.length > 0
      ? [`these buckets have records, and refuse writes until you create them: ${listText(closed)}`]
      : []),
  ];
}
