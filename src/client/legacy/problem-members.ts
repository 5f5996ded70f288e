// Nodes of earlier releases state some facts only in a problem's `detail`. This is the one place that reads that text,
// so that the rest of the client can decide by members.

type Problem = Readonly<Record<string, unknown>>;

const REFUSED_ITEM = /^nothing was written, for item \d+ \(.*?\) was refused: (.*)/s;

/** Adds the members that a node of this release would have sent. Members that the problem has stay as they are. */
export function withCurrentMembers(problem: Problem): Problem {
  const detail = `${problem?.detail}`;
  const [, itemDetail] = REFUSED_ITEM.exec(detail) ?? [];
  return { ...(itemDetail && { itemDetail }), ...membersIn(problem?.type, itemDetail ?? detail), ...problem };
}

function membersIn(type: unknown, detail: string): Problem {
  if (type === "out-of-bounds") return { waitsForReplication: detail.includes("until all nodes have heard") };
  if (type === "not-found" && detail.startsWith("there is no such call")) return { because: "unknown-route" };
  if (type === "bad-sql" && detail.includes("no such table")) return { because: "unknown-table" };
  // Current nodes know this field, so none of them sends such a problem.
  if (type === "bad-item" && detail.includes("retryAgeMs")) return { because: "unknown-retry-age" };
  return {};
}
