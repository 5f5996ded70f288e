import type { Entry } from "../../../../crdt/index.ts";
import { addedCells, dotKey } from "../../../../crdt/index.ts";
import { historyOf } from "../../../core/conflicts/ancestry.ts";
import { walk } from "../../../db/conflicts/lineage.ts";
import type { View } from "../../../db/values/json.ts";
import { cellView } from "../../../db/values/typed-values.ts";
import { dotView } from "../../../db/values/views.ts";
import { type Api, jsonResponse, rfc3339 } from "../handler/api.ts";
import { checkParameters, type HttpRequest, integerOf } from "../request/request.ts";
import { keyOf } from "../request/target.ts";

export const HISTORY = "/v1/history";
/** Values that are shown of one write. */
const VALUES_MAX = 100;

/** `GET /v1/history/{bucket}/{key}`: who wrote what and when, and what that replaced. The newest write comes first; the list ends
 *  where the log begins. */
export async function keyHistory(api: Api, call: HttpRequest): Promise<Response> {
  const { key, query } = keyOf(call, HISTORY, api.config.limits.keyBytes);
  checkParameters(query, ["key64", "limit"]);
  const limit = integerOf(query, "limit", { min: 1, max: 1_000, otherwise: 100 });
  const { row, partition } = await api.replica.read(key);
  const deletion = (await api.replica.deletion(key))?.entry;
  const live = [...row.cells.values()];
  const { entries, end } = await walk(api, partition, (writes) =>
    historyOf(live, deletion ? [deletion] : [], writes, limit),
  );
  return jsonResponse(api, call, { ...key, writes: entries.map((entry) => writeView(api, entry)), end });
}

function writeView(api: Api, entry: Entry): View {
  const added = addedCells(entry);
  const cells = added.filter(({ content }) => content.kind !== "expiry");
  const atMs = added.flatMap(({ path, content }) =>
    content.kind === "expiry" && path.length === 0 ? content.atMs : [],
  )[0];
  const more = Math.max(0, cells.length - VALUES_MAX);
  return {
    ...dotView(api, { actor: entry.actor, seq: entry.first }, entry.stamp),
    request: entry.requestId,
    values: cells.slice(0, VALUES_MAX).map((cell) => ({
      dot: dotKey(cell.dot),
      path: cell.path.length > 0 ? cell.path : undefined,
      ...cellView(cell),
    })),
    more: more > 0 ? more : undefined,
    expires: atMs ? rfc3339(atMs) : undefined,
    replaced: entry.removes.slice(0, VALUES_MAX).map(dotKey),
  };
}
