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
  /** Null while no copy shows how fast it is. */
  readonly leftMs: number | null;
}

const HALTS = { paused: "an operator has to resume", cancelled: "the steward rests after a cancel" } as const;

export function progressOf(facts: PlannerInputs, plan: Plan, wallMs: number): RebalanceProgress {
  const { state } = facts;
  const halt = state.sharding?.halt && HALTS[state.sharding.halt.kind];
  const underWay = allShards(state).flatMap((shard) => {
    const holders = holdersOf(state, shard);
    return holders ? changeOf(facts, shard, holders, wallMs) : [];
  });
  const planned = schedule(facts, plan).map(
    (one): TransferProgress => ({
      ...one,
      state: "planned",
      why: whyOf(one),
      bytesLeft: one.bytes,
      bytesPerMs: null,
      waits: one.cause === "operator" ? one.waits : (halt ?? one.waits),
    }),
  );
  const moving = [...underWay, ...planned];
  return { moving, bytesLeft: sum(moving.map(({ bytesLeft }) => bytesLeft)), leftMs: leftMsOf(moving) };
}

function changeOf(facts: PlannerInputs, shard: Shard, holders: Holders, wallMs: number): TransferProgress[] {
  const { change, holds } = holders;
  if (!change) return [];
  const { node, cause = null } = change;
  const told = facts.reports.of(node)?.shards.get(shard.number);
  const silent = [...new Set([node, ...holds])].filter((one) => !isLiving(facts, one));
  const waits = [...(told?.waits ? [told.waits] : []), ...silent.map((one) => `${one} is silent`)].join("; ") || null;
  const [from, to] = change.kind === "coming" ? [change.instead, node] : [node, null];
  const common = { shard, from, to, cause, waits, why: whyOf({ from, to, cause }) };
  if (change.kind === "going") return [{ ...common, state: "handing-over", bytes: 0, bytesLeft: 0, bytesPerMs: null }];
  const [bytes, copied] = [bytesOf(facts.reports, shard.number, holders) ?? 0, told?.bytes ?? 0];
  const forMs = wallMs - change.atMs;
  const bytesPerMs = copied > 0 && forMs > 0 ? copied / forMs : null;
  return [{ ...common, state: "copying", bytes, bytesLeft: bytes - copied, bytesPerMs }];
}

/** Nodes copy side by side, so the slowest one decides. A node that hasn't begun is taken to be as fast as the others. */
function leftMsOf(moving: readonly TransferProgress[]): number | null {
  const takers = new Set(moving.flatMap(({ to, bytesLeft }) => (to !== null && bytesLeft > 0 ? [to] : [])));
  const nodes = [...takers].map((node) => {
    const its = moving.filter(({ to }) => to === node);
    return { left: sum(its.map((one) => one.bytesLeft)), rate: sum(its.map((one) => one.bytesPerMs ?? 0)) };
  });
  if (nodes.length === 0) return 0;
  const rates = nodes.map(({ rate }) => rate).filter((rate) => rate > 0);
  if (rates.length === 0) return null;
  return Math.ceil(Math.max(...nodes.map(({ left, rate }) => left / (rate || sum(rates) / rates.length))));
}

function whyOf({ from, to, cause }: Pick<TransferProgress, "from" | "to" | "cause">): string {
  switch (cause) {
    case "missing":
      return "the shard lacks a copy";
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
