import { InputError } from "../kernel/assert.ts";
import type { Sha256 } from "../kernel/hashing.ts";
import { apply, type Control, type Result, UNFOUNDED } from "./apply.ts";
import {
  decodeCommand,
  decodeControl,
  decodeState,
  encodeControl,
  encodeState,
  hashOf,
  mustKnowLevel,
} from "./codec.ts";
import type { Command } from "./commands.ts";
import { nodesOf } from "./homes.ts";
import { type ControlState, LEVEL_KNOWN, sorted } from "./state.ts";
import { decodeStateTransfer, encodeStateTransfer } from "./state-transfer.ts";
import { WatchFeed } from "./watch-feed.ts";

// The replicated state machine of the cluster's metadata, with monotonic reads at each node. It validates the homes of each state that
// didn't come from applying commands here.

/** The state machine to which the Raft driver applies committed entries, and the state that this node shows. It shows the newest
 *  state that it has from its log or from peers. A member outside the group only gets states from peers; one in the group may
 *  hear of a version before its log has it. The shown state never goes back, whatever happens to the log. */
export class ControlMachine {
  #applied: Control = UNFOUNDED;
  #shown: ControlState | null = null;
  #feed = new WatchFeed(null);
  /** Feed of the log while the shown state is ahead of the log; null while they are equal. */
  #behind: WatchFeed | null = null;
  #stopped: InputError | null = null;
  #hash: { readonly of: ControlState; readonly hex: string } | null = null;
  #told: { readonly of: ControlState; readonly seen: number; readonly encoded: Uint8Array } | null = null;
  readonly #sha256: Sha256;
  readonly #levelKnown: number;

  constructor(sha256: Sha256, levelKnown: number = LEVEL_KNOWN) {
    this.#sha256 = sha256;
    this.#levelKnown = levelKnown;
  }

  /** The latest state that this node has. Requests never wait for a newer one. */
  get state(): ControlState | null {
    return this.#shown;
  }

  /** The state that the log leads to. The next entry is applied to it. */
  get appliedState(): ControlState | null {
    return this.#applied.state;
  }

  /** The versions of `state`. */
  get feed(): WatchFeed {
    return this.#feed;
  }

  /** Hash of `state`, in hex; null before the founding. Nodes gossip it with the version. */
  hash(): string | null {
    const state = this.#shown;
    if (state === null) return null;
    if (this.#hash?.of !== state) this.#hash = { of: state, hex: hashOf(state, this.#sha256) };
    return this.#hash.hex;
  }

  /** Throws InputError for a committed entry that this version can't follow (`unknown-level`: upgrade the node), and for every
   *  entry after it: if the node skipped one, its state would differ from the others. Data is served all the same (I10). */
  apply({ index, bytes }: { readonly index: number; readonly bytes: Uint8Array }): Result {
    if (this.#stopped) throw this.#stopped;
    const before = this.#applied.state;
    const { command, control, result } = this.#judge(index, bytes);
    this.#applied = control;
    if (control.state !== null && control.state !== before) this.#showStep(control.state, command);
    return result;
  }

  /** The result that the command would have now. Call it before proposing, so that commands which are refused anyway stay out of
   *  the log. */
  preview(command: Command): Result {
    const control = { state: this.#shown, recent: this.#applied.recent };
    return apply(control, (this.#shown?.version ?? 0) + 1, command).result;
  }

  #judge(index: number, bytes: Uint8Array): { command: Command; control: Control; result: Result } {
    try {
      const command = decodeCommand(bytes, this.#levelKnown);
      const judged = apply(this.#applied, index, command);
      // Asked of what came of it: a refused `finalize` must not stop the very members that it was refused for.
      mustKnowLevel("the new state", judged.control.state?.featureLevel, this.#levelKnown);
      return { command, ...judged };
    } catch (error) {
      if (error instanceof InputError) this.#stopped = error;
      throw error;
    }
  }

  /** A snapshot of the state that the log leads to, with the versions that led there. */
  snapshot(): Uint8Array {
    return encodeStateTransfer(encodeControl(this.#applied), (this.#behind ?? this.#feed).after(0));
  }

  /** Replaces the state that the log leads to by a snapshot, even an older one. Throws InputError, and keeps what it has, if the
   *  bytes aren't a snapshot. */
  restore(bytes: Uint8Array): void {
    const told = decodeStateTransfer(bytes);
    this.#applied = decodeControl(told.state, this.#levelKnown);
    this.#stopped = null;
    const { state } = this.#applied;
    if (state !== null && age(state, this.#shown) > 0) {
      this.#shown = state;
      this.#feed = this.#feed.continued(state, told.past);
    }
    this.#behind = new WatchFeed(state);
    this.#catchUp();
  }

  /** Encodes the state for nodes outside the group and for the next start. Adds the versions after `seen`, as far as this node
   *  knows them. */
  tell(seen: number): Uint8Array | null {
    const state = this.#shown;
    if (state === null) return null;
    // Many ask for the same, who have seen the same.
    if (this.#told?.of !== state || this.#told.seen !== seen)
      this.#told = { of: state, seen, encoded: encodeStateTransfer(encodeState(state), this.#feed.after(seen)) };
    return this.#told.encoded;
  }

  /** Shows a state that another node sent (`tell`) if it is newer, and returns whether it was. Throws InputError, and keeps what
   *  it has, if the bytes aren't a state (`bad-state`, `unknown-level`), if the state belongs to another cluster
   *  (`wrong-cluster`) or another founding (`other-founding`), or if it differs from the shown state of the same version
   *  (`state-differs`): then one of the two is wrong, and this node can't tell which. */
  adopt(bytes: Uint8Array): boolean {
    const mine = this.#shown;
    const told = decodeStateTransfer(bytes);
    const theirs = validateHomes(decodeState(told.state, this.#levelKnown));
    if (mine && mine.cluster.id !== theirs.cluster.id)
      throw new InputError("wrong-cluster", `a state of cluster ${theirs.cluster.name}, which isn't this one`);
    const isOther = mine !== null && mine.founding !== theirs.founding;
    const difference = isOther ? ageOfOther(theirs, mine) : age(theirs, mine);
    if (difference === 0 && hashOf(theirs, this.#sha256) !== this.hash())
      throw new InputError(
        "state-differs",
        `version ${theirs.version} isn't the same on both nodes: one is damaged or has a bug, compare them with others`,
      );
    if (difference <= 0) return false;
    this.#shown = theirs;
    this.#behind ??= this.#feed;
    this.#feed = this.#feed.continued(theirs, told.past);
    return true;
  }

  /** Adds one version to the feed. If the shown state is ahead of the log, the version is kept until the log gets there. */
  #showStep(after: ControlState, command: Command): void {
    if (this.#behind === null) this.#shown = after;
    (this.#behind ?? this.#feed).push(after, command);
    this.#catchUp();
  }

  /** Once the log has reached the shown state, the log's feed replaces the present one if it goes back further. If the log has
   *  passed the shown state, which only a raised incarnation can cause, nobody knows the versions between the two. */
  #catchUp(): void {
    const { state } = this.#applied;
    if (this.#behind === null || (state === null ? this.#shown !== null : age(state, this.#shown) < 0)) return;
    const isPast = state !== null && age(state, this.#shown) > 0;
    if (isPast) this.#feed = new WatchFeed(state);
    else if (this.#behind.floor < this.#feed.floor) this.#feed = this.#behind;
    this.#shown = state;
    this.#behind = null;
  }
}

/** Above 0 if `a` is newer than `b`; a state of another founding never is. A higher incarnation wins, because it was raised when
 *  the old group's quorum was given up, whatever that group still does. */
function age(a: ControlState, b: ControlState | null): number {
  if (b === null) return 1;
  if (a.founding !== b.founding) return -1;
  return a.cluster.incarnation - b.cluster.incarnation || a.version - b.version;
}

/** Chooses between two foundings of one cluster. No version of one founding is newer than one of the other. A node that founded the
 *  cluster alone because its data directory was emptied returns to the founding where it is a member. No other node ever changes
 *  to another founding. */
function ageOfOther(theirs: ControlState, mine: ControlState): 1 {
  const [only, ...others] = mine.members.keys();
  if (only !== undefined && others.length === 0 && theirs.members.size > 1 && theirs.members.has(only)) return 1;
  throw new InputError(
    "other-founding",
    `cluster ${theirs.cluster.name} was founded twice: a data directory was emptied. Stop the node that founded it anew, and ` +
      "start it with an empty directory where it reaches the others",
  );
}

/** Returns the state. Throws InputError `bad-state` if no command can have made its homes: a node that followed them would stop. */
export function validateHomes(state: ControlState): ControlState {
  const why = whyHomesUnsound(state);
  if (why !== null) throw new InputError("bad-state", why);
  return state;
}

function whyHomesUnsound({
  homes,
  members,
  sharding,
}: Pick<ControlState, "homes" | "members" | "sharding">): string | null {
  const { from, to } = sharding?.resharding ?? {};
  if (from && to && !(homes.has(from) && homes.has(to))) return `the resharding from ${from} to ${to} lacks a home`;
  let next = 1;
  for (const { home, first, shards, holders } of sorted(homes).sort((a, b) => a.first - b.first)) {
    if (holders.length !== shards) return `home ${home} has ${shards} shards, and holders for ${holders.length}`;
    if (first < next) return `the shards of home ${home} have the numbers of other shards`;
    next = first + shards;
    for (const nodes of holders.map(nodesOf)) {
      if (new Set(nodes).size < nodes.length) return `a shard of home ${home} names a holder twice`;
      const stranger = nodes.find((node) => !members.has(node));
      if (stranger !== undefined) return `${stranger} holds a shard of home ${home}, and is no member`;
    }
  }
  return null;
}
