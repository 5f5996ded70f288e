import { z } from "zod";
import { compareHlc, type Row } from "../../../crdt/index.ts";
import { utf8 } from "../../core/kernel/bytes.ts";
import { type PlainOp, storedIn } from "../../db/api.ts";

// An instance of a service is one register with all its checks. In a map, a changed check would outlive a concurrent deregistration.

export const BUCKET = "services";
export const CHECKS_MAX = 8;

export const STATUSES = ["passing", "warning", "critical"] as const;
export type Status = (typeof STATUSES)[number];

/** Consul raises `DeregisterCriticalServiceAfter` to this, so that an instance outlives its own start. */
const REMOVE_AFTER_MS_MIN = 60_000;
const MAINTENANCE = "_service_maintenance:";

const ms = z.int().min(1);
const uint16 = z.int().min(0).max(65_535);

const checkSchema = z.object({
  id: z.string(),
  name: z.string(),
  notes: z.string(),
  kind: z.enum(["ttl", "http", "tcp"]),
  /** A URL, or `host:port`; empty for `ttl`. */
  target: z.string(),
  /** Proves that a caller with the right for such checks has named the target. */
  permit: z.string(),
  /** The time to live, or the time between two probes. */
  everyMs: ms,
  timeoutMs: ms,
  /** The instance is removed when this check was critical for so long. */
  removeAfterMs: ms.nullable(),
  status: z.enum(STATUSES),
  output: z.string(),
  /** When the status or the output last changed. */
  changedMs: z.number().optional(),
  /** Absent: GET. */
  method: z.literal("HEAD").optional(),
  disableRedirects: z.boolean().optional(),
});
export type Check = z.infer<typeof checkSchema>;

/** Earlier versions neither write nor read the optional fields. */
const instanceSchema = z.object({
  layout: z.literal(1),
  name: z.string(),
  id: z.string(),
  /** The owner, which alone writes the record and runs its checks. */
  node: z.string(),
  nodeAddress: z.string(),
  datacenter: z.string(),
  /** Empty: the address of the owner. */
  address: z.string(),
  port: uint16,
  tags: z.array(z.string()),
  meta: z.record(z.string(), z.string()),
  weight: uint16,
  /** Absent: 1. */
  warningWeight: uint16.optional(),
  taggedAddresses: z.record(z.string(), z.object({ address: z.string(), port: uint16 })).optional(),
  tagOverride: z.boolean().optional(),
  /** The address of the client that registered the instance. */
  host: z.string().optional(),
  /** When the registration last changed, and when it was first made if that was earlier. */
  registeredMs: z.number(),
  createdMs: z.number().optional(),
  checks: z.array(checkSchema).max(CHECKS_MAX),
});
export type Instance = z.infer<typeof instanceSchema>;

/** Names of services are the same in upper and lower case, as in DNS. */
export function keyOf({ name, node, id }: Pick<Instance, "name" | "node" | "id">): string {
  return `${name.toLowerCase()}/${node}/${id}`;
}

export function addressOf({ address, nodeAddress }: Instance): string {
  return address || nodeAddress;
}

/** The worst status of the instance's checks. */
export function statusOf({ checks }: Instance): Status {
  return STATUSES.findLast((status) => checks.some((check) => check.status === status)) ?? "passing";
}

/** For how long a check may be critical before its instance is removed. */
export function removeAfterMsOf({ removeAfterMs }: Check): number {
  return Math.max(REMOVE_AFTER_MS_MIN, removeAfterMs ?? Number.POSITIVE_INFINITY);
}

/** Maintenance is a check that is always critical, as with Consul. Earlier versions take it for a TTL that has ended. */
export function maintenanceOf({ id }: Instance, notes: string): Check {
  return {
    id: MAINTENANCE + id,
    name: "Service Maintenance Mode",
    notes,
    kind: "ttl",
    status: "critical",
    target: "",
    permit: "",
    everyMs: 1,
    timeoutMs: 1,
    removeAfterMs: null,
    output: "",
  };
}

export function isMaintenance({ id }: Check): boolean {
  return id.startsWith(MAINTENANCE);
}

/** Two nodes may own the same instance, if a client registered at both, or both sides of a cut kept it. */
export function identityOf(instance: Instance): string {
  return JSON.stringify([
    instance.datacenter,
    instance.name.toLowerCase(),
    instance.id,
    addressOf(instance),
    instance.port,
  ]);
}

/** `status` is stored for SQL, and never read back. */
export function opsToStore(instance: Instance): PlainOp[] {
  const bytes = utf8(JSON.stringify({ ...instance, status: statusOf(instance) }));
  return [{ path: [], slot: { op: "assign", contentType: "application/json", bytes } }];
}

/** Null if the record is absent, or if a client of the HTTP API wrote something else there. */
export function instanceIn(key: string, row: Row): Instance | null {
  const [latest] = storedIn(row).sort((a, b) => compareHlc(b.stamp.hlc, a.stamp.hlc));
  if (!latest) return null;
  try {
    const { data } = instanceSchema.safeParse(JSON.parse(new TextDecoder().decode(latest.bytes)));
    return data && keyOf(data) === key ? data : null;
  } catch {
    return null; // it is no JSON
  }
}

const isSameList = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((one, at) => one === b[at]);

/** A version of an instance, with the tags and metadata of the version before where they are equal. They are most of an instance, and a new
 *  copy for each change of a check would make the collection of garbage long. */
export function sharingWith(before: Instance | undefined, now: Instance | null): Instance | null {
  if (!before || !now) return now;
  const isSameMeta = isSameList(Object.entries(before.meta).flat(), Object.entries(now.meta).flat());
  return {
    ...now,
    ...(isSameList(before.tags, now.tags) && { tags: before.tags }),
    ...(isSameMeta && { meta: before.meta }),
  };
}

/** @param now as `sharingWith` returned it */
export function isSameInstance(before: Instance | null, now: Instance | null): boolean {
  if (!before || !now) return before === now;
  const restOf = (one: Instance): string => JSON.stringify({ ...one, tags: null, meta: null });
  return before.tags === now.tags && before.meta === now.meta && restOf(before) === restOf(now);
}
