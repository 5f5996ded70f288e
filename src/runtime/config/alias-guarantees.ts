import { levelName, PLAIN_LEVELS } from "../../kernel/consistency-levels.ts";
import { type Environment, isOn, listedFounders } from "./listed-nodes.ts";
import type { Values } from "./settings.ts";

// Checks that a node really gives the guarantees that other systems' variables promise, such as TLS or a replication factor.

export interface StartInputs {
  readonly environment: Environment;
  readonly values: Values;
  /** The node has certificates, or gets them before it serves. */
  readonly hasTls: boolean;
  /** How many members its cluster had at its last run; 0 for a new node. */
  readonly members: number;
}

/** Says why the variable's value would not hold, and what to do; null if it holds. */
export type Guarantee = (value: string, inputs: StartInputs) => string | null;

export const ENCRYPTION_STEPS =
  "put the line `* KEY` into the file of security.key_file, and run `starling bucket encrypt --all-new`";

export const encryption: Guarantee = (value) =>
  isOn(value) ? `it encrypts nothing. Unset it, ${ENCRYPTION_STEPS} before the first write` : null;

export const encryptionKey: Guarantee = (_, inputs) =>
  encryption(inputs.environment.get("ENABLE_ENCRYPTION") || "true", inputs);

export const tls: Guarantee = (value, { hasTls, members }) => {
  if (!isOn(value) || hasTls) return null;
  if (members > 0)
    return "this node's cluster has no certificates. Unset it until `starling security enable` has made them";
  return (
    "this node has no certificate. Give all nodes of CLUSTER_NODES one secret (`openssl rand -hex 32`) in the file of " +
    "cluster.secret_file (STARLING_CLUSTER_SECRET_FILE), or run `starling init --secure`, or set security.tls_cert, security.tls_key and security.tls_ca"
  );
};

export const replicationFactor: Guarantee = (value, { environment, values, members }) => {
  if (!/^[1-9]\d*$/.test(value)) return "expected a whole number, at least 1";
  const nodes = Math.max(
    members,
    listedFounders(environment).length,
    values["cluster.expect"].length,
    values["cluster.owners"]?.length ?? 0,
    values["cluster.bootstrap_expect"] ?? 1,
  );
  if (Number(value) <= nodes) return null;
  return `each node holds one copy, and this node knows of only ${nodes}. List ${value} nodes in CLUSTER_NODES, or lower it`;
};

export const replicationStrategy: Guarantee = (value, { values }) =>
  /(?<!a)sync|quorum|strong/i.test(value) && PLAIN_LEVELS.w.includes(values["consistency.write"])
    ? "writes are confirmed before other nodes have them. Set consistency.write (DEFAULT_WRITE_CONSISTENCY) to quorum or all"
    : null;

/** Other systems call a level strong if each read includes all confirmed writes. With quorums for both, that holds here. */
export function consistencyOf(level: string): string {
  return level.toLowerCase() === "strong" ? "quorum" : level;
}

export const writeLevel: Guarantee = (value, { values }) => otherLevel(value, "consistency.write", values);

export const readLevel: Guarantee = (value, { values }) =>
  value.toLowerCase() === "strong" && !["quorum", "each-region", "all"].includes(values["consistency.write"])
    ? "a read includes all confirmed writes only if consistency.write (DEFAULT_WRITE_CONSISTENCY) is quorum or all. Set that, too"
    : otherLevel(value, "consistency.read", values);

function otherLevel(value: string, setting: "consistency.write" | "consistency.read", values: Values): string | null {
  const [wanted, actual] = [levelName(consistencyOf(value)), values[setting]];
  return wanted === actual || wanted === "node" || actual === "all" ? null : `${setting} is ${actual}. Make both agree`;
}
