import { closeSync, openSync, writeSync } from "node:fs";
import { cpuUsage, hrtime } from "node:process";
import { parseArgs } from "node:util";
import { addExcuses, type ExcuseCounts, excusesText } from "./checkers/excuses.ts";
import { PROMISES, type PromiseName } from "./customers.ts";
import { MIX_NAMES } from "./mixes.ts";
import type { Fault, Plan, PlanOptions } from "./plan.ts";
import { ALL_FAULTS } from "./plan.ts";
import { shrink } from "./shrink.ts";
import type { SimResult } from "./simulate.ts";
import { simulate } from "./simulate.ts";

const HELP = `Simulates whole clusters under faults, and checks them.
  npm run -s sim -- --seeds 1..200 [--json]     many seeds; exit code 1 if one fails
  npm run -s sim -- --seed 42 [--trace]         one seed; --trace prints the last events of each node
      --mix NAME                                the options of a mix; any other option overrides them
      --nodes N --regions N --hours H           instead of what the seed draws
      --clients N --until-ms N                  likewise; as a shrunk failure is replayed
      --faults a,b                              these, or none, instead of those that the seed draws
      --more-faults a,b                         these, beside those that the seed draws
      --heartbeat-ms N                          instead of the 1 to 15 s that the seed draws
      --shrink                                  reduces each failure, and prints the command that replays it
      --secured yes|no                          with tokens and encrypted gossip, as every fifth seed is
      --promises a,b                            customers who rely on these, on all, or on none
      --homes yes|no                            with the clients' buckets in a home, as half of the seeds have them
      --copies N                                the home has N copies in each of its regions
      --moves yes|no|reshard                    with a home and moves of the clients' bucket, as a quarter of the seeds
      --past-runs N                             the cluster has had N runs before, as one in seven seeds has thousands
      --small                                   some seconds instead of ten minutes
  npm run -s sim -- --seed 42 --trace FILE      writes every event as a line of JSON: {ms, node, kind, detail}
Mixes: ${MIX_NAMES.join(", ")}`;

/** Runs what the arguments ask for and prints lines whose form is a contract: scripts read them.
 *  Returns the exit code: 1 if a seed failed, 2 for arguments that make no sense. */
export async function campaign(args: readonly string[], print: (line: string) => void): Promise<number> {
  const asked = parse(args);
  if (typeof asked === "string") {
    print(asked);
    return asked === HELP ? 0 : 2;
  }
  const { first, last, json, trace, traceFile, plan } = asked;
  const startedNs = hrtime.bigint();
  const cpuBefore = cpuUsage();
  let failed = 0;
  let excuses: ExcuseCounts = {};
  for (let seed = first; seed <= last; seed++) {
    const result = await simulated({ seed, ...plan }, traceFile);
    if (!result.ok) failed += 1;
    excuses = addExcuses(excuses, result.excuses);
    print(json ? jsonLine(result) : textLine(result));
    if (!json && (!result.ok || trace)) print(result.report());
    if (asked.shrink && !json && !result.ok) print(await shrunkLine({ seed, ...plan }));
  }
  const seeds = last - first + 1;
  const { user, system } = cpuUsage(cpuBefore);
  const seedsPerCoreHour = Math.round((seeds * 3.6e9) / (user + system));
  const wallMs = Math.round(Number(hrtime.bigint() - startedNs) / 1e6);
  print(
    json
      ? JSON.stringify({ seeds, failed, excuses, seedsPerCoreHour, wallMs })
      : `${seeds} seeds, ${failed} failed, ${excusesText(excuses)}, ${seedsPerCoreHour} seeds per core hour, ${wallMs} ms`,
  );
  return failed > 0 ? 1 : 0;
}

async function shrunkLine(options: PlanOptions): Promise<string> {
  const { invariant, tries, isMinimal, command, result } = await shrink(options, (smaller) => simulate(smaller));
  const how = isMinimal ? "nothing smaller was found" : "more tries may find a smaller one";
  return `shrunk in ${tries} runs (${how}), ${invariant}: ${result.events} events\n${command}`;
}

async function simulated(options: PlanOptions, traceFile: string | undefined): Promise<SimResult> {
  if (traceFile === undefined) return simulate(options);
  const file = openSync(traceFile, "w");
  try {
    return await simulate(options, (event) => writeSync(file, `${JSON.stringify(event)}\n`));
  } finally {
    closeSync(file);
  }
}

interface Asked {
  readonly first: number;
  readonly last: number;
  readonly json: boolean;
  readonly trace: boolean;
  readonly shrink: boolean;
  readonly traceFile: string | undefined;
  readonly plan: Partial<PlanOptions>;
}

/** Text: what to tell instead of running. */
function parse(args: readonly string[]): Asked | string {
  const text = { type: "string" } as const;
  const flag = { type: "boolean", default: false } as const;
  const options = {
    seed: text,
    seeds: text,
    mix: text,
    nodes: text,
    regions: text,
    hours: text,
    clients: text,
    "until-ms": text,
    faults: text,
    "more-faults": text,
    "heartbeat-ms": text,
    secured: text,
    promises: text,
    homes: text,
    copies: text,
    moves: text,
    "past-runs": text,
    small: flag,
    shrink: flag,
    trace: text,
    json: flag,
    help: flag,
  };
  try {
    const { values } = parseArgs({ args: withTraceValue(args), options });
    const range = values.seeds ?? values.seed;
    if (values.help || range === undefined) return HELP;
    const [first, last] = seedsOf(range);
    const { "until-ms": until, "more-faults": more, "heartbeat-ms": heartbeat, "past-runs": past } = values;
    const plan = {
      ...(values.mix !== undefined && { mix: known("mix", "mix", MIX_NAMES, values.mix) }),
      ...(values.nodes !== undefined && { nodes: within("nodes", values.nodes, 1, 12) }),
      ...(values.regions !== undefined && { regions: within("regions", values.regions, 1, 3) }),
      ...(values.hours !== undefined && {
        busyMs: Math.round(within("hours", values.hours, 0.001, 1_000) * 3_600_000),
      }),
      ...(values.clients !== undefined && { clients: within("clients", values.clients, 1, 32) }),
      ...(until !== undefined && { untilMs: within("until-ms", until, 1, 3_600_000_000) }),
      ...(values.faults !== undefined && { faults: faultsOf(values.faults) }),
      ...(more !== undefined && { moreFaults: faultsOf(more) }),
      ...(heartbeat !== undefined && { heartbeatMs: within("heartbeat-ms", heartbeat, 100, 60_000) }),
      ...(values.secured !== undefined && { secured: isYes("secured", values.secured) }),
      ...(values.homes !== undefined && { homes: isYes("homes", values.homes) }),
      ...(values.copies !== undefined && { copies: within("copies", values.copies, 1, 9) }),
      ...(values.moves !== undefined && {
        moves: values.moves === "reshard" ? ("reshard" as const) : isYes("moves", values.moves),
      }),
      ...(values.promises !== undefined && { promises: promisesOf(values.promises) }),
      ...(past !== undefined && { pastRuns: within("past-runs", past, 0, 100_000) }),
      ...(values.small && { small: true }),
    };
    const traceFile = values.trace === "" ? undefined : values.trace;
    if (traceFile !== undefined && last > first) throw new Error("--trace FILE takes one seed");
    return { first, last, json: values.json, shrink: values.shrink, trace: values.trace === "", traceFile, plan };
  } catch (error) {
    return `${error instanceof Error ? error.message : String(error)}\n${HELP}`;
  }
}

/** `--trace` may stand alone. */
function withTraceValue(args: readonly string[]): string[] {
  return args.flatMap((arg, i) => {
    const next = args[i + 1];
    return arg === "--trace" && (next === undefined || next.startsWith("--")) ? ["--trace="] : [arg];
  });
}

function faultsOf(text: string): Fault[] {
  if (text === "none") return [];
  return text.split(",").map((name) => known("faults", "fault", ALL_FAULTS, name));
}

function promisesOf(text: string): readonly PromiseName[] {
  if (text === "all") return PROMISES;
  return text === "none" ? [] : text.split(",").map((name) => known("promises", "promise", PROMISES, name));
}

function known<T extends string>(flag: string, what: string, all: readonly T[], name: string): T {
  const found = all.find((one) => one === name.trim());
  if (!found) throw new Error(`--${flag} ${name}: no such ${what}; there are ${all.join(", ")}`);
  return found;
}

function seedsOf(text: string): [number, number] {
  const match = /^(\d{1,15})(?:\.\.(\d{1,15}))?$/.exec(text);
  const first = Number(match?.[1]);
  const last = Number(match?.[2] ?? match?.[1]);
  if (!match || last < first) throw new Error(`${text}: write seeds as A..B`);
  return [first, last];
}

function isYes(name: string, text: string): boolean {
  if (text !== "yes" && text !== "no") throw new Error(`--${name} is yes or no`);
  return text === "yes";
}

function within(name: string, text: string, min: number, max: number): number {
  const value = Number(text);
  if (!(value >= min && value <= max)) throw new Error(`--${name} is a number from ${min} to ${max}`);
  return value;
}

function jsonLine(result: SimResult): string {
  const { seed, ok, traceHash, events, virtualMs, operations, violations, plan, moves, proofs, excuses } = result;
  const [first] = violations;
  const violation = first && `${first.invariant}: ${first.text}`;
  const homes = homesOf(plan);
  return JSON.stringify({
    seed,
    ok,
    traceHash,
    events,
    virtualMs,
    operations,
    homes,
    moves,
    proofs,
    excuses,
    violation,
  });
}

function textLine({ seed, ok, traceHash, events, virtualMs, operations, plan, moves, excuses }: SimResult): string {
  const faults = [...plan.faults.keys()].join(", ") || "none";
  const figures = `${events} events, ${virtualMs} ms, ${operations} operations, ${plan.nodes.length} nodes`;
  const shards = [plan.home?.shards, plan.moves?.wide?.shards].filter(Boolean).join(" and ");
  const homes = ["no home", `a home of ${shards} shards`, `homes of ${shards} shards`][homesOf(plan)];
  return `seed ${seed} ${ok ? "ok" : "FAILED"} ${traceHash}: ${figures}, ${homes}, ${moves} moves finished, ${excusesText(excuses)}, faults: ${faults}`;
}

function homesOf({ home, moves }: Plan): number {
  return (home ? 1 : 0) + (moves?.wide ? 1 : 0);
}
