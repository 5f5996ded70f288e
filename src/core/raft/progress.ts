import { assert } from "../../kernel/assert.ts";

// Flow control of log replication, for each follower.

/** How a leader sends to a follower. `probe`: the leader doesn't know up to where the logs agree, and sends one message at a time.
 *  `replicate`: the leader knows, and several messages may be in flight. `snapshot`: the follower needs a snapshot, and gets nothing
 *  else until the snapshot has arrived. */
export type ProgressState = "probe" | "replicate" | "snapshot";

/** What a leader knows about one member's log. */
export class FollowerProgress {
  state: ProgressState = "probe";
  /** The last index that the member is known to have, and the next one to send. */
  match = 0;
  next: number;
  isLearner: boolean;
  /** True if the member has replied since the last quorum check. */
  recentlyActive = false;
  /** In `probe`: a message was sent. Wait for its reply, or for the reply to the next heartbeat. */
  isPaused = false;
  /** In `snapshot`: the index of the snapshot that was sent. */
  pendingSnapshot = 0;
  /** In `replicate`: last index and size of each message in flight. */
  #inflight: { readonly index: number; readonly sizeBytes: number }[] = [];
  #inflightBytes = 0;

  constructor(next: number, isLearner: boolean) {
    this.next = next;
    this.isLearner = isLearner;
  }

  copy(): FollowerProgress {
    const copy = new FollowerProgress(this.next, this.isLearner);
    copy.state = this.state;
    copy.match = this.match;
    copy.recentlyActive = this.recentlyActive;
    copy.isPaused = this.isPaused;
    copy.pendingSnapshot = this.pendingSnapshot;
    copy.#inflight = [...this.#inflight];
    copy.#inflightBytes = this.#inflightBytes;
    return copy;
  }

  becomeProbe(): void {
    // If a snapshot was delivered, continue after it. Otherwise continue after the last acknowledged entry.
    this.next = this.state === "snapshot" ? Math.max(this.match + 1, this.pendingSnapshot + 1) : this.match + 1;
    this.#reset("probe");
  }

  becomeReplicate(): void {
    this.next = this.match + 1;
    this.#reset("replicate");
  }

  becomeSnapshot(index: number): void {
    this.#reset("snapshot");
    this.pendingSnapshot = index;
    this.next = index + 1;
  }

  #reset(state: ProgressState): void {
    this.state = state;
    this.isPaused = false;
    this.pendingSnapshot = 0;
    this.#inflight = [];
    this.#inflightBytes = 0;
  }

  /** Notes that a message whose entries end at `index` was sent. */
  sent(index: number, count: number, sizeBytes: number): void {
    if (this.state === "replicate" && count > 0) {
      this.next = index + 1;
      this.#inflight.push({ index, sizeBytes });
      this.#inflightBytes += sizeBytes;
    } else if (this.state === "probe") this.isPaused = true;
  }

  isFull(limit: { readonly messages: number; readonly bytes: number }): boolean {
    return this.#inflight.length >= limit.messages || this.#inflightBytes >= limit.bytes;
  }

  /** Notes that the member has everything up to `index`. Returns false if that was known already. */
  reached(index: number): boolean {
    const hasAdvanced = index > this.match;
    if (hasAdvanced) this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.#acknowledge(index);
    if (hasAdvanced) this.isPaused = false;
    return hasAdvanced;
  }

  #acknowledge(index: number): void {
    while (this.#inflight[0] && this.#inflight[0].index <= index)
      this.#inflightBytes -= this.#inflight.shift()?.sizeBytes ?? 0;
  }

  /** Records that the member is missing entry `rejected`, and that its log can agree with the leader's only up to `hint`. Returns false
   *  for an outdated reply. */
  refused(rejected: number, hint: number): boolean {
    // A member whose log was rolled back, or contradicts what it acknowledged, would reject every retry at once, in an endless loop.
    if (rejected <= this.match) return false;
    if (this.state === "replicate") {
      this.next = this.match + 1;
      return true;
    }
    // Only the reply to the latest probe counts.
    if (this.next - 1 !== rejected) return false;
    this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
    assert(this.next > 0, "the entry before the first one is everywhere");
    this.isPaused = false;
    return true;
  }
}
