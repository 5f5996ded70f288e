import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

// Paces V8's scavenger by the bytes of streamed objects. Their buffers lie outside the heap, so they cause hardly a scavenge, and V8 frees
// them by a full collection every 30 MB instead. That costs more than all other work of an upload, and delays all other requests.

/** A buffer that outlives two scavenges needs a full collection, so this is more than one request has in flight. */
const SCAVENGE_BYTES = 16 * 2 ** 20;

type Collect = (options: { readonly type: "minor" }) => void;
let collect: Collect | undefined;
let sinceBytes = 0;

/** To be called for each large buffer that will soon be garbage. */
export function noteShortLived(sizeBytes: number): void {
  sinceBytes += sizeBytes;
  if (sinceBytes < SCAVENGE_BYTES) return;
  sinceBytes = 0;
  if (!collect) {
    // Buffers count towards the heap's limit. V8 may set that so near that those in flight reach it again and again.
    setFlagsFromString("--heap-growing-percent=100");
    setFlagsFromString("--expose-gc");
    collect = runInNewContext("globalThis.gc ?? (() => {})") as Collect;
  }
  collect({ type: "minor" });
}
