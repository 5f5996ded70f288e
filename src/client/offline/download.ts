// Downloads a file: from the queue while an edit there has it, and otherwise from a node.

import { StarlingError } from "../errors.ts";
import { downloadOf, partOf } from "../files.ts";
import { throwIfAborted } from "../signals.ts";
import type { AttachedFile, DownloadOptions } from "../types.ts";
import type { Link } from "./connection.ts";
import type { LocalStore } from "./local-store.ts";

/** @param link used only for this download, because any tab may download and only the leader has a link */
export async function download(
  store: Pick<LocalStore, "unsent" | "refused" | "device">,
  link: Link,
  key: string,
  file: AttachedFile,
  options: DownloadOptions,
): Promise<Response> {
  const { path, from, to, headers } = downloadOf(link.bucket, key, file, options);
  const { signal } = options;
  const bytes = [...store.unsent, ...store.refused].map(({ files }) => files?.[file.$file]).find(Boolean);
  throwIfAborted(signal);
  if (bytes) {
    let at = from;
    const body = new ReadableStream({
      async pull(stream): Promise<void> {
        throwIfAborted(signal);
        if (at === to) return stream.close();
        const part = await partOf(bytes, at, to);
        at += part.byteLength;
        stream.enqueue(new Uint8Array(part));
      },
    });
    const range = headers.range && { "content-range": `bytes ${from}-${to - 1}/${file.size}` };
    const init = {
      status: range ? 206 : 200,
      headers: { "content-type": file.type, "content-length": `${to - from}`, ...range },
    };
    return store.device.responseOf?.(body, init) ?? new Response(body, init);
  }
  // An error response from one node is more useful than no response from another.
  let lastError = new StarlingError("no-answer", "this file is not on the device, and no node answers", 0);
  for (const wasRefused of [false, true]) {
    for (const node of link.nodes) {
      const end = new AbortController();
      signal?.addEventListener("abort", () => end.abort(signal.reason));
      try {
        const request = await link.to(node, end, wasRefused);
        return await link.within(end, request(path, { headers }));
      } catch (error) {
        throwIfAborted(signal);
        if ((error as StarlingError | undefined)?.status) lastError = error as StarlingError;
      }
    }
    if (lastError.status !== 401) break;
  }
  throw lastError;
}
