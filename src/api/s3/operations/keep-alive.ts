import { INTERNAL, problemOf } from "../../../db/api.ts";
import { utf8 } from "../../../kernel/bytes.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { errorXml } from "../wire/errors.ts";
import { DECLARATION, XML_HEADERS, xmlOf } from "../wire/xml.ts";
import type { RequestContext } from "./request-context.ts";

/** Well below the idle timeouts of clients and proxies. */
const KEEP_ALIVE_MS = 10_000;

/** Responds with the XML that `work` produces. If the work is slow, the response starts with 200 and spaces to keep the connection alive,
 *  and may end in an error document. S3 does the same, so its clients check for that error. */
export async function withKeepAlive(
  { storage, call }: RequestContext,
  work: Promise<BufferedResponse>,
): Promise<BufferedResponse | Response> {
  const { env } = storage.parts;
  let isDone = false;
  const markDone = (): void => {
    isDone = true;
  };
  const done = work.then(markDone, markDone);
  await within(env, KEEP_ALIVE_MS, done);
  if (isDone) return work;
  const rest = work.then(
    ({ body }) => (body as string).slice(DECLARATION.length),
    (error: unknown) => {
      const problem = problemOf(error)?.problem;
      if (!problem)
        env.log.error("http.handler-failed", { error: error instanceof Error ? error.stack : String(error) });
      return xmlOf("Error", errorXml(problem ?? INTERNAL, call.id));
    },
  );
  const body = new ReadableStream<Uint8Array>({
    start: (controller) => controller.enqueue(utf8(DECLARATION)),
    async pull(controller) {
      await within(env, KEEP_ALIVE_MS, done);
      if (!isDone) return controller.enqueue(utf8(" "));
      controller.enqueue(utf8(await rest));
      controller.close();
    },
  });
  return new Response(body, { headers: XML_HEADERS });
}
