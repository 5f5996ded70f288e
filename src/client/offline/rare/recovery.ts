import { StarlingError } from "../../errors.ts";
import { UPLOAD_TRIES } from "../../files.ts";
import { charsOf, joined, nameOf, UNKNOWN } from "../batch.ts";
import type { Attempt, Sender } from "../sender.ts";

// How the sender goes on after a refusal, a lost response, or the restore of the cluster or of the device.

const ROLLED_BACK = { ...UNKNOWN, detail: "this device was restored from a backup, and may have sent this edit" };
const RENAMED = { ...UNKNOWN, detail: "a node may have taken this edit under another name of the person" };

/** The cluster was restored. Edits that the feed has confirmed are listed if they are lost, so they must not be sent again. Edits that
 *  only a response has confirmed are unsent again. */
export async function noteRestore(sender: Sender): Promise<void> {
  const { sending, place } = sender.copy;
  const { sent, taken, answered, clock } = sending;
  if (sent && sent.to <= place.counted) await sender.note({ sent: undefined, answered: sent.to });
  else if (taken && answered > place.counted) await sender.save(() => ({ sending: { ...taken, clock } }));
}

/** Ends the waiting edits up to the number `last`, which the marks cover although this disk has no note of sending them.
 *  @param renaming set if the device must take a new name. Otherwise a mark names a batch without names, which a full disk couldn't note
 *  before its tab ended */
export async function endMarked(
  sender: Sender,
  last: number,
  renaming?: { readonly caller: string | undefined; readonly isRolledBack: boolean },
): Promise<boolean> {
  const edits = (await sender.waiting()).filter(({ n }) => n <= last);
  const ending = edits[0] && (await sender.wireFor(edits[0])).ended?.(edits, undefined, !renaming);
  if (!renaming) return sender.end(edits, undefined, ending);
  const device = sender.copy.device.newName();
  const { caller, isRolledBack } = renaming;
  return sender.end(edits, isRolledBack ? ROLLED_BACK : RENAMED, {
    sending: { ...ending?.sending, caller, device, after: undefined, taken: undefined, inDoubt: undefined },
  });
}

/** A node has refused the batch. Prepares another attempt, or lists the edit that is the reason. */
export async function afterRefusal(sender: Sender, attempt: Attempt, error: StarlingError): Promise<boolean> {
  const { edits, wire, before, others } = attempt;
  const { slug, status, message: detail, problem } = error;
  const change = wire.retry?.(edits, error);
  if (change) return sender.note(change);
  if (sender.isConfirmed(edits)) return sender.endConfirmed(attempt);
  // The parts have expired, or went to another node.
  if (slug === "upload-incomplete" && edits[0]?.files && sender.timesIncomplete++ < UPLOAD_TRIES) {
    sender.uploaded = "";
    return sender.note({ sent: before && others.length > 0 ? { ...before, nodes: others } : undefined });
  }
  // Edits with names may go in smaller batches although another node may have them. A batch without names may not.
  if (edits.length > 1 && (others.length === 0 || !wire.isFixed)) {
    const items = edits.flatMap(({ parts }, at) => parts.map(() => at));
    sender.editsMax = wire.isFixed
      ? edits.length >> 1
      : Math.max(1, items[problem.item as number] ?? edits.length >> 1);
    if (status === 413 && /proxy|body/.test(slug)) sender.charsMax = charsOf(edits) >> 1;
    return sender.note({ sent: wire.isFixed ? undefined : before });
  }
  // This node may refuse what another one has taken: this very edit may have sold the last box there.
  if (others.length > 0) return doubt(sender, attempt);
  // The amount is there, and can be taken when the nodes reach each other again.
  if (slug === "out-of-bounds" && /until all nodes have heard/.test(detail)) {
    await sender.note({ sent: undefined });
    throw error;
  }
  const key = joined(edits)[problem.item as number]?.key;
  return sender.end(edits, { slug, detail, field: problem.field as string | undefined, key }, {}, Boolean(before));
}

/** Tries to reach the nodes that may have taken the batch. If they stay away, the person has to decide. */
export async function doubt(sender: Sender, { edits, wire, others: nodes }: Attempt): Promise<boolean> {
  if (sender.isOver("doubt")) {
    const { refused = [] } = wire.ended?.(edits, undefined, true) ?? {};
    return sender.end(edits, { ...UNKNOWN, batch: nameOf(edits) }, { refused });
  }
  sender.sinceMs.doubt ??= sender.copy.device.nowMs();
  const { sent } = sender.copy.sending;
  await sender.note({ sent: sent && { ...sent, nodes } });
  throw new StarlingError(UNKNOWN.slug, UNKNOWN.detail, 0);
}
