import { present } from "../../../src/kernel/assert.ts";
import { type Case, hasLoss, NAMES, nameOf, nameOfEvent, nameOfSteps, requestChoices, type Schedule } from "./cases.ts";
import { type History, PERMUTATIONS } from "./histories.ts";
import { SUBJECTS } from "./subjects.ts";

// Chooses the cases of a run, always the same ones, and divides them among clusters.

export interface Size {
  /** By the number of a history's steps: 1 to try each case, 7 to try every seventh, and so on. */
  readonly strides: Readonly<Record<number, number>>;
  /** The strides are this many times longer with truncated logs. */
  readonly truncatedFactor: number;
  /** Otherwise each case gets one of the six namings of the nodes. */
  readonly triesAllNames: boolean;
}

/** The cases of one cluster. */
export interface Batch {
  readonly name: string;
  readonly schedule: Schedule;
  readonly cases: readonly Case[];
}

const CASES_PER_CLUSTER = 800;
const NAMINGS = PERMUTATIONS.map((order) => order.map((at) => NAMES[at] ?? ""));

function nameOfSchedule({ events, names, truncatesLogs }: Schedule): string {
  const steps = events.length > 0 ? events.map((event) => nameOfEvent(event, names)) : ["no events"];
  return [...steps, ...(truncatesLogs ? ["truncated logs"] : [])].join(", ");
}

/** A history without a lost disk is also tried with truncated logs. */
function schedulesOf({ events }: History, names: readonly string[]): Schedule[] {
  return (hasLoss({ events }) ? [false] : [false, true]).map((truncatesLogs) => ({ events, names, truncatesLogs }));
}

function sample(histories: readonly History[], { strides, truncatedFactor }: Size): Case[] {
  const cases: Case[] = [];
  let index = 0;
  for (const history of histories) {
    const stride = strides[history.events.length + history.acceptances.length];
    if (!stride) continue;
    const schedules = schedulesOf(history, NAMES);
    for (const subject of SUBJECTS)
      for (const requests of requestChoices(history, subject)) {
        index += 1;
        for (const schedule of schedules)
          if (index % (schedule.truncatesLogs ? stride * truncatedFactor : stride) === 0)
            cases.push({ subject, history, requests, schedule });
      }
  }
  return cases;
}

function batchOf(cases: readonly Case[], names: readonly string[]): Batch {
  const schedule = { ...present(cases[0], "a batch has cases").schedule, names };
  return { name: nameOfSchedule(schedule), schedule, cases: cases.map((one) => ({ ...one, schedule })) };
}

const bySchedule = (cases: readonly Case[]): Case[][] => [
  ...Map.groupBy(cases, ({ schedule }) => nameOfSchedule(schedule)).values(),
];

export function batchesOf(histories: readonly History[], size: Size): Batch[] {
  const parts = bySchedule(sample(histories, size)).flatMap((cases) => {
    const length = Math.ceil(cases.length / CASES_PER_CLUSTER);
    return Array.from({ length }, (_, part) => cases.filter((_, at) => at % length === part));
  });
  return parts.flatMap((cases, at) =>
    NAMINGS.filter((_, naming) => size.triesAllNames || naming === at % NAMINGS.length).map((names) =>
      batchOf(cases, names),
    ),
  );
}

/** The cases with these names, as a failure prints them. Throws if the histories have no such case. */
export function batchesNamed(histories: readonly History[], names: readonly string[]): Batch[] {
  const named = names.map((name) => {
    const subject = SUBJECTS.find((candidate) => name.startsWith(`${candidate.name},`));
    for (const naming of NAMINGS)
      for (const history of histories)
        for (const schedule of schedulesOf(history, naming)) {
          if (!subject || !name.endsWith(`; ${nameOfSteps(history, schedule)}`)) continue;
          const cases = requestChoices(history, subject).map((requests) => ({ subject, history, requests, schedule }));
          const found = cases.find((one) => nameOf(one) === name);
          if (found) return found;
        }
    throw new Error(`the enumeration has no case "${name}"`);
  });
  const groups = Map.groupBy(named, ({ schedule }) => `${nameOfSchedule(schedule)} ${schedule.names}`);
  return [...groups.values()].map((cases) => batchOf(cases, cases[0]?.schedule.names ?? NAMES));
}
