import type { Plan } from "../../cluster/backup/restore/plan.ts";
import { type Consent, requireConsent } from "../output/consent.ts";
import { formatCount } from "../output/format.ts";
import type { Changes } from "./plan.ts";

// The effects of a restore that need consent. A restore collects them, and asks once before it writes anything.

/** Throws unless the operator agrees. @param effects each one continues the words "this restore" */
export async function confirmEffects(
  options: Consent & { readonly dryRun?: boolean },
  effects: readonly string[],
): Promise<void> {
  if (effects.length > 0 && !options.dryRun) await requireConsent(options, `this restore ${effects.join(", and ")}`);
}

/** How many records of the live cluster lose their current value. */
export function replacedCount({ counts }: Pick<Changes, "counts">): number {
  return counts["set back"] + counts.delete;
}

/** The effects of `restore --bucket` on records. */
export function effectsOf({ counts, madePublic, counters }: Changes): string[] {
  const effects: readonly (readonly [number, string])[] = [
    [counts["set back"], `overwrites ${formatCount(counts["set back"])} records`],
    [counts.delete, `deletes ${formatCount(counts.delete)} records`],
    [madePublic.count, `makes objects public again (${madePublic})`],
    [counters.count, `resets counters with bounds, so what was taken since then can be taken again (${counters})`],
  ];
  return effects.flatMap(([count, effect]) => (count > 0 ? [effect] : []));
}

/** A restore of whole replicas copies access lists without reading them, so it can't tell which objects are public. */
export function publicObjectsEffects(plans: readonly Pick<Plan, "atMs" | "hasChunks">[]): string[] {
  return plans.some(({ atMs, hasChunks }) => hasChunks && Number.isFinite(atMs))
    ? ["makes objects that were public at that time public again, even if they were closed later"]
    : [];
}
