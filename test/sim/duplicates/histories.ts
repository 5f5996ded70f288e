// Enumerates the small histories in which several nodes accept one request.
//
// Three nodes, 0 to 2, can't reach each other. They accept up to three requests, 0 to 2, for one record. Between the
// acceptances, up to two events happen: some nodes sync, or a node loses its disk. A node never accepts a request that
// it has received, because it would only replay the response.
//
// Two histories are equal if they differ only in the numbers of their nodes and requests, or in the order of steps that
// don't depend on each other. A history is left out if a loss destroys the only copy of an acceptance, because the
// nodes then have the same data as in the history without that acceptance.

export const NODES: readonly number[] = [0, 1, 2];
const REQUESTS_MAX = 3;

export type Event =
  | { readonly kind: "sync"; readonly nodes: readonly number[] }
  /** The node gets back the disk that it had before the first request, and stays isolated. */
  | { readonly kind: "rollback"; readonly nodes: readonly [number] }
  /** The node restarts with an empty disk. Then all nodes sync, because it accepts no writes before that. */
  | { readonly kind: "emptied"; readonly nodes: readonly [number] };

export interface Acceptance {
  readonly node: number;
  readonly request: number;
  /** The number of events before it. */
  readonly phase: number;
  /** The acceptances that its node had, as indexes into the history's list. */
  readonly seen: readonly number[];
}

export interface History {
  readonly events: readonly Event[];
  /** Ordered by phase, and then by node. */
  readonly acceptances: readonly Acceptance[];
  /** The renumberings of the requests that leave the history equal, including the identity. */
  readonly symmetries: readonly (readonly number[])[];
}

export const PERMUTATIONS: readonly (readonly number[])[] = NODES.flatMap((a) =>
  NODES.filter((b) => b !== a).map((b) => [a, b, 3 - a - b]),
);

const sync = (...nodes: number[]): Event => ({ kind: "sync", nodes });
const SYNCS: readonly Event[] = [sync(0, 1), sync(1, 2), sync(0, 2), sync(0, 1, 2)];
const LOSSES: readonly Event[] = [
  { kind: "rollback", nodes: [0] },
  { kind: "emptied", nodes: [0] },
];
/** By symmetry, the first sync of a pair is that of nodes 0 and 1, and the lost disk is that of node 0. A loss needs a
 *  sync before it, or it destroys nothing but only copies. */
const FIRST_EVENTS: readonly Event[] = [sync(0, 1), sync(0, 1, 2)];
const SCHEDULES: readonly (readonly Event[])[] = [
  [],
  ...FIRST_EVENTS.map((first) => [first]),
  ...FIRST_EVENTS.flatMap((first) => [...SYNCS, ...LOSSES].map((second) => [first, second])),
];

/** What each node has, as indexes of acceptances. */
type Disks = readonly (readonly number[])[];

function after(disks: Disks, { kind, nodes }: Event): Disks {
  if (kind === "sync") {
    const all = [...new Set(nodes.flatMap((node) => disks[node] ?? []))];
    return disks.map((disk, node) => (nodes.includes(node) ? all : disk));
  }
  const left = disks.with(nodes[0], []);
  return kind === "emptied" ? after(left, sync(...NODES)) : left;
}

/** A history that may be continued. */
interface Prefix {
  readonly acceptances: readonly Acceptance[];
  readonly disks: Disks;
  readonly phase: number;
  /** What the lost disk had. */
  readonly lost: readonly number[];
  /** For each phase, what all nodes had received by its start. Nodes collect tombstones and release stock by that. */
  readonly stable: readonly (readonly number[])[];
}

function* continuations(events: readonly Event[], prefix: Prefix, acceptancesMax: number): Generator<Prefix> {
  const { acceptances, disks, phase } = prefix;
  const event = events[phase];
  if (event) {
    const next = after(disks, event);
    const lost = event.kind === "sync" ? prefix.lost : (disks[event.nodes[0]] ?? []);
    const keepsAll = new Set(next.flat()).size === acceptances.length;
    const isStable = (at: number): boolean => [disks, next].some((all) => all.every((disk) => disk.includes(at)));
    const stable = [...prefix.stable, [...acceptances.keys()].filter(isStable)];
    if (keepsAll && (event.kind === "sync" || lost.length > 0))
      yield* continuations(events, { acceptances, disks: next, phase: phase + 1, lost, stable }, acceptancesMax);
  } else if (requestsOf(prefix).length < acceptances.length) yield prefix;
  if (acceptances.length === acceptancesMax) return;

  const last = acceptances.at(-1);
  const requests = Math.min(requestsOf(prefix).length + 1, REQUESTS_MAX);
  for (const node of NODES.slice(last?.phase === phase ? last.node : 0))
    for (let request = 0; request < requests; request++) {
      const seen = disks[node] ?? [];
      if (seen.some((at) => acceptances[at]?.request === request)) continue;
      const longer = {
        ...prefix,
        acceptances: [...acceptances, { node, request, phase, seen }],
        disks: disks.with(node, [...seen, acceptances.length]),
      };
      yield* continuations(events, longer, acceptancesMax);
    }
}

export function requestsOf({ acceptances }: Pick<History, "acceptances">): number[] {
  return [...new Set(acceptances.map(({ request }) => request))];
}

/** Describes who had seen what, with renumbered nodes. The requests are numbered by their first appearance. */
function describe(events: readonly Event[], prefix: Prefix, nodes: readonly number[]): [string, requests: number[]] {
  const order = prefix.acceptances
    .map((acceptance, at) => ({ ...acceptance, node: nodes[acceptance.node] ?? 0, at }))
    .sort((a, b) => a.node - b.node || a.at - b.at);
  const requests = requestsOf({ acceptances: order });
  const marks = (indexes: readonly number[]): string => order.map(({ at }) => Number(indexes.includes(at))).join("");
  const lossAt = events.findIndex(({ kind }) => kind !== "sync");
  const steps = order.map(({ node, request, phase, seen }) => {
    const hasRestarted = lossAt >= 0 && phase > lossAt && node === nodes[0];
    return [node, hasRestarted, requests.indexOf(request), marks(seen), marks(prefix.stable[phase] ?? [])];
  });
  const loss = lossAt >= 0 && [events[lossAt]?.kind, nodes[0], marks(prefix.lost), marks(prefix.stable[lossAt] ?? [])];
  return [JSON.stringify([steps, loss]), requests];
}

/** All different histories with at most this many acceptances and events together. */
export function historiesUpTo(steps: number): History[] {
  const found = new Map<string, History>();
  const empty: Prefix = { acceptances: [], disks: NODES.map(() => []), phase: 0, lost: [], stable: [[]] };
  for (const events of SCHEDULES)
    for (const prefix of continuations(events, empty, steps - events.length)) {
      const forms = PERMUTATIONS.map((nodes) => describe(events, prefix, nodes));
      const [least = ""] = forms.map(([text]) => text).sort();
      if (found.has(least)) continue;
      const orders = forms.flatMap(([text, requests]) => (text === least ? [requests] : []));
      const [first = []] = orders;
      const symmetries = orders.map((order) => requestsOf(prefix).map((request) => order[first.indexOf(request)] ?? 0));
      found.set(least, { events, acceptances: prefix.acceptances, symmetries });
    }
  return [...found.values()];
}
