import { nodeOfActor } from "../../core/kernel/ids.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { onLeaving } from "../router/bucket-home.ts";
import type { View } from "../values/json.ts";
import { rfc3339 } from "../values/rfc3339.ts";

// A subscription to one document's edits, as soon as they are on the replica's disk. It tells who edits, and carries no content.

type Push = (name: "open" | "edit" | "deleted", view: View) => void;

/** Returns the function that ends the subscription.
 *  @param onMoved is called when the bucket gets another home */
export type Subscribe = (push: Push, onMoved: () => void) => () => void;

/** Checks the caller's right at once. Nothing is subscribed until the returned function is called. */
export function eventsOf(local: LocalShard, { caller }: Context, key: RowKey): Subscribe {
  caller.mustRecord("read", key.bucket, key.key);
  return (push, onMoved) => {
    const stops = [subscribe(local, key, push), onLeaving(local, key.bucket, local.shard, onMoved)];
    return () => {
      for (const stop of stops) stop();
    };
  };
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
