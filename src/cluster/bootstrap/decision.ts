import type { BootstrapResponse } from "./messages.ts";

// The pure decision of cluster bootstrap: found, join or wait. It keeps nodes that start together from founding two clusters.

/** What a node with an empty data directory knows. */
export interface Situation {
  readonly self: string;
  /** The name that the cluster must have; null: any. */
  readonly cluster: string | null;
  /** The nodes that `cluster.expect` names, in its order. */
  readonly expected: readonly string[];
  /** What the others said in this round; null: nothing. Absent: not asked yet. */
  readonly answers: ReadonlyMap<string, BootstrapResponse | null>;
  /** The cluster that this node was a member of before its data directory was emptied. */
  readonly before: string | null;
  /** An operator wants a new cluster, although there was one before. */
  readonly isAnew: boolean;
  /** What else speaks against founding a cluster, such as a backup of an earlier one. Null: nothing; undefined: not looked for yet. */
  readonly objection: string | null | undefined;
  /** What to say about a missing answer, if the other node is known to run. */
  readonly whySilent?: string | undefined;
}

export type Decision =
  | { readonly kind: "ask"; readonly whom: readonly string[] }
  | { readonly kind: "join"; readonly through: string }
  /** Joins in the place of this node's old self, which has lost its disk. */
  | { readonly kind: "replace"; readonly through: string }
  /** Looks for what speaks against founding a cluster. */
  | { readonly kind: "look-back" }
  | { readonly kind: "found" }
  | { readonly kind: "wait"; readonly why: string };

/** Decides how a node gets a cluster. These promises hold as long as all nodes have the same list:
 *  - A node founds a cluster only if it is the first on the list, and all others have answered in this round that they know of none.
 *  - If anybody knows of a cluster, the node joins that one, or waits. */
export function decide(situation: Situation): Decision {
  const { self, expected, answers } = situation;
  const unasked = expected.filter((name) => name !== self && !answers.has(name));
  if (unasked.length > 0) return { kind: "ask", whom: unasked };
  return wrongAddress(situation) ?? joining(situation) ?? doubt(situation) ?? founding(situation);
}

type Said<S extends BootstrapResponse["state"]> = Extract<BootstrapResponse, { state: S }>;

function saying<S extends BootstrapResponse["state"]>({ answers }: Situation, state: S): Said<S>[] {
  return [...answers.values()].filter((answer): answer is Said<S> => answer?.state === state);
}

function wrongAddress({ answers }: Situation): Decision | null {
  const wrong = [...answers].find(([name, answer]) => answer && answer.node !== name);
  return wrong
    ? wait(`at the address of ${wrong[0]} in cluster.expect, ${wrong[1]?.node} answers: correct the address`)
    : null;
}

function joining(situation: Situation): Decision | null {
  const { self, cluster } = situation;
  const members = saying(situation, "member");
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
    `${self} is a member of ${first.cluster.name} already, and was heard of lately. If its data directory was emptied, it takes its place again after ${Math.ceil(waitMs / 1_000)} s; if another node has this name, give this one a node.id of its own`,
  );
}

function named({ cluster }: Said<"member">): string {
  return `${cluster.name} (${cluster.id})`;
}

/** Anything that isn't a clear "I know of no cluster". */
function doubt(situation: Situation): Decision | null {
  const { answers, expected } = situation;
  for (const [name, answer] of answers) {
    if (!answer) continue;
    if (answer.state === "unable") return wait(`${name} can't let this node in yet: ${answer.why}`);
    if (answer.state === "other-time")
      return wait(`the clock of ${name} differs from this node's by more than a minute: correct it`);
  }
  const silent = [...answers].filter(([, answer]) => !answer).map(([name]) => name);
  if (silent.length > 0)
    return wait(
      situation.whySilent ??
        `no answer from ${silent.join(", ")}: start ${silent.length === 1 ? "it" : "them"}, check the addresses in cluster.expect, and give all nodes the same secret in cluster.secret_file, if any`,
    );
  const other = saying(situation, "none").find(({ expects }) => expects.join() !== expected.join());
  if (!other) return null;
  // A node names only those of its list that have told it their names.
  const unheard = expected.filter((name) => !other.expects.includes(name));
  if (expected.filter((name) => !unheard.includes(name)).join() === other.expects.join())
    return wait(
      `waiting for ${other.node} to hear from ${unheard.join(", ")}. If this lasts, check cluster.expect at ${other.node}`,
    );
  return wait(
    `${other.node} expects ${other.expects.join(", ") || "nobody"}, and this node ${expected.join(", ")}: cluster.expect must have the same order on all nodes that found a cluster`,
  );
}

function founding(situation: Situation): Decision {
  const { self, expected, before, isAnew, objection } = situation;
  if (!expected.includes(self))
    return wait(
      `none of ${expected.join(", ")} knows of a cluster yet, and ${self} isn't one of them, so it founds none`,
    );
  const emptied = saying(situation, "none").find((answer) => answer.before !== null);
  const lost = before ?? emptied?.before ?? null;
  if (lost !== null && !isAnew)
    return wait(
      `${before === null ? emptied?.node : self} was a member of ${lost}, and no node of that cluster answers. If its disk isn't mounted, mount it. If the data is lost, restore a backup, or start ${expected[0]} once with --anew to found another cluster`,
    );
  if (expected[0] !== self) return wait(`waiting for ${expected[0]} to found the cluster`);
  if (isAnew) return { kind: "found" };
  if (objection === undefined) return { kind: "look-back" };
  return objection === null ? { kind: "found" } : wait(objection);
}

function wait(why: string): Decision {
  return { kind: "wait", why };
}
