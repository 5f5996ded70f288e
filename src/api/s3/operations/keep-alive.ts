import { utf8 } from "../../../core/kernel/bytes.ts";
import { INTERNAL, problemOf } from "../../../db/api.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { errorXml } from "../wire/errors.ts";
import { DECLARATION, XML_HEADERS, xmlOf } from "../wire/xml.ts";
import type { RequestContext } from "./request-context.ts";

/** Well below the time for which clients and proxies wait for a byte. */
const SILENCE_MS = 10_000;

/** Answers with the XML that some work makes. If the work takes long, the answer begins with 200 and spaces, and may end in an error. S3
 *  does the same, so its clients look for that error. */
export async function withKeepAlive(
  { storage, call }: RequestContext,
  work: Promise<BufferedResponse>,
): Promise<BufferedResponse | Response> {
  const { env } = storage.parts;
  let isOver = false;
  const end = (): void => {
    isOver = true;
  };
  const over = work.then(end, end);
  await within(env, SILENCE_MS, over);
  if (isOver) return work;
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
      await within(env, SILENCE_MS, over);
      if (!isOver) return controller.enqueue(utf8(" "));
      controller.enqueue(utf8(await rest));
      controller.close();
    },
  });
  return new Response(body, { headers: XML_HEADERS });
}
