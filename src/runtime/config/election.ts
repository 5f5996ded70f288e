import type { Values } from "./settings.ts";
import { formatDuration } from "./units.ts";

// The timeouts of Raft elections, and the check that all voters have the same.

/** The timing of the Raft group. All voters should have the same: a voter with a shorter timeout starts needless elections. */
export interface ElectionTimes {
  /** How often the leader sends heartbeats. Elections are counted in these ticks. */
  readonly tickMs: number;
  /** How long a voter waits for its leader, in ticks. The actual wait is between this and twice as long. */
  readonly electionTicks: number;
}

/** With fewer ticks, one late heartbeat would trigger an election. */
const TICKS_MIN = 3;

const NEAR = { heartbeatMs: 100, electionMs: 1_000 };
/** A round trip around the world takes some 300 ms. */
const FAR = { heartbeatMs: 300, electionMs: 3_000 };
const TIMES = { lan: NEAR, local: NEAR, geo: FAR, wan: FAR } as const;

export function electionTimes(values: Values): ElectionTimes {
  const { heartbeatMs, electionMs } = timesIn(values);
  return { tickMs: heartbeatMs, electionTicks: Math.ceil(electionMs / heartbeatMs) };
}

function timesIn(values: Values): typeof NEAR {
  const usual = TIMES[values["gossip.profile"]];
  return {
    heartbeatMs: values["raft.heartbeat_interval"] ?? usual.heartbeatMs,
    electionMs: values["raft.election_timeout"] ?? usual.electionMs,
  };
}

export function electionProblems(values: Values): string[] {
  const { heartbeatMs, electionMs } = timesIn(values);
  if (electionMs >= TICKS_MIN * heartbeatMs) return [];
  return [
    `raft.election_timeout is ${formatDuration(electionMs)}, and raft.heartbeat_interval ${formatDuration(heartbeatMs)}: ` +
      `the time-out must be at least ${TICKS_MIN} times as long`,
  ];
}

/** The gossip tag in which nodes publish their timing. Nodes with the timing of `lan` omit it. */
export const ELECTION_TAG = "raft";
const USUAL = textOf({ tickMs: NEAR.heartbeatMs, electionTicks: NEAR.electionMs / NEAR.heartbeatMs });

function textOf({ tickMs, electionTicks }: ElectionTimes): string {
  return `${tickMs}x${electionTicks}`;
}

/** The tag's value; empty for the times of `lan`. */
export function electionTag(values: Values): string {
  const text = textOf(electionTimes(values));
  return text === USUAL ? "" : text;
}

/** A warning if voters have other times than this node; null if all have the same.
 *  @param memberOf what gossip knows of a node */
export function differingVoters(
  values: Values,
  voters: readonly string[],
  memberOf: (node: string) => { readonly meta: ReadonlyMap<string, string> } | undefined,
): string | null {
  const own = electionTag(values);
  const others = voters.flatMap((node) => {
    const member = memberOf(node);
    const tag = member?.meta.get(ELECTION_TAG) ?? "";
    return member && tag !== own ? [`${node} for ${formatTag(tag)}`] : [];
  });
  if (others.length === 0) return null;
  return (
    `voters have different election timeouts: this node waits for ${formatTag(own)}, ${others.join(", ")}. Set gossip.profile, or ` +
    "raft.heartbeat_interval and raft.election_timeout, to the same values on all voters"
  );
}

/** Formats a tag for display. Tags come from gossip, so they may be malformed. */
function formatTag(tag: string): string {
  const [, tickMs, ticks] = /^(\d{1,6})x(\d{1,4})$/.exec(tag || USUAL) ?? [];
  if (tickMs === undefined) return "an unknown time";
  return `${formatDuration(Number(tickMs) * Number(ticks))} (a heartbeat each ${formatDuration(Number(tickMs))})`;
}
