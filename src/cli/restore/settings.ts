import { isDeepStrictEqual } from "node:util";
import type { BucketView } from "../../cluster/backup/restore/restorer.ts";
import type { UncertainSettings } from "../../cluster/backup/restore/uncertain-config.ts";
import { bucketPath } from "../buckets/bucket-settings.ts";
import { CliError } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { shellWord } from "../output/shell-word.ts";
import { writeHeaders } from "../records/write-options.ts";

// Restores the settings of a bucket, which a drop removes. They are passed unchanged from one node's response to the other node's request,
// so no setting is named here.

export interface RestoredSettings {
  /** `kept`: the bucket has other settings now. `unsure`: it may have got these only after the restored time, so they are not set. */
  readonly outcome: "restored" | "kept" | "refused" | "unsure";
  /** As the backup has them. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** The command that sets them manually. */
  readonly command: string;
  /** Why the node refused them. */
  readonly reason?: string;
}

/** Gives the bucket its backed-up settings, if it has none now. Returns null if there is nothing to do or to report.
 *  @param reason the reason to store with the change; null: change nothing */
export async function restoreSettings(
  client: NodeClient,
  { bucket, version, ...all }: BucketView,
  reason: string | null,
  unsure: UncertainSettings | null = null,
): Promise<RestoredSettings | null> {
  if (version === 0) return null;
  const named = Object.entries(all).filter(([, value]) => value !== null);
  const settings = Object.fromEntries(named);
  const command = ["starling bucket create", bucket, ...flagsOf(named)].join(" ");
  try {
    const now = await client.get(bucketPath(bucket));
    if (now.version > 0) {
      const current = new Map<string, unknown>(Object.entries(now));
      const others = Object.entries(all).filter(
        ([name, value]) => !isDeepStrictEqual(current.get(name) ?? null, value),
      );
      const setting = ["starling bucket set", bucket, ...flagsOf(others)].join(" ");
      return others.length === 0 ? null : { outcome: "kept", settings, command: setting };
    }
    // A TTL that was set later, perhaps by mistake, would delete what clients write from now on.
    if (unsure?.knownBy === "later") return { outcome: "unsure", settings, command };
    if (reason !== null)
      await client.json("PUT", bucketPath(bucket), settings, {
        headers: { ...writeHeaders({ reason }), "if-match": '"0"' },
      });
    return { outcome: "restored", settings, command };
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    return { outcome: "refused", settings, command, reason: error.message };
  }
}

/** Says which backup the settings are from, if they may have been different at the restored time. */
export function unsureText({ fromMs, toMs, knownBy }: UncertainSettings): string {
  const [from, to] = [fromMs, toMs].map((atMs) => new Date(atMs).toISOString());
  if (knownBy === "none")
    return `no backup has settings of this bucket: if it got some between the backup of ${from} and its drop, set them again`;
  return (
    `the bucket's settings changed between the backups of ${from} and ${to}, and no backup says when. ` +
    `These are the ${knownBy} ones: check them before clients write`
  );
}

export function settingsText({ outcome, settings, command, reason }: RestoredSettings, isDryRun: boolean): string {
  const listed = Object.entries(settings).map(([name, value]) => `${name} ${value}`);
  if (outcome === "kept") return `the bucket has other settings now, which stay. To set them back: ${command}`;
  if (outcome === "unsure")
    return `the bucket's settings are not brought back, because it may not have had them yet. To set them: ${command}`;
  if (outcome === "refused")
    return `the bucket's settings are not brought back: ${reason}. Somebody with the right admin can run: ${command}`;
  return `the bucket's settings ${isDryRun ? "would be" : "are"} brought back: ${listed.join(", ") || "all are defaults"}`;
}

function flagsOf(settings: readonly (readonly [string, unknown])[]): string[] {
  return settings.flatMap(([name, value]) =>
    Array.isArray(value) ? value.map((item) => `--${name} ${shellWord(item)}`) : `--${name} ${value ?? "none"}`,
  );
}
