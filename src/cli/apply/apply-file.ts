import type { Context } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { type Consent, requireConsent } from "../output/consent.ts";
import { orPartial } from "../output/unfinished.ts";
import { carryOut } from "./carry-out.ts";
import { itemsOf } from "./check-configuration.ts";
import { checkPlan, planFor, type Tolerance } from "./check-plan.ts";
import { devItemsOf } from "./dev-items.ts";
import { countText, showPlan, viewOf } from "./differences.ts";
import { ofKind } from "./items.ts";
import { lossesOf } from "./losses.ts";
import { readCluster } from "./read-cluster.ts";
import { inFile, readFile, textInFile } from "./read-file.ts";

// What `starling apply` does: it reads the file and the cluster, shows the plan, checks it, and carries it out.

export interface ApplyOptions extends Consent, Tolerance {
  readonly dryRun?: boolean;
  readonly check?: boolean;
  readonly prune?: boolean;
  readonly reason?: string;
}

export async function applyFile(context: Context, name: string, options: ApplyOptions): Promise<void> {
  const { out, client } = context;
  const { check = false, dryRun = false, prune = false, reason } = options;
  const file = await readFile(name);
  await inFile(file, async () => {
    const cluster = await readCluster(client);
    const declared = itemsOf(file.configuration, cluster.items);
    const trial = ofKind(cluster.items, "issuer").find(({ isOfDev }) => isOfDev);
    const isReplaced = trial !== undefined && ofKind(declared, "issuer").length > 0;
    if (isReplaced) out.note("this is a dev cluster, so its trial issuer stands in for the declared issuers");
    const items = isReplaced ? devItemsOf(declared, trial.value.url, cluster.state).items : declared;
    const plan = planFor(items, cluster, prune);
    const view = viewOf(plan);
    const report = (applied: boolean, summary: string): void =>
      out.result({ file: name, applied, ...view }, () => out.line(summary));
    if (!out.json) showPlan(out, view);
    if (plan.changes.length === 0) return report(false, `nothing to change: the cluster has what ${name} declares`);
    if (check) {
      out.result({ file: name, applied: false, ...view }, () => {});
      throw new CliError(EXIT.failed, `the cluster differs from ${name} by ${countText(view)}`);
    }
    const { steps, warnings, regionChanges } = await checkPlan(client, cluster, plan, options);
    for (const warning of warnings) out.note(`warning: ${textInFile(file, warning)}`);
    const effects = [...regionChanges, ...(await lossesOf(client, plan))];
    for (const line of effects) out.note(line);
    if (dryRun) return report(false, `${countText(view)} can be applied; nothing was changed`);
    if (effects.length > 0)
      await requireConsent(options, "these changes remove data or a guarantee, or change the regions of data");
    const applying = carryOut(context, steps, { state: cluster.state, reason });
    await orPartial(out, { file: name, applied: false, ...view }, applying);
    report(true, `applied ${countText(view)}`);
  });
}
