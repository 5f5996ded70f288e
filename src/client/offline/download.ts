// Downloads a file: from the queue while an edit there has it, and otherwise from a node.

import { partOf, rangeOf } from "../files.ts";
import { throwIfAborted } from "../signals.ts";
import type { AttachedFile, DownloadOptions } from "../types.ts";
import type { Link } from "./connection.ts";
import type { Copy } from "./copy.ts";
import { onDemand } from "./on-demand.ts";

/** @param link used only for this download, because any tab may download and only the leader has a link */
export async function download(
  copy: Pick<Copy, "unsent" | "refused" | "device">,
  link: Link,
  key: string,
  file: AttachedFile,
  options: DownloadOptions,
): Promise<Response> {
  const { from, to, headers } = rangeOf(file, options);
  const { signal } = options;
  const bytes = [...copy.unsent, ...copy.refused].map(({ files }) => files?.[file.$file]).find(Boolean);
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
    return copy.device.responseOf?.(body, init) ?? new Response(body, init);
  }
  return (await onDemand()).downloadFromNode(link, key, file, headers, signal);
}
