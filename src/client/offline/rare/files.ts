import { StarlingError } from "../../errors.ts";
import { type AskForUpload, downloadPathOf, PART_MS, upload } from "../../files.ts";
import { throwIfAborted } from "../../signals.ts";
import type { AttachedFile } from "../../types.ts";
import { joined } from "../batch.ts";
import type { Link } from "../connection.ts";
import type { Edit } from "../device.ts";
import type { Attempt, Sender } from "../sender.ts";

/** Uploads the files of the batch's only edit. */
export async function uploadFiles(
  sender: Sender,
  node: string,
  end: AbortController,
  attempt: Attempt,
): Promise<boolean> {
  const [edit] = attempt.edits as [Edit];
  const { link } = sender;
  // An upload may outlast a token, so each part asks for one.
  const ask: AskForUpload = async (path, init) => link.within(end, (await link.to(node, end))(path, init), PART_MS);
  for (const [item, { key, ops }] of joined([edit]).entries())
    try {
      await upload(ask, link.bucket, key, ops, edit.files ?? {});
    } catch (error) {
      if (!(error instanceof StarlingError)) throw error;
      // No wait helps a file that can't be read or a key that no URL holds, and the queue must not wait for an upgrade of the cluster.
      const isFinal = /file-unreadable|bad-key|level-not-final/.test(error.slug);
      return sender.notTaken(attempt, Object.assign(error, { problem: { item } }), isFinal);
    }
  sender.uploaded = node + edit.name;
  return true;
}

export async function downloadFromNode(
  link: Link,
  key: string,
  file: AttachedFile,
  headers: object,
  signal?: AbortSignal,
): Promise<Response> {
  const path = downloadPathOf(link.bucket, key, file);
  throwIfAborted(signal);
  // An error response from one node is more useful than no response from another.
  let said = new StarlingError("no-answer", "this file is not on the device, and no node answers", 0);
  for (const wasRefused of [false, true]) {
    for (const node of link.nodes) {
      const end = new AbortController();
      signal?.addEventListener("abort", () => end.abort(signal.reason));
      try {
        const ask = await link.to(node, end, wasRefused);
        return await link.within(end, ask(path, { headers }));
      } catch (error) {
        throwIfAborted(signal);
        if ((error as StarlingError | undefined)?.status) said = error as StarlingError;
      }
    }
    if (said.status !== 401) break;
  }
  throw said;
}
