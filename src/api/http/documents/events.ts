import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { EventQueue } from "../../../db/event-queue.ts";
import type { RowKey } from "../../../storage/store.ts";
import { checkParameters, type HttpRequest, type Query } from "../../listener/request.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { MAX_STREAMS } from "../handler/sse.ts";
import { contextOf } from "../request/context.ts";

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
    const subscribe = api.db.documents.eventsAt(api, contextOf(call), key);
    const stream: EventQueue = new EventQueue(api.env.timers, (push) => {
      streams += 1;
      const stop = subscribe(push, () => stream.end());
      const end = (): void => {
        streams -= 1;
      };
      return [stop, end];
    });
    const headers = { ...baseHeaders(api, call), "content-type": "text/event-stream", "cache-control": "no-store" };
    return new Response(stream.body, { headers });
  };
}
