import { type Declaration, declarationOf, tableName, tableRequestSchema } from "../../../core/metadata/tables.ts";
import { check, type Reads, seesProgress, type TableStatus, type View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";
import { checkWrite, commitChange, readSmallJson, redirectToLeader, stateOf, versionTag } from "../handler/control.ts";

// The handlers that declare, show and delete SQL tables. Raft stores the declarations; a caller sees only tables that it may read.

/** The longest declaration of a table, with spaces. */
const BODY_BYTES = 65_536;

/** `GET /v1/tables`: the tables with rows that the caller may read, and their build progress on this node or on their table replicas. */
export async function listTables(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  return jsonResponse(api, call, { tables: (await visible(api, call)).map((table) => tableView(call, table)) });
}

export async function getTable(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const bucket = api.queries?.tables().find(({ table }) => table === name)?.declaration.bucket;
  const table = (await visible(api, call, (candidate) => candidate === bucket)).find(({ table }) => table === name);
  if (!table) throw missing(name);
  return jsonResponse(api, call, tableView(call, table), { headers: { etag: versionTag(table.version) } });
}

export async function putTable(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const table = check(tableName, name, "bad-table");
  const declaration = declarationOf(check(tableRequestSchema, await readSmallJson(call, BODY_BYTES), "bad-table"));
  call.caller.must("policy", declaration.bucket);
  const existing = stateOf(api).tables.get(table);
  if (existing) call.caller.must("policy", existing.declaration.bucket);
  const version = await commitChange(api, call, { kind: "set-table", table, declaration }, existing?.version ?? 0);
  const view = { table, version, ...declarationView(declaration) };
  return jsonResponse(api, call, view, { headers: { etag: versionTag(version) } });
}

export async function deleteTable(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const existing = stateOf(api).tables.get(name);
  if (!existing || !call.caller.may("policy", existing.declaration.bucket)) throw missing(name);
  const version = await commitChange(
    api,
    call,
    { kind: "set-table", table: name, declaration: null },
    existing.version,
  );
  return new Response(null, { status: 204, headers: { ...baseHeaders(api, call), etag: versionTag(version) } });
}

function missing(name: string): ProblemError {
  return new ProblemError("no-such-table", `there is no table ${JSON.stringify(name.slice(0, 80))}: see /v1/tables`);
}

async function visible(
  { queries }: Api,
  call: HttpRequest,
  wants = (_bucket: string) => true,
): Promise<readonly TableStatus[]> {
  return (await queries?.statuses((bucket) => (wants(bucket) ? readsOf(call)(bucket) : []))) ?? [];
}

function readsOf({ caller }: HttpRequest): Reads {
  return (bucket) => caller.keyRanges("read", bucket);
}

function tableView(call: HttpRequest, status: TableStatus): { readonly [name: string]: View } {
  const { table, version, declaration, state, done, total, behind, problem, kept } = status;
  if (!seesProgress(readsOf(call), status)) return { table, version, ...declarationView(declaration), state };
  const where = kept && { home: kept.home, keepers: kept.keepers.map((replica) => ({ ...replica })) };
  return { table, version, ...declarationView(declaration), state, done, total, behind, problem, ...where };
}

function declarationView({ bucket, prefix, columns, indexes }: Declaration): { readonly [name: string]: View } {
  return {
    bucket,
    ...(prefix !== undefined && { prefix }),
    columns: columns.map(({ name, type, path, segment, defaultJson }) => ({
      name,
      type,
      path,
      ...(segment !== undefined && { segment }),
      ...(defaultJson !== undefined && { default: JSON.parse(defaultJson) }),
    })),
    indexes,
  };
}
