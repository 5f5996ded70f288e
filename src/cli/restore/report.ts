import { formatCount } from "../output/format.ts";
import type { Output } from "../output/output.ts";
import type { Changes, KeySample } from "./plan.ts";
import type { Exposure } from "./protection.ts";
import { changedSettingsText, type Versioning, versioningText } from "./s3-settings.ts";
import { type RestoredSettings, settingsText } from "./settings.ts";

// What `restore --bucket` prints about its changes.

export interface Report extends Exposure {
  readonly bucket: string;
  readonly dryRun: boolean;
  readonly asOf: string;
  readonly suspects: readonly string[];
  readonly settings?: RestoredSettings;
  readonly versioning?: Versioning;
  readonly s3Settings?: readonly string[];
}

/** @param missing what the restore was asked to do and didn't. If there is any, this throws */
export function printResult(out: Output, changes: Changes, report: Report, missing: readonly string[]): void {
  const { counts, kept, documents, counters, holds, liveHolds, expired, expiredHolds, madePrivate, madePublic } =
    changes;
  const { "bring back": gone, "set back": changed, delete: later } = counts;
  const { bucket, dryRun, ...more } = report;
  const result = {
    bucket,
    dryRun,
    broughtBack: gone,
    setBack: changed,
    deleted: later,
    kept: kept.count + documents.count,
    ...more,
    expired: expired.count + expiredHolds.count,
    counters: counters.count,
    holds: holds.count,
    liveHolds: liveHolds.count,
    ...(madePrivate.count > 0 && { madePrivate: madePrivate.count }),
    ...(madePublic.count > 0 && { madePublic: madePublic.count }),
  };
  out.outcome(result, missing, () => {
    const be = dryRun ? "would be" : "are";
    out.line(
      `${formatCount(gone)} records ${be} brought back, ${formatCount(changed)} ${be} set back, ${formatCount(later)} ${be} deleted`,
    );
    noteSideEffects(out, changes, report);
  });
}

/** Describes the records and settings that should have been restored, and can't be. */
export function unrestored(
  { documents, liveHolds }: Changes,
  { settings, dryRun }: Report,
  isReplacing: boolean,
): string[] {
  return [
    ...(isReplacing && documents.count > 0 ? [documentsText(documents)] : []),
    ...(liveHolds.count > 0
      ? [`these holds stay until they end, because they have taken from counters: ${liveHolds}`]
      : []),
    ...(settings && isFailure(settings) ? [settingsText(settings, dryRun)] : []),
  ];
}

function isFailure({ outcome }: RestoredSettings): boolean {
  return outcome === "refused" || outcome === "unsure";
}

export function documentsText(documents: KeySample): string {
  return (
    `${formatCount(documents.count)} documents were changed since, and stay as they are: ${documents}. To get one as it was, delete it ` +
    "(starling kv del), and restore again with --at. That drops its later edits"
  );
}

/** Lists the records that differ from the restored point in time, or that need the operator's attention. */
export function noteSideEffects(out: Output, changes: Changes, report: Report): void {
  const { kept, counters, holds, clashes, expired, expiredHolds, madePrivate, madePublic } = changes;
  const { dryRun, suspects, settings, versioning, s3Settings } = report;
  if (expired.count > 0)
    out.note(
      `${formatCount(expired.count)} records of that time have expired since. They are not restored, and stay as they are if they were renewed: ${expired}`,
    );
  if (changes.partlyExpired.count > 0)
    out.note(`some values of these records have expired since, and are not restored: ${changes.partlyExpired}`);
  if (expiredHolds.count > 0)
    out.note(
      `these holds of that time have expired since: ${expiredHolds}. A restored counter is still missing what they had taken: give it back with \`starling kv give-back\``,
    );
  if (settings && !isFailure(settings)) out.note(settingsText(settings, dryRun));
  if (versioning) out.note(versioningText(versioning));
  if (s3Settings) out.note(changedSettingsText(s3Settings));
  if (madePrivate.count > 0)
    out.note(
      `these objects were public, and the versions that come back are private: ${madePrivate}. \`aws s3api put-object-acl --acl public-read\` opens one again`,
    );
  if (madePublic.count > 0)
    out.note(
      `${formatCount(madePublic.count)} objects ${dryRun ? "would be" : "are"} made public again, as at that time: ${madePublic}. \`aws s3api put-object-acl --acl private\` closes one`,
    );
  if (kept.count > 0)
    out.note(
      `${formatCount(kept.count)} records were changed since, and stay as they are: ${kept}. --changed sets them back`,
    );
  if (counters.count > 0)
    out.note(
      `what was taken from these counters with bounds since then can be taken again: ${counters}. They are created again, so nothing can be taken from them while a node is down or unreachable, until that node has learned of this restore. Holds that have taken from them give nothing back: when such a hold ends without being kept, use \`starling kv give-back\``,
    );
  if (holds.count > 0) out.note(`these holds come back as plain values, which give nothing back: ${holds}`);
  if (clashes.count > 0)
    out.note(
      `these records had a conflict, whose values come back with you as their author. The current policy chooses the winner. A value that the policy merges from them comes back as one more sibling. If a conflict was between two types, only the winning type comes back: ${clashes}`,
    );
  if (suspects.length > 0)
    out.note(
      `the clocks of these nodes were off, so some of their writes may have wrong timestamps: ${suspects.join(", ")}`,
    );
}
