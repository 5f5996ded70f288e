import type { LocalShard } from "../../db/api.ts";
import { hasContent } from "./body.ts";
import type { HttpRequest } from "./request.ts";

/** Runs the handler of a request for records, and counts the request in the node's account meanwhile. Throws NoMemory.
 *
 *  A request whose body is still arriving is counted by the server instead. So slow uploads can't keep out other requests. */
export async function whileRunning<T>(
  memory: LocalShard["requestMemory"],
  call: HttpRequest,
  handle: () => T | Promise<T>,
): Promise<T> {
  if (hasContent(call) && !call.body) return handle();
  memory.enter();
  try {
    return await handle();
  } finally {
    memory.leave();
  }
}
