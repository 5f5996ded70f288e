import { decodeLog } from "../../backup/archive/contents.ts";
import { toBase64 } from "../../kernel/bytes.ts";
import { type Api, jsonResponse, noteAct } from "../api/api.ts";
import { stateOf } from "../api/control.ts";
import { checkType, readBody } from "../call/body.ts";
import { type Call, checkParameters, parseQuery } from "../call/call.ts";
import { ProblemError } from "../call/problem.ts";

export const OFFER_TYPE = "application/octet-stream";

/** `POST /cluster/offer`: takes log entries from a backup of this cluster in the same way as those of other nodes. So what was deleted or
 *  changed since then stays so. With `shard`, the entries are for the shard with that number, and the answer has its vectors. */
export async function takeOffer(api: Api, call: Call): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["proof", "shard"]);
  checkType(call, [OFFER_TYPE]);
  const { id, name, saltProof } = stateOf(api).cluster;
  if (query.get("proof") !== saltProof)
    throw new ProblemError("wrong-cluster", `these changes are of another cluster, not of ${name} (${id})`, {
      status: 409,
    });
  const shard = query.get("shard");
  if (shard !== undefined && shard !== String(api.shard.number))
    throw new ProblemError("no-such-home", `no home of ${name} has a shard with the number ${shard}`, { status: 404 });
  api.replica.owners.mustServe();
  const bytes = api.config.limits.bodyBytes;
  const body = await readBody(call, { bytes, slug: "body-too-large", setting: "limits.body_bytes" });
  const entries = decodeLog(body).map((entry) => api.bucketKeys.openEntry(entry.body));
  if (entries.length > 0) noteAct(api, call, "offer", { entries: entries.length });
  const { gaps } = await api.replica.receive(entries);
  return jsonResponse(api, call, {
    gaps: gaps.map(({ partition, actor, from }) => ({ partition, actor, from })),
    ...(shard !== undefined && {
      vectors: api.replica.status().partitions.map(({ vector }) => toBase64(vector.encode())),
    }),
  });
}
