import { noStreamMemory } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { asPaced } from "../../../runtime/env/responses.ts";
import { STREAM_BYTES } from "../../../security/auth/stream-budget.ts";
import type { Api } from "../handler/api.ts";
import { readerOf } from "./stream-guard.ts";

/** Counts a streamed response in the node's account: its fixed cost, and each chunk until the client has taken it. If memory is short,
 *  the stream of a stalled client is aborted. Other responses stay as they are. Throws 503 if the stream doesn't fit. */
export function withinMemory({ streamMemory }: Pick<Api, "streamMemory">, response: Response): Response {
  const reader = readerOf(response);
  if (!reader) return response;
  const cancel = (): void => void reader.cancel().catch(() => {}); // the stream had ended by itself
  const claim = streamMemory.tryClaim(STREAM_BYTES);
  if (!claim) {
    cancel();
    throw noStreamMemory();
  }
  const page = streamMemory.page();
  let isEnded = false;
  let stopWatching = (): void => {};
  const end = (): void => {
    isEnded = true;
    stopWatching();
    page.close();
    claim.release();
  };
  const awaitClient = (controller: ReadableStreamDefaultController<Uint8Array>, bytes: number): void => {
    stopWatching = streamMemory.stalls.watch(bytes, () => {
      end();
      cancel();
      controller.error(
        new ProblemError("too-many-streams", "this client reads too slowly, and others need the memory"),
      );
    });
  };
  const body = new ReadableStream<Uint8Array>(
    {
      start: (controller) => awaitClient(controller, 0),
      async pull(controller) {
        stopWatching();
        page.release();
        const { done, value } = await reader.read().catch((error: unknown) => {
          end();
          throw error;
        });
        if (isEnded) return;
        if (done) {
          end();
          return controller.close();
        }
        page.hold([value]);
        awaitClient(controller, value.length);
        controller.enqueue(value);
      },
      cancel(reason) {
        end();
        return reader.cancel(reason);
      },
    },
    { highWaterMark: 0 },
  );
  return asPaced(new Response(body, response));
}
