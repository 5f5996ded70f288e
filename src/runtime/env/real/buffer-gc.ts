import { scavenge } from "./collector.ts";
import { letHeapDouble } from "./heap-growth.ts";

// Triggers V8's scavenger by the volume of streamed objects. Their buffers are off-heap and rarely cause a scavenge, so V8 would free
// them with a full collection every 30 MB. That costs more than all other work of an upload, and delays all other requests.

/** A buffer that outlives two scavenges needs a full collection, so this is more than one request has in flight. */
const SCAVENGE_BYTES = 16 * 2 ** 20;

let sinceBytes = 0;

/** To be called for each large buffer that will soon be garbage. */
export function noteShortLived(sizeBytes: number): void {
  sinceBytes += sizeBytes;
  if (sinceBytes < SCAVENGE_BYTES) return;
  sinceBytes = 0;
  letHeapDouble();
  scavenge();
}
