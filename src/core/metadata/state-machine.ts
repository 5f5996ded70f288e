import { InputError } from "../../kernel/assert.ts";
import { LEVEL_KNOWN } from "../../kernel/features.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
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
import { type ControlState, sorted } from "./state.ts";
import { decodeStateTransfer, encodeStateTransfer } from "./state-transfer.ts";
import { WatchFeed } from "./watch-feed.ts";

// The replicated state machine of the cluster's metadata, with monotonic reads at each node. It validates the homes of each state that
// didn't come from applying commands here.

/** The state machine to which the Raft driver applies committed entries. It also holds the node's visible state: the newest state from its
 *  log or from peers. A member outside the group only gets states from peers; a member in the group may receive a version before its log
 *  has it. The visible state never goes back, whatever happens to the log. */
export class ControlMachine {
  #applied: Control = UNFOUNDED;
  #visible: ControlState | null = null;
  #feed = new WatchFeed(null);
  /** The log's feed while the visible state is ahead of the log; null while they are equal. */
  #logFeed: WatchFeed | null = null;
  #stopped: InputError | null = null;
  #hash: { readonly of: ControlState; readonly hex: string } | null = null;
  #cachedTransfer: { readonly of: ControlState; readonly seen: number; readonly encoded: Uint8Array } | null = null;
  readonly #sha256: Sha256;
  readonly #levelKnown: number;

  constructor(sha256: Sha256, levelKnown: number = LEVEL_KNOWN) {
    this.#sha256 = sha256;
    this.#levelKnown = levelKnown;
  }

  /** The latest state that this node has. Requests never wait for a newer one. */
  get state(): ControlState | null {
    return this.#visible;
  }

  /** The state that the log leads to. The next entry is applied to it. */
  get appliedState(): ControlState | null {
    return this.#applied.state;
  }

  /** The versions of `state`. */
  get feed(): WatchFeed {
    return this.#feed;
  }

  /** The hash of `state`, in hex; null before bootstrap. Nodes gossip it with the version. */
  hash(): string | null {
    const state = this.#visible;
    if (state === null) return null;
    if (this.#hash?.of !== state) this.#hash = { of: state, hex: hashOf(state, this.#sha256) };
    return this.#hash.hex;
  }

  /** Throws InputError for a committed entry that this version can't apply (`unknown-level`: upgrade the node), and for every entry after
   *  it, because skipping an entry would make this node's state differ from the others'. The node still serves data (I10). */
  apply({ index, bytes }: { readonly index: number; readonly bytes: Uint8Array }): Result {
    if (this.#stopped) throw this.#stopped;
    const before = this.#applied.state;
    const { command, control, result } = this.#decodeAndApply(index, bytes);
    this.#applied = control;
    if (control.state !== null && control.state !== before) this.#publishVersion(control.state, command);
    return result;
  }

  /** The result that the command would have now. Call it before proposing, so that commands which are refused anyway stay out of
   *  the log. */
  preview(command: Command): Result {
    const control = { state: this.#visible, recent: this.#applied.recent };
    return apply(control, (this.#visible?.version ?? 0) + 1, command).result;
  }

  #decodeAndApply(index: number, bytes: Uint8Array): { command: Command; control: Control; result: Result } {
    try {
      const command = decodeCommand(bytes, this.#levelKnown);
      const applied = apply(this.#applied, index, command);
      // Check the resulting state, not the command: a refused `finalize` must not stop the very members that caused the refusal.
      mustKnowLevel("the new state", applied.control.state?.featureLevel, this.#levelKnown);
      return { command, ...applied };
    } catch (error) {
      if (error instanceof InputError) this.#stopped = error;
      throw error;
    }
  }

  /** A snapshot of the state that the log leads to, with the versions that led there. */
  snapshot(): Uint8Array {
    return encodeStateTransfer(encodeControl(this.#applied), (this.#logFeed ?? this.#feed).after(0));
  }

  /** Replaces the applied state by a snapshot, even an older one. Throws InputError and changes nothing if the bytes aren't a snapshot. */
  restore(bytes: Uint8Array): void {
    const transfer = decodeStateTransfer(bytes);
    this.#applied = decodeControl(transfer.state, this.#levelKnown);
    this.#stopped = null;
    const { state } = this.#applied;
    if (state !== null && compareStates(state, this.#visible) > 0) {
      this.#visible = state;
      this.#feed = this.#feed.continued(state, transfer.past);
    }
    this.#logFeed = new WatchFeed(state);
    this.#catchUp();
  }

  /** Encodes the state for nodes outside the group and for the next start. Adds the versions after `seen`, as far as this node
   *  knows them. */
  encodeTransfer(seen: number): Uint8Array | null {
    const state = this.#visible;
    if (state === null) return null;
    // Cached, because many nodes request the same state with the same `seen`.
    if (this.#cachedTransfer?.of !== state || this.#cachedTransfer.seen !== seen)
      this.#cachedTransfer = {
        of: state,
        seen,
        encoded: encodeStateTransfer(encodeState(state), this.#feed.after(seen)),
      };
    return this.#cachedTransfer.encoded;
  }

  /** Adopts a state that another node sent (`encodeTransfer`) if it is newer, and returns whether it was. Throws InputError and changes
   *  nothing if the bytes aren't a state (`bad-state`, `unknown-level`), if the state belongs to another cluster (`wrong-cluster`) or
   *  another bootstrap (`other-founding`), or if it differs from the visible state of the same version (`state-differs`): then one of the
   *  two is wrong, and this node can't tell which. */
  adopt(bytes: Uint8Array): boolean {
    const local = this.#visible;
    const transfer = decodeStateTransfer(bytes);
    const remote = validateHomes(decodeState(transfer.state, this.#levelKnown));
    if (local && local.cluster.id !== remote.cluster.id)
      throw new InputError("wrong-cluster", `a state of cluster ${remote.cluster.name}, which isn't this one`);
    const isOther = local !== null && local.founding !== remote.founding;
    const difference = isOther ? compareBootstraps(remote, local) : compareStates(remote, local);
    if (difference === 0 && hashOf(remote, this.#sha256) !== this.hash())
      throw new InputError(
        "state-differs",
        `version ${remote.version} differs between the two nodes: one node is damaged or has a bug, so compare both with other nodes`,
      );
    if (difference <= 0) return false;
    this.#visible = remote;
    this.#logFeed ??= this.#feed;
    this.#feed = this.#feed.continued(remote, transfer.past);
    return true;
  }

  /** Adds one version to the feed. If the visible state is ahead of the log, the version is kept until the log catches up. */
  #publishVersion(after: ControlState, command: Command): void {
    if (this.#logFeed === null) this.#visible = after;
    (this.#logFeed ?? this.#feed).push(after, command);
    this.#catchUp();
  }

  /** Once the log has reached the visible state, the log's feed replaces the current feed if it goes back further. If the log has passed
   *  the visible state, which only a raised incarnation can cause, the versions between the two are unknown. */
  #catchUp(): void {
    const { state } = this.#applied;
    if (this.#logFeed === null || (state === null ? this.#visible !== null : compareStates(state, this.#visible) < 0))
      return;
    const isPast = state !== null && compareStates(state, this.#visible) > 0;
    if (isPast) this.#feed = new WatchFeed(state);
    else if (this.#logFeed.floor < this.#feed.floor) this.#feed = this.#logFeed;
    this.#visible = state;
    this.#logFeed = null;
  }
}

/** Above 0 if `a` is newer than `b`; a state from another bootstrap never is. A higher incarnation wins whatever the old group still does,
 *  because it was raised to recover from that group's lost quorum. */
function compareStates(a: ControlState, b: ControlState | null): number {
  if (b === null) return 1;
  if (a.founding !== b.founding) return -1;
  return a.cluster.incarnation - b.cluster.incarnation || a.version - b.version;
}

/** Chooses between two bootstraps of one cluster, whose versions can't be compared. A node that bootstrapped the cluster alone, because
 *  its data directory was wiped, returns to the bootstrap in which it is a member. No other node ever switches. */
function compareBootstraps(remote: ControlState, local: ControlState): 1 {
  const [only, ...others] = local.members.keys();
  if (only !== undefined && others.length === 0 && remote.members.size > 1 && remote.members.has(only)) return 1;
  throw new InputError(
    "other-founding",
    `cluster ${remote.cluster.name} was bootstrapped twice, because a data directory was emptied. Stop the node that bootstrapped it again, and ` +
      "start it with an empty directory where it can reach the others",
  );
}

/** Returns the state. Throws InputError `bad-state` if no command can have produced its homes, because a node that used them would stop. */
export function validateHomes(state: ControlState): ControlState {
  const why = whyHomesInvalid(state);
  if (why !== null) throw new InputError("bad-state", why);
  return state;
}

function whyHomesInvalid({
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
      const nonMember = nodes.find((node) => !members.has(node));
      if (nonMember !== undefined) return `${nonMember} holds a shard of home ${home}, but is not a member`;
    }
  }
  return null;
}
