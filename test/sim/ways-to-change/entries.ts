import type { Command } from "commander";
import { batchSchema } from "../../../src/api/http/handler/schemas.ts";
// A node loads this module on demand, and Vite's loader can't run inside a simulation.
import "../../../src/api/http/openapi.ts";
import { KEY_COMMANDS } from "../../../src/api/redis/key-commands/table.ts";
import { PROGRAM_COMMANDS } from "../../../src/api/redis/programs/table.ts";
import { BUCKET_HANDLERS, OBJECT_HANDLERS } from "../../../src/api/s3/operations/dispatch.ts";
import { makeProgram } from "../../../src/cli/program.ts";
import { BUCKET } from "../serial-order/clients.ts";
import { connected } from "./changes.ts";
import { type Clients, PROGRAM_PARTS, send } from "./clients.ts";

// The product's own lists of its entry points. Each entry has a row in ways.ts, or is listed here with a reason.

interface OpenApi {
  readonly paths: Record<string, Record<string, { readonly operationId: string }>>;
  readonly components: { readonly schemas: { readonly Op: { readonly discriminator: { readonly mapping: object } } } };
}

const named = (list: string, names: readonly string[]): string[] => names.map((name) => `${list} ${name}`);

function methodsOf(object: object): string[] {
  const holders = [object, Object.getPrototypeOf(object)].filter((holder) => holder !== Object.prototype);
  return holders
    .flatMap((holder) => Object.entries(Object.getOwnPropertyDescriptors(holder)))
    .filter(([name, { value }]) => typeof value === "function" && name !== "constructor")
    .map(([name]) => name);
}

/** The commands whose subcommands are entries of their own. */
const RECORD_COMMANDS = ["kv", "hold", "doc", "conflicts"];

function namesOf(command: Command): string[] {
  return RECORD_COMMANDS.includes(command.name())
    ? named(command.name(), command.commands.flatMap(namesOf))
    : [command.name()];
}

export async function productEntries(clients: Clients): Promise<string[]> {
  const { paths, components }: OpenApi = JSON.parse((await send(clients, "GET /openapi.json")).text);
  const routes = Object.values(paths).flatMap((methods) => Object.entries(methods));
  const writing = (handlers: object): string[] => Object.keys(handlers).filter((name) => !/^(?:GET|HEAD)/.test(name));
  const bucket = connected(clients).bucket(BUCKET);
  const { copy } = clients.phone;
  const lists: Record<string, readonly string[]> = {
    http: routes.filter(([method]) => method !== "get").map(([, { operationId }]) => operationId),
    op: Object.keys(components.schemas.Op.discriminator.mapping),
    batch: batchSchema.shape.items.element.options.map(({ shape }) => shape.action.value),
    redis: [...KEY_COMMANDS, ...PROGRAM_COMMANDS].filter(([, { isWrite }]) => isWrite).map(([name]) => name),
    "s3 bucket": writing(BUCKET_HANDLERS),
    "s3 object": writing(OBJECT_HANDLERS),
    client: methodsOf(connected(clients)),
    bucket: methodsOf(bucket),
    record: methodsOf(bucket.at("key")),
    offline: methodsOf(copy),
    "offline record": methodsOf(copy.at("dev-status")),
    cli: makeProgram(PROGRAM_PARTS).commands.flatMap(namesOf),
  };
  return Object.entries(lists).flatMap(([list, names]) => named(list, names));
}

/** @param names with commas between them */
const listed = (list: string, names: string): string[] => named(list, names.trim().split(/,\s+/));

/** The entries without a row, by the reason. */
export const WITHOUT_ROW: Readonly<Record<string, readonly string[]>> = {
  "only reads, or returns a handle": [
    ...listed("http", "query, simulatePolicy, trySchema, tryRole"),
    ...listed("batch", "get"),
    ...listed("client", "withSession, bucket"),
    ...listed("bucket", "source, at, getAll, entries, changes, watch"),
    ...listed("record", "get, download"),
    ...listed("offline", "at, entries, unreadable, arrived, onChange"),
    ...listed("offline record", "download"),
    ...listed("cli kv", "get, ls, buckets"),
    ...listed("cli doc", "get, history, watch"),
    ...listed("cli conflicts", "ls, show"),
    ...listed(
      "cli",
      `version, alarms, status, health, wait, members, rtt, reach, audit, export, query, explain, history, services,
       debug`,
    ),
  ],
  "passes on a request that has a row": ["client send", "redis evalsha", "offline retry", "cli tour"],
  "changes an unfinished upload, or the device": [
    ...listed("http", "deleteUpload"),
    ...listed("s3 object", "POST uploads, PUT uploadId, DELETE uploadId"),
    ...listed("offline", "close, remove"),
  ],
  "removes a whole bucket": ["http dropBucket", "http destroyBucketKey", "s3 bucket DELETE"],
  "changes only the records of Starling's own locks and key server": [
    ...listed("http", "acquireLock, renewLock, releaseLock"),
    ...listed("cli", "lock, pgp"),
  ],
  "changes settings or access, and no stored value": [
    ...listed(
      "http",
      `putTable, deleteTable, putAutopilot, putText, deleteText, putPolicyOfCluster, putPolicy, deletePolicy,
       putBucketSettings, deleteBucketSettings, cancelDrop, putBucketKey, putDefaultKey, createJoinToken,
       revokeJoinToken, putSchema, deleteSchema, changeGossipKeys, reloadSettings, putNetwork, createToken,
       renewToken, revokeToken, putRole, deleteRole, putIssuer, deleteIssuer, enableSecurity, rotateSecurity,
       finalizeSecurity, putLimits, deleteLimits, logIn, logOut, setDeclaredBucketsOnly`,
    ),
    ...listed(
      "s3 bucket",
      `PUT versioning, PUT acl, PUT cors, DELETE cors, PUT lifecycle, DELETE lifecycle, PUT ownershipControls,
       DELETE ownershipControls, PUT policy, DELETE policy, PUT publicAccessBlock, DELETE publicAccessBlock,
       PUT tagging, DELETE tagging`,
    ),
    ...listed(
      "cli",
      "config, apply, reload, keys, policy, bucket, token, role, issuer, security, limits, table, schema",
    ),
    "cli kv ttl",
  ],
  "operates the cluster, and copies stored values as they are": [
    ...listed(
      "http",
      `takeSnapshot, beginMaintenance, endMaintenance, joinCluster, inviteNode, leaveCluster, removeMember,
       drainNode, cancelDrain, decommissionNode, removeNode, cancelOperation, finalizeUpgrade, syncNow, startRepair,
       acceptLoss, reclaimStock, offerEntries, setHome, removeHome, setRouting, moveBucket, pauseMove, resumeMove,
       cancelMove, rebalance, moveShard, pauseRebalance, resumeRebalance, cancelRebalance, startBackup,
       deleteClusterNodesIdElsewhere, postClusterMaintenanceEnableElsewhere, postClusterMaintenanceDisableElsewhere`,
    ),
    ...listed(
      "cli",
      `new, dev, node, home, rebalance, move, backup, sync, repair, stock, init, join, leave, drain, decommission,
       maintenance, cluster, recover, upgrade`,
    ),
  ],
};
