import type { Holders } from "../../../core/metadata/homes.ts";
import type { Cause } from "../../../core/metadata/rebalancing.ts";
import { allShards, holdersOf, type Shard } from "../shard-map.ts";
import { sum } from "./fair-shares.ts";
import { bytesOf, isLiving, type PlannerInputs, SHEDS_BELOW } from "./inputs.ts";
import type { Transfer } from "./planned-layout.ts";
import type { Plan } from "./planner.ts";
import { schedule } from "./schedule.ts";

// Pure: the progress of running and planned shard transfers, with an estimate of the time left, for operators.

export interface TransferProgress extends Omit<Transfer, "cause"> {
  readonly state: "copying" | "handing-over" | "planned";
  /** Null for a change that the balancer did not begin. */
  readonly cause: Cause | null;
  readonly why: string;
  readonly waits: string | null;
  readonly bytesLeft: number;
  /** Null while nothing has been copied. */
  readonly bytesPerMs: number | null;
}

export interface RebalanceProgress {
  /** The changes under way, then the planned ones in their order. */
  readonly moving: readonly TransferProgress[];
  readonly bytesLeft: number;
  /** Null while no transfer shows how fast it is. */
  readonly leftMs: number | null;
}

const HALTS = { paused: "an operator has to resume", cancelled: "the balancer pauses after a cancel" } as const;

export function progressOf(inputs: PlannerInputs, plan: Plan, wallMs: number): RebalanceProgress {
  const { state } = inputs;
  const halt = state.sharding?.halt && HALTS[state.sharding.halt.kind];
  const underWay = allShards(state).flatMap((shard) => {
    const holders = holdersOf(state, shard);
    return holders ? changeOf(inputs, shard, holders, wallMs) : [];
  });
  const planned = schedule(inputs, plan).map(
    (transfer): TransferProgress => ({
      ...transfer,
      state: "planned",
      why: whyOf(transfer),
      bytesLeft: transfer.bytes,
      bytesPerMs: null,
      waits: transfer.cause === "operator" ? transfer.waits : (halt ?? transfer.waits),
    }),
  );
  const moving = [...underWay, ...planned];
  return { moving, bytesLeft: sum(moving.map(({ bytesLeft }) => bytesLeft)), leftMs: leftMsOf(moving) };
}

function changeOf(inputs: PlannerInputs, shard: Shard, holders: Holders, wallMs: number): TransferProgress[] {
  const { change, holds } = holders;
  if (!change) return [];
  const { node, cause = null } = change;
  const report = inputs.reports.of(node)?.shards.get(shard.number);
  const unreachable = [...new Set([node, ...holds])].filter((id) => !isLiving(inputs, id));
  const waits =
    [...(report?.waits ? [report.waits] : []), ...unreachable.map((id) => `${id} is unreachable`)].join("; ") || null;
  const [from, to] = change.kind === "coming" ? [change.instead, node] : [node, null];
  const common = { shard, from, to, cause, waits, why: whyOf({ from, to, cause }) };
  if (change.kind === "going") return [{ ...common, state: "handing-over", bytes: 0, bytesLeft: 0, bytesPerMs: null }];
  const [bytes, copied] = [bytesOf(inputs.reports, shard.number, holders) ?? 0, report?.bytes ?? 0];
  const elapsedMs = wallMs - change.atMs;
  const bytesPerMs = copied > 0 && elapsedMs > 0 ? copied / elapsedMs : null;
  return [{ ...common, state: "copying", bytes, bytesLeft: bytes - copied, bytesPerMs }];
}

/** Nodes copy in parallel, so the slowest one decides. A node that hasn't begun is assumed to be as fast as the others. */
function leftMsOf(moving: readonly TransferProgress[]): number | null {
  const targets = new Set(moving.flatMap(({ to, bytesLeft }) => (to !== null && bytesLeft > 0 ? [to] : [])));
  const nodes = [...targets].map((node) => {
    const incoming = moving.filter(({ to }) => to === node);
    return {
      left: sum(incoming.map((transfer) => transfer.bytesLeft)),
      rate: sum(incoming.map((transfer) => transfer.bytesPerMs ?? 0)),
    };
  });
  if (nodes.length === 0) return 0;
  const rates = nodes.map(({ rate }) => rate).filter((rate) => rate > 0);
  if (rates.length === 0) return null;
  return Math.ceil(Math.max(...nodes.map(({ left, rate }) => left / (rate || sum(rates) / rates.length))));
}

function whyOf({ from, to, cause }: Pick<TransferProgress, "from" | "to" | "cause">): string {
  switch (cause) {
    case "missing":
      return "the shard is missing a copy";
    case "drain":
      return `${from} drains`;
    case "outside":
      return `${from} is outside the home's regions`;
    case "surplus":
      return "the shard has a copy too many";
    case "all":
      return `every node in the region of ${to} holds the home`;
    case "newcomer":
      return `${to ?? "a newcomer"} gets its share`;
    case "disk":
      return `the disk of ${from} has less than ${100 * SHEDS_BELOW} % free`;
    case "uneven":
      return `${from} has more than its share of bytes or load`;
    case "operator":
      return "an operator asked for it";
    case "load":
      return `${from} stays much busier than the other nodes of its region`;
    case null:
      return "the change was asked for by name";
  }
}
