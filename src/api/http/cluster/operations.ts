import { check, DELETION_KEPT_MS, type View, vectorView } from "../../../db/api.ts";
import { InputError, present } from "../../../kernel/assert.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { PartitionStatus, RepairProgress, ReplicaStatus } from "../../../replica/api.ts";
import { replicasOf } from "../../health/shards.ts";
import { checkType, readJson } from "../../listener/body.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, noteAct, rfc3339 } from "../handler/api.ts";
import { networkSchema } from "../handler/schemas.ts";
import { deletionView } from "../records/deleting.ts";
import { contextOf } from "../request/context.ts";
import { operationOf } from "./decommission.ts";

// The handlers for repairs and other long operations, for partitions, and for the simulated network of dev mode.

/** `POST /cluster/repair`: responds with 202 and the location of the progress. */
export function startRepair(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  for (const replica of replicasOf(api)) replica.repair();
  const progress = present(progressOf(api), "a repair has just begun");
  noteAct(api, call, "repair", { operation: progress.id });
  const headers = { location: `/v1/operations/${progress.id}` };
  return jsonResponse(api, call, repairView(api, progress), { status: 202, headers });
}

/** `GET /cluster/repair`: the progress of the last repair. */
export function repairStatus(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const progress = progressOf(api);
  if (!progress)
    throw new ProblemError("not-found", "no repair ran since this node started: POST /cluster/repair starts one");
  return jsonResponse(api, call, repairView(api, progress));
}

/** `GET /v1/operations/{id}`: a repair at this node, a deletion, or the drain of any member. */
export async function getOperation(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const { knowsCluster } = call.caller;
  const drain = knowsCluster && operationOf(api, id);
  if (drain) return jsonResponse(api, call, drain);
  const deletion = await api.db.ranges.deletion(contextOf(call), id);
  if (deletion) return jsonResponse(api, call, deletionView(deletion));
  const progress = progressOf(api);
  if (!knowsCluster || progress?.id !== id)
    throw new ProblemError(
      "not-found",
      `no such operation: a finished deletion is kept for ${DELETION_KEPT_MS / 86_400_000} days, and a repair is known only at its node, until the next repair or restart`,
    );
  return jsonResponse(api, call, repairView(api, progress));
}

/** The combined progress of the last repair over all replicas of this node. */
function progressOf(api: Api): RepairProgress | null {
  const [first, ...others] = replicasOf(api).map((replica) => replica.repairProgress());
  return others.reduce((sum, progress) => (sum && progress ? combine(sum, progress) : sum), first ?? null);
}

function combine(a: RepairProgress, b: RepairProgress): RepairProgress {
  const state =
    (["running", "failed"] as const).find((candidate) => a.state === candidate || b.state === candidate) ?? "done";
  const counts = ["partitionsDone", "partitionsTotal", "damagedLeaves", "healedLeaves", "repairedRows"] as const;
  return {
    ...a,
    ...Object.fromEntries(counts.map((name) => [name, a[name] + b[name]])),
    state,
    finishedMs: state === "running" ? null : Math.max(a.finishedMs ?? 0, b.finishedMs ?? 0),
    problems: [...a.problems, ...b.problems],
  };
}

/** What a repair can't find, even if it succeeds. */
function unrepaired({ replica }: Api): string {
  const others = replica.owners.others.map(({ id }) => id);
  return others.length === 0
    ? "no other node has a copy: what is lost here as a whole isn't noticed, and what is damaged can't be healed"
    : `only ${replica.node}'s own rows were checked: run it at ${others.join(", ")} for theirs`;
}

function repairView(api: Api, progress: RepairProgress): View {
  const { id, state, startedMs, finishedMs, problems } = progress;
  return {
    id,
    kind: "repair",
    state,
    started: rfc3339(startedMs),
    finished: finishedMs === null ? null : rfc3339(finishedMs),
    progress: { done: progress.partitionsDone, total: progress.partitionsTotal, unit: "partitions" },
    damagedLeaves: progress.damagedLeaves,
    healedLeaves: progress.healedLeaves,
    repairedRows: progress.repairedRows,
    problems,
    note: unrepaired(api),
  };
}

// ---- partitions

/** `GET /v1/partitions`. */
export function listPartitions(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const status = api.replica.status();
  return jsonResponse(api, call, { partitions: status.partitions.map((partition) => partitionView(api, partition)) });
}

export function getPartition(api: Api, call: HttpRequest, id: string): Response {
  checkParameters(parseQuery(call.search), []);
  const status: ReplicaStatus = api.replica.status();
  const partition = status.partitions.find((candidate) => String(candidate.partition) === id);
  if (!partition) throw new ProblemError("not-found", `there are partitions 0 to ${status.partitions.length - 1}`);
  return jsonResponse(api, call, partitionView(api, partition));
}

function partitionView(api: Api, partition: PartitionStatus): View {
  return {
    partition: partition.partition,
    bits: api.replica.layout.partitionBits,
    owners: api.replica.owners.all.map(({ id }) => id),
    records: partition.records,
    digest: partition.digest,
    vector: vectorView(partition.vector),
    floor: vectorView(partition.floor),
    damagedLeaves: partition.damagedLeaves,
  };
}

// ---- dev mode

function devNetwork(api: Api): NonNullable<Api["network"]> {
  if (!api.config.dev || !api.network) throw new ProblemError("not-found", "this call is offered in dev mode only");
  return api.network;
}

/** `GET /v1/dev/network`: the simulated faults of this node's network. */
export function getNetwork(api: Api, call: HttpRequest): Response {
  const network = devNetwork(api);
  checkParameters(parseQuery(call.search), []);
  return networkResponse(api, call, network);
}

/** `PUT /v1/dev/network`: replaces all rules at once; {} removes all faults. */
export async function putNetwork(api: Api, call: HttpRequest): Promise<Response> {
  const network = devNetwork(api);
  checkParameters(parseQuery(call.search), []);
  checkType(call, ["application/json"]);
  const { cut, delayMs, lossPercent } = check(
    networkSchema,
    await readJson(call, MAX_RULES_BYTES),
    "bad-network-rules",
  );
  const selfCut = cut?.find(([a, b]) => a === b);
  if (selfCut) throw new InputError("bad-network-rules", `a cut is between two regions, not ${selfCut.join(" and ")}`);
  const known = new Set<string>(api.replica.owners.regions.values());
  for (const region of (cut ?? []).flat())
    if (!known.has(region))
      throw new ProblemError(
        "unknown-region",
        `there is no region ${JSON.stringify(region.slice(0, 40))}; there are ${[...known].join(", ")}`,
      );
  network.apply({ cut: cut ?? [], delayMs: delayMs ?? {}, lossPercent: lossPercent ?? 0 });
  return networkResponse(api, call, network);
}

const MAX_RULES_BYTES = 65_536;

function networkResponse(api: Api, call: HttpRequest, network: NonNullable<Api["network"]>): Response {
  const { cut, delayMs, lossPercent } = network.rules();
  const loss: View = typeof lossPercent === "number" ? lossPercent : new Map(Object.entries(lossPercent));
  return jsonResponse(api, call, { cut, delayMs: new Map(Object.entries(delayMs)), lossPercent: loss });
}
