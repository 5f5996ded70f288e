import type { Command } from "commander";
import { openArchive } from "../backup/archive-options.ts";
import { effectiveSettings } from "../config/config-sources.ts";
import { contextOf } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { formatCount } from "../output/format.ts";
import { askOf, lackingText, namesOf, type OpenRestoring } from "./options.ts";

/** `starling restore --offer`: gives the living cluster what only the backups have, such as the last writes of a lost node. */
export async function restoreOffer(open: OpenRestoring, self: Command): Promise<void> {
  const { out, client } = contextOf(self);
  const { archive } = await openArchive(self);
  const restoring = await open(effectiveSettings(self, true).values);
  const { lacking = [], ...offered } = await restoring.offer(archive, askOf(client));
  const { leftOut = [] } = offered;
  out.result({ ...offered, ...(lacking.length > 0 && { lackingObjects: namesOf(lacking) }) }, () => {
    out.line(
      offered.taken === 0 && leftOut.length === 0
        ? "the cluster had everything that is in the log of these backups"
        : `the cluster took ${formatCount(offered.taken)} changes that only the backups had`,
    );
    if (offered.waiting > 0)
      out.note(
        `${formatCount(offered.waiting)} changes are left out, because they depend on others that are in no log. See what is missing with ` +
          "--bucket NAME --dry-run, which also reads the rows of backups",
      );
    if (lacking.length > 0) out.note(lackingText(lacking, "no node that can be reached has either"));
    for (const reason of leftOut) out.note(reason);
  });
  if (leftOut.length > 0) throw new CliError(EXIT.failed, "some shards were left out (above)");
}
