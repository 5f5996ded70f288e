import type { BootstrapResponse } from "./messages.ts";

// Pure: decides whether a node bootstraps a new cluster, joins one or waits. It keeps nodes that start together from creating two clusters.

/** What a node with an empty data directory knows. */
export interface Situation {
  readonly self: string;
  /** The name that the cluster must have; null: any. */
  readonly cluster: string | null;
  /** The nodes that `cluster.expect` names, in its order. */
  readonly expected: readonly string[];
  /** The other nodes' responses in this round. Null: the node didn't respond. Absent: it hasn't been called yet. */
  readonly answers: ReadonlyMap<string, BootstrapResponse | null>;
  /** The cluster that this node was a member of before its data directory was emptied. */
  readonly before: string | null;
  /** An operator wants a new cluster, although there was one before. */
  readonly startsNewCluster: boolean;
  /** Any other reason not to bootstrap, such as a backup of an earlier cluster. Null: there is none; undefined: not checked yet. */
  readonly objection: string | null | undefined;
  /** The message for a missing response, if the other node is known to be running. */
  readonly whySilent?: string | undefined;
}

export type Decision =
  | { readonly kind: "ask"; readonly whom: readonly string[] }
  | { readonly kind: "join"; readonly through: string }
  /** Joins as the replacement of the member with this node's id, which has lost its disk. */
  | { readonly kind: "replace"; readonly through: string }
  /** Checks for reasons not to bootstrap a cluster. */
  | { readonly kind: "look-back" }
  | { readonly kind: "found" }
  | { readonly kind: "wait"; readonly why: string };

/** Decides how a node gets a cluster. As long as all nodes have the same list, it guarantees:
 *  - A node bootstraps a cluster only if it is first on the list, and all others have responded in this round that they know of none.
 *  - If any node knows of a cluster, this node joins that cluster or waits. */
export function decide(situation: Situation): Decision {
  const { self, expected, answers } = situation;
  const uncalled = expected.filter((name) => name !== self && !answers.has(name));
  if (uncalled.length > 0) return { kind: "ask", whom: uncalled };
  return wrongAddress(situation) ?? decideJoin(situation) ?? waitIfUnclear(situation) ?? decideBootstrap(situation);
}

type ResponseIn<S extends BootstrapResponse["state"]> = Extract<BootstrapResponse, { state: S }>;

function responsesIn<S extends BootstrapResponse["state"]>({ answers }: Situation, state: S): ResponseIn<S>[] {
  return [...answers.values()].filter((response): response is ResponseIn<S> => response?.state === state);
}

function wrongAddress({ answers }: Situation): Decision | null {
  const wrong = [...answers].find(([name, response]) => response && response.node !== name);
  return wrong
    ? wait(`at the address of ${wrong[0]} in cluster.expect, ${wrong[1]?.node} answers: correct the address`)
    : null;
}

function decideJoin(situation: Situation): Decision | null {
  const { self, cluster } = situation;
  const members = responsesIn(situation, "member");
  const [first] = members;
  if (!first) return null;
  const other = members.find((member) => member.cluster.id !== first.cluster.id);
  if (other)
    return wait(
      `${first.node} is a member of ${named(first)}, and ${other.node} of ${named(other)}: these are two clusters; take the nodes of one of them out of cluster.expect`,
    );
  if (cluster !== null && cluster !== first.cluster.name)
    return wait(`${first.node} is a member of ${first.cluster.name}, but cluster.name is ${cluster}`);
  if (!members.some(({ isKnown }) => isKnown)) return { kind: "join", through: first.node };
  const waitMs = Math.max(...members.map((member) => member.waitMs));
  if (waitMs === 0) return { kind: "replace", through: first.node };
  return wait(
    `${self} is already a member of ${first.cluster.name}, and was seen recently. If its data directory was emptied, it rejoins after ${Math.ceil(waitMs / 1_000)} s; if another node has this name, give this one a node.id of its own`,
  );
}

function named({ cluster }: ResponseIn<"member">): string {
  return `${cluster.name} (${cluster.id})`;
}

/** Waits unless every response is a clear "I know of no cluster". */
function waitIfUnclear(situation: Situation): Decision | null {
  const { answers, expected } = situation;
  for (const [name, response] of answers) {
    if (!response) continue;
    if (response.state === "unable") return wait(`${name} can't let this node in yet: ${response.why}`);
    if (response.state === "other-time")
      return wait(`the clock of ${name} differs from this node's by more than a minute: correct it`);
  }
  const silent = [...answers].filter(([, response]) => !response).map(([name]) => name);
  if (silent.length > 0)
    return wait(
      situation.whySilent ??
        `no response from ${silent.join(", ")}: start ${silent.length === 1 ? "it" : "them"}, check the addresses in cluster.expect, and give all nodes the same secret in cluster.secret_file, if any`,
    );
  const other = responsesIn(situation, "none").find(({ expects }) => expects.join() !== expected.join());
  if (!other) return null;
  // A node lists only the expected nodes whose names it has learned.
  const unknown = expected.filter((name) => !other.expects.includes(name));
  if (expected.filter((name) => !unknown.includes(name)).join() === other.expects.join())
    return wait(
      `waiting for ${other.node} to hear from ${unknown.join(", ")}. If this lasts, check cluster.expect at ${other.node}`,
    );
  return wait(
    `${other.node} expects ${other.expects.join(", ") || "nobody"}, and this node ${expected.join(", ")}: cluster.expect must have the same order on all nodes that bootstrap a cluster`,
  );
}

function decideBootstrap(situation: Situation): Decision {
  const { self, expected, before, startsNewCluster, objection } = situation;
  if (!expected.includes(self))
    return wait(
      `none of ${expected.join(", ")} knows of a cluster yet, and ${self} isn't one of them, so it doesn't bootstrap one`,
    );
  const emptied = responsesIn(situation, "none").find((response) => response.before !== null);
  const lost = before ?? emptied?.before ?? null;
  if (lost !== null && !startsNewCluster)
    return wait(
      `${before === null ? emptied?.node : self} was a member of ${lost}, and no node of that cluster responds. If its disk isn't mounted, mount it. If the data is lost, restore a backup, or start ${expected[0]} once with --anew to bootstrap a new cluster`,
    );
  if (expected[0] !== self) return wait(`waiting for ${expected[0]} to bootstrap the cluster`);
  if (startsNewCluster) return { kind: "found" };
  if (objection === undefined) return { kind: "look-back" };
  return objection === null ? { kind: "found" } : wait(objection);
}

function wait(why: string): Decision {
  return { kind: "wait", why };
}
