// Looks for a planted bug of the CRDT rules with laws and random schedules. The runner starts this program in its patched copy.

import type { Law } from "../../crdt/contract.test-kit.ts";
import { lawsOf } from "../../crdt/contract.test-kit.ts";
import { kernelLaws } from "../crdt/kernel-laws.ts";
import { lawTools, subjects } from "../crdt/law-subjects.ts";
import { partitionLaws } from "../crdt/partition-laws.ts";
import { ALL_BUT_TRACELESS, search } from "../crdt/partition-search.ts";
import { writeLaws } from "../crdt/write-laws.ts";
import type { LawGroup, RulesFinder } from "./mutant.ts";

const GROUPS: readonly LawGroup[] = ["partition", "write", "map", "counter", "set", "register", "flag", "kernel"];

export interface Order {
  readonly finder: RulesFinder;
  readonly others: boolean;
  readonly budgetMs: number;
}

/** Who found something and what, or null. */
export async function find({ finder, others, budgetMs }: Order): Promise<string | null> {
  const before = process.cpuUsage();
  const isOver = (): boolean => process.cpuUsage(before).user > 1000 * budgetMs;
  const rest: RulesFinder[] = [
    ...GROUPS.map((laws) => ({ laws })),
    { env: "all" },
    { env: ["traceless", "restart", "retention", "loss", "cuts"] },
  ];
  for (const next of others ? [finder, ...rest] : [finder]) {
    if (isOver()) return null;
    const by = "laws" in next ? await brokenLaw(next.laws) : violated(next, isOver);
    if (by) return by;
  }
  return null;
}

async function brokenLaw(group: LawGroup): Promise<string | null> {
  for (const law of lawsIn(group))
    try {
      await law.check(400, { seed: 1, endOnFailure: true });
    } catch {
      return `law: ${law.claim}`; // whatever it threw: the law is broken
    }
  return null;
}

function lawsIn(group: LawGroup): readonly Law[] {
  if (group === "kernel") return kernelLaws;
  if (group === "partition") return partitionLaws;
  return group === "write" ? writeLaws : lawsOf(subjects[group], lawTools);
}

function violated(finder: Extract<RulesFinder, { env: unknown }>, isOver: () => boolean): string | null {
  const faults = finder.env === "all" ? ALL_BUT_TRACELESS : finder.env;
  const nodes = finder.nodes === undefined ? {} : { nodes: finder.nodes };
  const found = search({
    faults,
    schedules: 60_000,
    seed: 1,
    from: finder.from ?? 0,
    isOver,
    explains: false,
    ...nodes,
  });
  return found && `world: ${found.kind} (schedule ${found.schedule})`;
}

console.log(JSON.stringify(await find(JSON.parse(process.argv[2] ?? "") as Order)));
