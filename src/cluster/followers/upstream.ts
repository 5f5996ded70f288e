import type { ControlState } from "../../core/metadata/state.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { ignoreTransient, isTransient, Unavailable } from "../../replica/api.ts";
import type { Replica } from "../../replica/replica.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Following } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { type Channel, ChannelRefused, type Message } from "../../runtime/transport/channels.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import type { ControlPlane } from "../control-plane/control-plane.ts";
import { WaitLog } from "../control-plane/wait-log.ts";
import type { ClientLinks } from "../placement/rpc/client-links.ts";
import { placementVersionOf } from "./fence.ts";
import { MEMBER_FEED, memberNews, upstreamsAmong } from "./member-feed.ts";
import type { RelayedMembers } from "./relayed-members.ts";

// A follower's connections to its cluster, all opened by the follower: one member streams the member list, and the nearest owner takes
// its writes.

const TICK_MS = 1_000;
/** The most owners that are tried for one request. */
const TRIES_MAX = 4;
/** Name of the local state entry that says why this follower was expelled. */
const EXPELLED_NOTE = "follower.expelled";

export interface UpstreamOptions {
  readonly env: Env;
  readonly following: Following;
  readonly plane: ControlPlane;
  readonly replica: Replica;
  readonly links: ClientLinks;
  readonly members: RelayedMembers;
  /** Called for each live member in a message of the feed. */
  readonly onAlive: (node: NodeId, meta: ReadonlyMap<string, string>) => void;
  readonly onGone: (why: string) => void;
}

/** An owner that has taken a request, and its first message. */
export interface ReachedOwner {
  readonly node: string;
  readonly channel: Channel;
  readonly first: Message;
}

export class Upstream {
  readonly #options: UpstreamOptions;
  readonly #ticker: PeriodicTask;
  readonly #waitLog: WaitLog;
  #feed: { readonly node: string; readonly stateHash: string | null } | null = null;
  /** The hash that the feed had announced when the state was last fetched from the feed's member. */
  #fetchedHash: string | null = null;
  /** The owner that got the last request, and the handover that began when this node switched to that owner. */
  #lastOwner: { readonly node: string; readonly handedOver: Promise<void> | undefined } | null = null;
  #turn = 0;
  #state: ControlState | null;
  #addresses: string;
  /** Why no member feeds this node. */
  #why = "no member was reached yet";
  /** Called when the members' addresses have changed. The next start needs them. */
  onAddresses: (upstreams: Following["upstreams"]) => void = () => {};

  constructor(options: UpstreamOptions) {
    this.#options = options;
    this.#ticker = new PeriodicTask(options.env, () => this.#tick());
    this.#waitLog = new WaitLog(options.env, "follower.no-upstream");
    this.#addresses = JSON.stringify(options.following.upstreams);
    this.#state = options.plane.state;
    options.replica.peerListener.follows = () => options.plane.state?.version ?? 0;
    options.plane.onChange(() => this.#follow());
    const expelled = options.replica.remembered.get(EXPELLED_NOTE);
    if (expelled !== undefined) options.onGone(expelled);
  }

  /** Stops this follower, also after a restart. A member has refused its certificate, so the state that removes it will never arrive. */
  expel(why: string): void {
    const { plane, replica, following, onGone } = this.#options;
    // Until it has the state of its own join, it may have called a member that doesn't know of that join yet.
    if ((plane.state?.version ?? 0) >= following.version)
      void replica.remember(EXPELLED_NOTE, why).catch(ignoreTransient);
    onGone(why);
  }

  start(): void {
    this.#follow();
    this.#ticker.within(0);
  }

  stop(): void {
    this.#ticker.stop();
  }

  /** The owner that gets the next write; null while this node is cut off. */
  get node(): string | null {
    return this.#nearestFirst()[0] ?? null;
  }

  get whyCutOff(): string {
    return `${this.#options.replica.node} is a follower, and reaches no member that takes writes (${this.#why})`;
  }

  /** Sends a request to the nearest owner that takes it. Rejects with Unavailable `no-upstream` if nothing has happened, and with LinkError
   *  if the outcome is unknown. */
  async ask(kind: string, request: Message): Promise<ReachedOwner> {
    const refusals: string[] = [];
    for (const node of this.#nearestFirst().slice(0, TRIES_MAX))
      try {
        if (this.#lastOwner?.node !== node)
          this.#lastOwner = { node, handedOver: this.#options.replica.followerSync?.handOver(node) };
        await this.#lastOwner.handedOver;
        const channel = await this.#options.links.open(node, kind, request);
        return { node, channel, first: await channel.next() };
      } catch (error) {
        if (!(error instanceof ChannelRefused)) throw error;
        refusals.push(`${node}: ${error.message}`);
      }
    if (refusals.length > 0) this.#why = refusals.join("; ");
    throw new Unavailable("no-upstream", `${this.whyCutOff}. Nothing was changed: try again, or ask a member`);
  }

  /** Fetches the state of a member that has just changed it. */
  async learnFrom(node: string): Promise<void> {
    // The first call may join a fetch that began before the change.
    if (await this.#options.plane.learnFrom(node)) await this.#options.plane.learnFrom(node);
  }

  /** The source of this node's entries comes first, so that writes keep their order, and replace what clients have read here. The feed's
   *  member is included even while the data links are fenced off. An owner with a full disk comes last. */
  #nearestFirst(): string[] {
    const { readiness, followerSync } = this.#options.replica;
    const up = readiness.peers().flatMap(({ node, isUp }) => (isUp ? node : []));
    const all = new Set<string>([...up, ...(this.#feed ? [this.#feed.node] : [])]);
    const first = [followerSync?.source ?? "", this.#lastOwner?.node ?? ""].filter((node) => all.has(node));
    const isFull = (node: string): number => Number(readiness.peerReports.isDiskFull?.(node as NodeId) ?? false);
    return [...new Set([...first, ...all])].sort((a, b) => isFull(a) - isFull(b));
  }

  async #tick(): Promise<number> {
    const { plane } = this.#options;
    if (!this.#feed) await this.#subscribe(this.#nextMember());
    const { node, stateHash = null } = this.#feed ?? {};
    const isNewState = node !== undefined && stateHash !== plane.hash && stateHash !== this.#fetchedHash;
    if (isNewState && (await plane.learnFrom(node))) this.#fetchedHash = stateHash;
    this.#waitLog.report(this.#feed ? null : this.#why);
    // The feed's member may be cut off from the others. And a removed follower gets no feed, but it gets the state.
    if (plane.status().leader === null) void plane.learnFrom(this.#anyMember());
    return TICK_MS;
  }

  #nextMember(): string {
    const linked = this.#nearestFirst();
    const candidates = linked.length > 0 ? linked : this.#options.members.others.map(({ name }) => name);
    return candidates[this.#turn++ % candidates.length] ?? "";
  }

  #anyMember(): string {
    const { others } = this.#options.members;
    return others[this.#options.env.rng.below(others.length)]?.name ?? "";
  }

  /** Resolves when the first message has come, or the attempt has failed. */
  async #subscribe(node: string): Promise<void> {
    try {
      const channel = await this.#options.links.open(node, MEMBER_FEED, {});
      this.#applyUpdate(node, await channel.next());
      this.#turn = 0;
      void this.#read(node, channel);
    } catch (error) {
      this.#onFeedLost(node, error);
    }
  }

  async #read(node: string, channel: Channel): Promise<void> {
    try {
      for (;;) {
        this.#applyUpdate(node, await channel.next());
        if (this.#feed?.stateHash !== this.#options.plane.hash) this.#ticker.within(0);
      }
    } catch (error) {
      channel.close("the follower reads no more");
      this.#onFeedLost(node, error);
      this.#ticker.within(0);
    }
  }

  #applyUpdate(node: string, { head }: Message): void {
    const { members, onAlive } = this.#options;
    const update = parseBody(memberNews, head);
    this.#feed = { node, stateHash: update.stateHash };
    for (const member of update.members) {
      members.take(member);
      if (member.state === "alive") onAlive(member.id as NodeId, new Map(member.meta));
    }
    this.#updateAddresses();
  }

  #onFeedLost(node: string, error: unknown): void {
    if (!isTransient(error)) throw error;
    this.#feed = null;
    this.#why = `${node}: ${error.message}`;
    this.#options.members.suspectAll();
  }

  #updateAddresses(): void {
    const { members, replica } = this.#options;
    const known = members.others.map(({ name, meta }) => ({ id: name, meta }));
    const upstreams = Object.fromEntries(upstreamsAmong(known, replica.region));
    if (known.length === 0 || JSON.stringify(upstreams) === this.#addresses) return;
    this.#addresses = JSON.stringify(upstreams);
    this.onAddresses(upstreams);
  }

  #follow(): void {
    const { plane, replica, members, following, onGone } = this.#options;
    const [before, { state }] = [this.#state, plane];
    this.#state = state;
    if (!state || state.version < following.version) return;
    const me = state.followers.get(replica.node);
    if (me?.version !== following.version)
      onGone(`${replica.node} is no follower of ${state.cluster.name} any more: it was ${me ? "replaced" : "removed"}`);
    for (const { name } of members.others)
      if (state.removed.ids.has(name) && members.others.length > 1) members.forget(name);
    if (!before) return;
    if (hasMoved(before, state)) replica.followerSync?.catchUpFirst();
    if (placementVersionOf(state) > before.version) for (const { id } of replica.owners.all) replica.seen(id);
  }
}

/** Members have a move's migrated records when it switches, and its deletions when it ends. A follower may have neither
 *  yet. */
function hasMoved(before: ControlState, state: ControlState): boolean {
  const lastEnded = ({ endedMoves }: ControlState): number | undefined => endedMoves?.at(-1)?.since;
  return before.sharding?.mapVersion !== state.sharding?.mapVersion || lastEnded(before) !== lastEnded(state);
}
