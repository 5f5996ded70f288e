import type { ControlState } from "../../core/metadata/state.ts";
import type { Config } from "../../runtime/config/types.ts";
import { type RaftStatus, type Suffrage, suffrageIn } from "../raft-driver/status.ts";

// The control plane's gossip tags: hints by which nodes find the leader and a newer state without Raft links (I11).

/** Identifies the state that a node has: enough to see which node is behind, and whether two nodes have different states. */
export interface StateTag {
  readonly incarnation: number;
  readonly version: number;
  /** The first 8 hex digits of the state's hash. */
  readonly hash: string;
}

/** What gossip says about another node's part in the control plane. It is only a hint (I11): use it to choose which node to call, and
 *  never rely on it. */
export interface PeerTags {
  readonly id: string;
  readonly region: string;
  readonly zone: string;
  readonly isAlive: boolean;
  /** Since when `isAlive` has its value (monotonic ms). */
  readonly sinceMs: number;
  /** Null: the node has no state yet. */
  readonly state: StateTag | null;
  /** The term in which the node says that it leads; null if it doesn't lead. */
  readonly leads: number | null;
  /** The node's part in the Raft group, by the configuration that it has applied. Null if its tags don't say, as
   *  while it has no state. */
  readonly suffrage: Suffrage | null;
  /** The number of nodes that it waits for to bootstrap a cluster (`cluster.bootstrap_expect`); null if it doesn't wait. */
  readonly expects: number | null;
}

const HASH_DIGITS = 8;

export function tagOf({ cluster, version }: ControlState, hash: string): StateTag {
  return { incarnation: cluster.incarnation, version, hash: hash.slice(0, HASH_DIGITS) };
}

/** The tag's text in gossip: `incarnation.version.hash`. */
export function formatTag({ incarnation, version, hash }: StateTag): string {
  return `${incarnation}.${version}.${hash}`;
}

const SUFFRAGES: readonly Suffrage[] = ["voter", "learner", "none"];

/** Only the first letter, because space in gossip is scarce. */
export function formatSuffrage(suffrage: Suffrage): string {
  return suffrage.slice(0, 1);
}

export function parseSuffrage(text: string | undefined): Suffrage | null {
  return SUFFRAGES.find((suffrage) => formatSuffrage(suffrage) === text) ?? null;
}

/** Returns null for a malformed tag. */
export function parseTag(text: string | undefined): StateTag | null {
  const parts = /^(\d{1,15})\.(\d{1,15})\.([0-9a-f]{8})$/.exec(text ?? "");
  const [, incarnation, version, hash] = parts ?? [];
  if (incarnation === undefined || version === undefined || hash === undefined) return null;
  return { incarnation: Number(incarnation), version: Number(version), hash };
}

/** Tags in which a node describes itself. Other nodes read them as a `PeerTags`. */
export function tagsOf(
  tag: StateTag | null,
  status: RaftStatus,
  self: string,
  start: Config["cluster"]["start"],
): Map<string, string> {
  const { role, term, state } = status;
  return new Map([
    ["seat", tag ? formatSuffrage(suffrageIn(status, self)) : ""],
    ["ctl", tag ? formatTag(tag) : ""],
    ["lead", state === "running" && role === "leader" ? String(term) : ""],
    ["boot", tag === null && start.kind === "expect" ? String(start.count) : ""],
  ]);
}

/** Positive if `a` is newer. The higher incarnation wins, even if the group from before a recovery has committed more versions. */
export function compareTags(a: StateTag, b: StateTag): number {
  return a.incarnation - b.incarnation || a.version - b.version;
}

/** Live nodes that have a state, in the order in which to call them: the leader first, then by the newest state. */
export function peersToCall(neighbours: readonly PeerTags[]): PeerTags[] {
  return neighbours
    .filter(({ isAlive, state }) => isAlive && state !== null)
    .sort((a, b) => (b.leads ?? -1) - (a.leads ?? -1) || newerFirst(a, b) || (a.id < b.id ? -1 : 1));
}

/** The same nodes, the newest state first. Among equal states the leader comes first. */
export function newestAmong(neighbours: readonly PeerTags[]): PeerTags[] {
  return peersToCall(neighbours).sort(newerFirst);
}

function newerFirst(a: PeerTags, b: PeerTags): number {
  return a.state && b.state ? compareTags(b.state, a.state) : Number(b.state !== null) - Number(a.state !== null);
}

/** The node that says it leads. If several do, the one with the latest term. */
export function leaderAmong(neighbours: readonly PeerTags[]): { readonly id: string; readonly term: number } | null {
  const [first] = peersToCall(neighbours);
  return first && first.leads !== null ? { id: first.id, term: first.leads } : null;
}
