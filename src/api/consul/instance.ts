import { z } from "zod";
import { compareHlc, type Row } from "../../../crdt/index.ts";
import { type PlainOp, storedIn } from "../../db/api.ts";
import { utf8 } from "../../kernel/bytes.ts";

// The stored form of a service instance: one register with all its checks. In a map, a changed check would survive a concurrent
// deregistration.

export const BUCKET = "services";
export const CHECKS_MAX = 8;

export const STATUSES = ["passing", "warning", "critical"] as const;
export type Status = (typeof STATUSES)[number];

/** Consul raises `DeregisterCriticalServiceAfter` to this minimum, so that an instance isn't removed while it starts. */
export const REMOVE_AFTER_MS_MIN = 60_000;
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
  /** The instance is removed when this check has been critical for this long. */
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

/** Instances that earlier releases stored don't have the optional fields. */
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

/** The record's key. Service names are case-insensitive, as in DNS. */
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

/** Maintenance is a check that is always critical, as with Consul. */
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

/** Identifies an instance regardless of its owner. Two nodes may own it, if a client registered at both or both sides of a network
 *  partition kept it. */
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
    return null; // not JSON
  }
}

const isSameList = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((item, at) => item === b[at]);

/** Returns the new version of an instance, reusing the previous version's tags and metadata if they are equal. They are most of an
 *  instance's size, and a new copy for each change of a check would make garbage collection slow. */
export function sharingWith(previous: Instance | undefined, current: Instance | null): Instance | null {
  if (!previous || !current) return current;
  const isSameMeta = isSameList(Object.entries(previous.meta).flat(), Object.entries(current.meta).flat());
  return {
    ...current,
    ...(isSameList(previous.tags, current.tags) && { tags: previous.tags }),
    ...(isSameMeta && { meta: previous.meta }),
  };
}

/** @param current as `sharingWith` returned it */
export function isSameInstance(previous: Instance | null, current: Instance | null): boolean {
  if (!previous || !current) return previous === current;
  const restOf = (instance: Instance): string => JSON.stringify({ ...instance, tags: null, meta: null });
  return previous.tags === current.tags && previous.meta === current.meta && restOf(previous) === restOf(current);
}
