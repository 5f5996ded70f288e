import { nodeOfActor } from "../../../core/kernel/ids.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { EventQueue, type Push } from "../../../db/event-queue.ts";
import { onLeaving } from "../../../db/router/bucket-home.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type Api, baseHeaders, rfc3339 } from "../handler/api.ts";
import { MAX_STREAMS } from "../handler/sse.ts";
import { checkParameters, type HttpRequest, type Query } from "../request/request.ts";

/** `GET …/events`: a document's edits, as soon as they are on this node's disk (SSE). The stream ends when the bucket gets
 *  another home. */
export function makeDocumentEvents(api: Api): (call: HttpRequest, key: RowKey, query: Query) => Response {
  let streams = 0;
  return (call, key, query) => {
    checkParameters(query, ["key64"]);
    if (streams >= MAX_STREAMS)
      throw new ProblemError(
        "too-many-streams",
        `this node serves at most ${MAX_STREAMS} streams of documents' edits: close one, or ask another node`,
      );
    const stream: EventQueue = new EventQueue(api.env.timers, (push) => {
      streams += 1;
      const stop = subscribe(api, key, push);
      const end = (): void => {
        streams -= 1;
      };
      return [stop, onLeaving(api, key.bucket, api.shard, () => stream.end()), end];
    });
    const headers = { ...baseHeaders(api, call), "content-type": "text/event-stream", "cache-control": "no-store" };
    return new Response(stream.body, { headers });
  };
}

function subscribe({ replica }: Api, { bucket, key }: RowKey, push: Push): () => void {
  push("open", { bucket, key, node: replica.node });
  return replica.subscribe((event) => {
    if (event.kind !== "edited" && event.kind !== "committed") return;
    if (event.key.key !== key || event.key.bucket !== bucket) return;
    if (event.kind === "committed") {
      if (event.row.cells.size === 0) push("deleted", {});
      return;
    }
    for (const { dot, stamp, edits, update } of event.parts) {
      const node = nodeOfActor(dot.actor);
      push("edit", {
        author: stamp.author,
        node,
        region: replica.owners.regions.get(node) ?? null,
        time: rfc3339(stamp.hlc.ms),
        edits,
        bytes: update.length,
        reason: stamp.reason,
      });
    }
  });
}
