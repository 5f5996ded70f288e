// Consistency levels: which nodes must acknowledge a write or respond to a read.

export type Amount = number | "majority" | "all";

/** How many owners must acknowledge a write or respond to a read, and where. */
export type Level =
  | { readonly among: "owners"; readonly amount: Amount }
  /** Owners in the region of the node that got the request. */
  | { readonly among: "region"; readonly amount: Amount }
  /** A majority of the owners in each region. */
  | { readonly among: "each-region" }
  /** One owner in each of that many regions, or in each of the named regions. */
  | { readonly among: "regions"; readonly regions: number | readonly string[] };

const AMOUNTS: Readonly<Record<string, Level>> = {
  quorum: { among: "owners", amount: "majority" },
  all: { among: "owners", amount: "all" },
  "local-quorum": { among: "region", amount: "majority" },
  "each-region": { among: "each-region" },
};

/** Names that other systems use: Cassandra, MongoDB, Riak. */
const ALIASES: Readonly<Record<string, string>> = {
  local: "node",
  one: "node",
  eventual: "node",
  "local-one": "node",
  any: "node",
  1: "node",
  two: "2",
  three: "3",
  majority: "quorum",
  "each-quorum": "each-region",
};

/** Turns a level's name from a request or a policy into the one spelling that we use: `LOCAL_ONE` becomes `node`. */
export function levelName(text: string): string {
  const name = text.toLowerCase().replaceAll("_", "-");
  return Object.hasOwn(ALIASES, name) ? (ALIASES[name] ?? name) : name;
}

/** Returns null if the name is not that of a level that counts owners.
 *  @param name from `levelName` */
export function levelOf(name: string): Level | null {
  if (Object.hasOwn(AMOUNTS, name)) return AMOUNTS[name] ?? null;
  const [, among, what] = /^(?:(region|regions|merge):)?([a-z0-9,-]{1,200})$/.exec(name) ?? [];
  if (what === undefined) return null;
  const amount = /^[1-9]\d{0,2}$/.test(what) ? Number(what) : null;
  if (among === "regions") return { among, regions: amount ?? what.split(",") };
  if (amount === null) return null;
  return among === "region" ? { among, amount } : { among: "owners", amount };
}

/** The levels that involve no other owners, for the parameters `w` and `r`. */
export const PLAIN_LEVELS: Readonly<Record<"w" | "r", readonly string[]>> = {
  w: ["auto", "node"],
  r: ["node", "session"],
};

/** How the levels that count owners are written. */
export const COUNTING_LEVELS: string = "2 and more, quorum, all, region:2, local-quorum, each-region, regions:2";
