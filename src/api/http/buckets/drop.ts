import { dropOf } from "../../../core/metadata/drops.ts";
import { bucketName } from "../../../core/metadata/schemas.ts";
import { check } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import { checkWrite, commitChange, proposalOf, redirectToLeader, timeoutOf } from "../handler/control.ts";
import { mustBeDestroyedEverywhere } from "../security/bucket-keys.ts";

/** `POST /v1/buckets/{bucket}/drop`: starts to drop a bucket with its records and settings. A repeated request returns the running drop. */
export async function startDrop(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  const isDryRun = flagOf(query, "dryRun");
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const bucket = check(bucketName, name, "bad-bucket");
  const change = { kind: "drop-bucket", bucket } as const;
  const state = await api.plane.read(timeoutOf(call));
  const preview = api.plane.preview(proposalOf(api, call, change));
  if (!preview.ok) throw new ProblemError(preview.slug, preview.message, { status: preview.status });
  const { drops } = api.db;
  const headers = { location: `/v1/buckets/${bucket}/drop` };
  if (isDryRun) return jsonResponse(api, call, await drops.preview(state, bucket));
  const running = dropOf(state, bucket);
  if (running) return jsonResponse(api, call, await drops.progress(running), { status: 202, headers });
  await drops.mustBeAbleToEnd(state, bucket);
  await mustBeDestroyedEverywhere(api, state, bucket);
  await commitChange(api, call, change);
  return jsonResponse(api, call, await drops.status(bucket), { status: 202, headers });
}

export async function getDrop(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  return jsonResponse(api, call, await api.db.drops.status(check(bucketName, name, "bad-bucket")));
}

/** `DELETE /v1/buckets/{bucket}/drop`: the bucket accepts writes again, and keeps its settings and the remaining records. */
export async function cancelDrop(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const bucket = check(bucketName, name, "bad-bucket");
  await commitChange(api, call, { kind: "end-drop", bucket, since: null, outcome: "cancelled" });
  return jsonResponse(api, call, await api.db.drops.status(bucket));
}
