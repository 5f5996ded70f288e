import { entriesOfLog } from "../../../cluster/backup/archive/contents.ts";
import { OFFER_RUNS_MAX, restrictedTo } from "../../../cluster/backup/restore/backfill.ts";
import { WEIGHTS } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { fromUtf8, toBase64 } from "../../../kernel/bytes.ts";
import { parseActorId } from "../../../kernel/ids.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkType, readBody } from "../../listener/body.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, noteAct } from "../handler/api.ts";
import { stateOf } from "../handler/control.ts";

export const OFFER_TYPE = "application/octet-stream";

/** `POST /cluster/offer`: applies log entries from a backup of this cluster like entries from other nodes, so later deletes and changes are
 *  not undone. With `shard`, the entries are for the shard with that number. With `runs`, the body names runs, and the
 *  response has the vectors' entries for them. With `chunk` or `wantedAfter`, the request is about the chunks of objects instead. */
export async function takeOffer(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["proof", "shard", "runs", "chunk", "wantedAfter"]);
  checkType(call, [OFFER_TYPE]);
  const limit = { bytes: api.config.limits.bodyBytes, slug: "body-too-large", setting: "limits.body_bytes" } as const;
  const [chunk, after] = [query.get("chunk"), query.get("wantedAfter")];
  // A chunk is named by its content, so it needs no proof: a bucket may be restored into another cluster.
  if (api.chunks && (chunk ?? after) !== undefined) {
    api.replica.owners.mustServe();
    const { restore } = api.chunks.of(api.shard.number);
    if (chunk === undefined) return jsonResponse(api, call, { gaps: [], wanted: await restore.wanted(after ?? "") });
    return jsonResponse(api, call, { gaps: [], isHeld: await restore.take(chunk, await readBody(call, limit)) });
  }
  const { id, name, saltProof } = stateOf(api).cluster;
  if (query.get("proof") !== saltProof)
    throw new ProblemError("wrong-cluster", `these changes belong to another cluster, not to ${name} (${id})`, {
      status: 409,
    });
  const shard = query.get("shard");
  if (shard !== undefined && shard !== String(api.shard.number))
    throw new ProblemError("no-such-home", `no home of ${name} has a shard with the number ${shard}`, { status: 404 });
  api.replica.owners.mustServe();
  const body = await readBody(call, limit);
  if (query.get("runs") !== undefined) return jsonResponse(api, call, { gaps: [], vectors: vectorsOfRuns(api, body) });
  const entries = Array.from(entriesOfLog(body), (entry) => {
    call.budget?.charge(WEIGHTS.offeredEntry);
    return api.bucketKeys.openEntry(entry.body);
  });
  if (entries.length > 0) noteAct(api, call, "offer", { entries: entries.length });
  const { gaps } = await api.replica.receive(entries);
  return jsonResponse(api, call, {
    gaps: gaps.map(({ partition, actor, from }) => ({ partition, actor, from })),
  });
}

function vectorsOfRuns({ replica }: Api, body: Uint8Array): string[] {
  const names = body.length === 0 ? [] : fromUtf8(body).split("\n", OFFER_RUNS_MAX + 1);
  if (names.length > OFFER_RUNS_MAX) throw new InputError("bad-request", `name at most ${OFFER_RUNS_MAX} runs`);
  const runs = names.map(parseActorId);
  return replica.status().partitions.map(({ vector }) => toBase64(restrictedTo(runs, vector).encode()));
}
