import { presentSchema, type SchemaVersion } from "../../../core/metadata/record-schemas.ts";
import type { PolicyPlace } from "../../../core/metadata/schemas.ts";
import { placeOfPolicy, sorted } from "../../../core/metadata/state.ts";
import { RawJson, schemasOf, type View } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, type HttpRequest, integerOf, parseQuery } from "../../listener/request.ts";
import { placeOf } from "../conflicts/policies.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import { commitChange, redirectToLeader, stateOf, versionTag } from "../handler/control.ts";
import { readSchema } from "./schema-body.ts";

// Sets, shows and removes the schemas of buckets and prefixes.

/** `GET /v1/schemas`: the schemas that apply, without their texts. */
export function listSchemas(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const state = stateOf(api);
  const schemas = sorted(state.schemas).flatMap((schema): View[] => {
    const present = presentSchema(schema);
    if (!present || !call.caller.may("read", schema.bucket)) return [];
    return [{ bucket: schema.bucket, prefix: schema.prefix, ...versionView(present) }];
  });
  return jsonResponse(api, call, { version: state.version, schemas });
}

/** `GET /v1/schemas/{bucket}`: the schema that was set for exactly this bucket and prefix. `?version` selects an earlier version. */
export function getSchema(api: Api, call: HttpRequest, bucket: string): Response {
  const place = placeOf(call, bucket, ["version"]);
  const requestedVersion = integerOf(parseQuery(call.search), "version", {
    min: 1,
    max: Number.MAX_SAFE_INTEGER,
    otherwise: 0,
  });
  const versions = stateOf(api).schemas.get(placeOfPolicy(place))?.versions ?? [];
  const found = requestedVersion === 0 ? versions[0] : versions.find(({ version }) => version === requestedVersion);
  if (!found?.text)
    throw missing(
      requestedVersion === 0
        ? whyNone(api, place)
        : `${placeOfPolicy(place)} has no schema of version ${requestedVersion}`,
    );
  const view = { ...place, ...versionView(found), schema: new RawJson(found.text) };
  return jsonResponse(api, call, view, { headers: { etag: versionTag(found.version) } });
}

function whyNone(api: Api, place: PolicyPlace): string {
  const inherited = schemasOf(stateOf(api), place.bucket).find(({ prefix }) => place.prefix?.startsWith(prefix));
  return `${placeOfPolicy(place)} has no schema of its own${inherited ? `: that of ${inherited.place} applies` : ""}`;
}

/** `GET /v1/schemas/{bucket}/history`: the last versions, the newest first. */
export function schemaHistory(api: Api, call: HttpRequest, bucket: string): Response {
  const place = placeOf(call, bucket);
  const schema = stateOf(api).schemas.get(placeOfPolicy(place));
  if (!schema) throw missing(`${placeOfPolicy(place)} has no schema of its own, and none is remembered`);
  const history = schema.versions.map((entry): View => ({ ...versionView(entry), removed: entry.text === null }));
  return jsonResponse(api, call, { ...place, history });
}

/** `PUT /v1/schemas/{bucket}` */
export async function putSchema(api: Api, call: HttpRequest, bucket: string): Promise<Response> {
  const place = placeForSchema(call, bucket, ["timeoutMs"]);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const version = await commitChange(api, call, {
    kind: "set-schema",
    ...place,
    text: await readSchema(call),
  });
  return jsonResponse(api, call, { ...place, version }, { headers: { etag: versionTag(version) } });
}

/** The bucket and prefix for which a request proposes a schema. Throws if a schema could not take effect there. */
export function placeForSchema(call: HttpRequest, bucket: string, others: readonly string[]): PolicyPlace {
  const place = placeOf(call, bucket, others);
  const [wildcard] = /\*|\{.*?\}|(?<=^|\/)[:$]\w+(?=\/|$)/.exec(place.prefix ?? "") ?? [];
  if (wildcard !== undefined)
    throw new InputError("bad-schema", `a schema's prefix is plain text, in which ${wildcard} would match only itself`);
  return place;
}

/** `DELETE /v1/schemas/{bucket}`: afterwards, the schema of the next shorter prefix applies. The history is kept. */
export async function deleteSchema(api: Api, call: HttpRequest, bucket: string): Promise<Response> {
  const place = placeOf(call, bucket, ["timeoutMs"]);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const version = await commitChange(api, call, { kind: "set-schema", ...place, text: null });
  return new Response(null, { status: 204, headers: { ...baseHeaders(api, call), etag: versionTag(version) } });
}

function missing(why: string): ProblemError {
  return new ProblemError("no-such-schema", why, { status: 404 });
}

function versionView({ version, by, reason, atMs }: SchemaVersion): { readonly [name: string]: View } {
  return { version, by, reason, at: rfc3339(atMs) };
}
