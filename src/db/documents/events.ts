import { nodeOfActor } from "../../kernel/ids.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { EventQueue, MAX_STREAMS } from "../event-queue.ts";
import type { LocalShard } from "../local-shard.ts";
import { onLeaving } from "../router/bucket-home.ts";
import type { View } from "../values/json.ts";
import { rfc3339 } from "../values/rfc3339.ts";

// Streams an event for each edit of one document, as soon as the edit is on the replica's disk. Events name the author but have no content.

type Push = (name: "open" | "edit" | "deleted", view: View) => void;

/** The open streams of each replica. */
const streams = new WeakMap<LocalShard["replica"], number>();

/** The events of a document, as server-sent events. They end when the bucket gets another home. Throws `too-many-streams`. */
export function eventsOf(local: LocalShard, { caller }: Context, key: RowKey): ReadableStream<Uint8Array> {
  const open = (): number => streams.get(local.replica) ?? 0;
  if (open() >= MAX_STREAMS)
    throw new ProblemError(
      "too-many-streams",
      `this node serves at most ${MAX_STREAMS} streams of documents' edits: close one, or use another node`,
    );
  caller.mustRecord("read", key.bucket, key.key);
  const queue: EventQueue = new EventQueue(local.env, (push) => {
    streams.set(local.replica, open() + 1);
    return [
      subscribe(local, key, push),
      onLeaving(local, key.bucket, local.shard, () => queue.end()),
      () => void streams.set(local.replica, open() - 1),
    ];
  });
  return queue.body;
}

function subscribe({ replica }: LocalShard, { bucket, key }: RowKey, push: Push): () => void {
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
