import { join, resolve } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import type { ObjectRecord } from "../../cluster/backup/restore/objects.ts";
import type { BackupRestorer, Past, Scope } from "../../cluster/backup/restore/restorer.ts";
import type { UncertainSettings } from "../../cluster/backup/restore/uncertain-config.ts";
import { type Home, homeOf } from "../../core/metadata/homes.ts";
import { RESTORED } from "../../kernel/restore-reason.ts";
import { type Body, BUCKET_KEY, OWN_KEYS } from "../../storage/blobs/manifest.ts";
import { type OpenedArchive, openArchive } from "../backup/archive-options.ts";
import { backUp } from "../backup/backup-now.ts";
import { effectiveSettings } from "../config/config-sources.ts";
import { type Context, contextOf } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { Ended } from "../framework/signals.ts";
import { inTemporaryDirectory } from "../framework/temporary.ts";
import { formatCount } from "../output/format.ts";
import { preview } from "../output/output.ts";
import { BodyEncryptor, withoutPlainBodies } from "./body-encryptor.ts";
import { confirmEffects, effectsOf, replacedCount } from "./effects.ts";
import { columnsOf, type Difference, differences, type ExportLine, isSame } from "./export-diff.ts";
import { coverMoment } from "./fresh-backup.ts";
import { expiryCheck } from "./lifecycle.ts";
import { withoutEncryption } from "./line-bodies.ts";
import { catchUpWith, liveLines } from "./live-cluster.ts";
import { type NamedSets, type Returning, ReturningMembers } from "./memberships.ts";
import {
  asOfText,
  missingObjectsText,
  noteMoment,
  type OpenRestoring,
  type RestoreOptions,
  requestSenderOf,
  timeOf,
} from "./options.ts";
import { type Changes, isReplacing, KeySample, RestorePlan } from "./plan.ts";
import { pastOf } from "./point-in-time.ts";
import { withLivePolicies } from "./policies.ts";
import {
  checkMemberships,
  checkRegions,
  type Exposure,
  effectsOfExposure,
  fetchLiveSets,
  isEncryptedNow,
  reopenIfDropped,
} from "./protection.ts";
import { documentsText, noteSideEffects, printResult, type Report, unrestored } from "./report.ts";
import { bucketRecordOf, changedSettings, changedVersioning, reopensBucket, type Versioning } from "./s3-settings.ts";
import { restoreSettings, unsureText } from "./settings.ts";
import { DELETES_NOTHING, type Outcome, PartlyWritten, predictRefusals, writeChanges } from "./writes.ts";

/** One run of `restore --bucket`. */
interface Job extends Context, Pick<OpenedArchive, "archive" | "places" | "cluster"> {
  readonly options: RestoreOptions & { readonly bucket: string };
  readonly restoring: BackupRestorer;
}

interface PlannedJob extends Job {
  readonly asOf: string;
  readonly unsure: UncertainSettings | null;
  readonly home: Home | null;
  /** Why the backups may be missing writes from before the point in time; empty if they have all. */
  readonly uncovered: readonly string[];
}

interface Compared {
  readonly changes: Changes;
  /** The records to write that refer to chunks. */
  readonly objects: readonly ObjectRecord[];
  readonly members: Returning;
  readonly s3Settings: readonly string[];
  /** True if the bucket comes back with settings that allow public reading. */
  readonly isReopened: boolean;
  readonly versioning: Versioning | null;
}

/** How a plan treats the records that refer to chunks. */
interface ObjectRules {
  readonly leftOut?: ReadonlySet<ObjectRecord>;
  readonly bodyFor?: ((object: ObjectRecord, body: Body) => Body) | undefined;
}

/** How long the called node may take to catch up with the other nodes. */
const JOIN_MS = 10_000;
const FORBIDDEN = 403;
const NOT_WRITTEN: Outcome = { differing: [], refusal: null };

/** `starling restore --bucket`: restores records into the live cluster, as new writes. */
export async function restoreBucket(open: OpenRestoring, options: Job["options"], self: Command): Promise<void> {
  if (options.record === "")
    throw new CliError(EXIT.usage, "--record needs a key, and a key is not empty. Nothing is written");
  const atMs = timeOf(options, Date.now());
  const { archive, places, cluster } = await openArchive(self);
  const restoring = await open(effectiveSettings(self, true).values);
  const job = { ...contextOf(self), options, restoring, archive, places, cluster };
  const uncovered = await ensureFreshBackup(job, atMs);
  const plans = await withLivePolicies(
    job.client,
    options.bucket,
    await restoring.planBucket(archive, atMs, options.bucket),
  );
  const newestMs = Math.min(...plans.map((plan) => plan.newestMs));
  noteMoment(job.out, atMs, newestMs);
  const unsure = plans[0]?.unsureSettings ?? null;
  const home = plans[0] ? homeOf(plans[0].state, options.bucket) : null;
  const asOf = asOfText(atMs, newestMs);
  try {
    await inTemporaryDirectory("starling-restore-", async (dir) => {
      const past = await pastOf(restoring, plans, scopeOf(options), dir);
      await bringBack({ ...job, asOf, unsure, home, uncovered }, past, dir).finally(() => past.stop());
    });
  } catch (error) {
    if (error instanceof PartlyWritten) {
      const missing = [...error.lines, "the restore may have written a part of the records: repeat it"];
      job.out.partial({ bucket: options.bucket, dryRun: false, asOf }, missing, () => {}, error.exitCode);
    }
    if (error instanceof Ended && !options.dryRun)
      job.out.note("the restore was interrupted, and may have written a part of the records: repeat it");
    throw error;
  }
}

function scopeOf({ bucket, record, prefix = "" }: Job["options"]): Scope {
  return { bucket, prefix: record ?? prefix };
}

/** A record that is missing from the archive looks like one that was created or changed later. So a restore that replaces or deletes needs
 *  all writes up to its point in time. A dry run requests the backup, too: otherwise its prediction would be wrong.
 *  Returns what another restore may miss. */
async function ensureFreshBackup(job: Job, atMs: number): Promise<string[]> {
  const { options, restoring, archive, out } = job;
  const why = await coverMoment({
    atMs,
    shortfalls: () => restoring.shortfalls(archive, atMs, options.bucket),
    backUp: async () => {
      out.note("the archive doesn't have all writes up to that time: asking the cluster for a fresh backup");
      for (const sentence of await catchUp(job)) out.note(sentence);
      return backUp(job);
    },
    whyHidden: (to) => whyHidden(job, to),
    pause,
  });
  if (why === null) return [];
  if (isReplacing(options))
    throw new CliError(EXIT.failed, `this restore could replace or delete good records: ${why}. Nothing is written`);
  return [`some records may stay missing or come back with older values: ${why}`];
}

/** Explains why the archive doesn't show a fresh backup. A backup target has a folder for each cluster and key; a restore reads one. */
async function whyHidden({ client, cluster, places }: Job, to: string): Promise<string | null> {
  const { cluster: live } = await client.get("/cluster/status");
  if (live.id !== cluster.id)
    return (
      `these backups are of another cluster (id ${cluster.id}) than the live one (id ${live.id}), whose fresh backup adds nothing to them. ` +
      "Choose the live cluster's backups with --cluster, or name an earlier time"
    );
  if (to === "" || ![...places.keys()].some((place) => resolve(place) === resolve(to))) return null;
  return (
    `the fresh backup in ${to} is encrypted with another key than these backups, or the node's ${to} is not the one that this command reads. ` +
    "Name the nodes' key with --key-file, or name an earlier time"
  );
}

async function bringBack(job: PlannedJob, past: Past, dir: string): Promise<void> {
  const { options, client, asOf } = job;
  const { bucket, dryRun = false } = options;
  if (!past.isKnown)
    throw new CliError(
      EXIT.notFound,
      `the backups have no bucket ${preview(bucket)} as of ${asOf}: check the name, or name another time with --at. Nothing is written`,
    );
  const unreachable = await catchUp(job);
  const wasEmpty = !(await hasRecords(past.lines(), options));
  if (wasEmpty) await mustAllowEmpty(job, asOf);
  const encryptor = new BodyEncryptor();
  const noting = { bodyFor: encryptor.note.bind(encryptor) };
  const named = await fetchLiveSets(client);
  const compared = await compare(job, past, join(dir, "lines"), named, noting);
  const { objects, members, versioning, s3Settings } = compared;
  let { changes } = compared;
  const hasPlain = objects.some(({ bodies }) => bodies.some(({ key }) => key === undefined));
  const isEncrypting = hasPlain && (await isEncryptedNow(client, bucket, options));
  if (isEncrypting) encryptor.mustBePossible();
  const isWriting = changes.counts["bring back"] + changes.counts["set back"] > 0;
  const exposure = await confirmChanges(job, compared, named, isWriting);
  if (isWriting && !dryRun) await reopenIfDropped(client, bucket);
  const incomplete = await sendChunks(job, objects, isEncrypting ? encryptor : null);
  if (incomplete.length > 0 || (isEncrypting && !dryRun)) {
    // No record is written whose chunks the cluster doesn't hold.
    const leftOut = new Set(past.objects);
    for (const object of objects) leftOut.delete(object);
    for (const object of incomplete) leftOut.add(object);
    const bodyFor = isEncrypting ? encryptor.encryptedBody.bind(encryptor) : undefined;
    const final = await compare(job, past, join(dir, "final-lines"), named, { leftOut, bodyFor });
    // Sending chunks can take long, and the operator hasn't agreed to undo removals that happened meanwhile.
    if (final.members.count > members.count)
      throw new CliError(
        EXIT.failed,
        "members were removed from sets while this restore ran: repeat it. No record is written",
      );
    if (!options.yes && replacedCount(final.changes) > replacedCount(changes))
      throw new CliError(EXIT.failed, "records were changed while this restore ran: repeat it. No record is written");
    ({ changes } = final);
  }
  const reason = RESTORED + asOf;
  const { differing, refusal } = dryRun ? NOT_WRITTEN : await writeChanges(client, scopeOf(options), changes, reason);
  // Settings come after all records, because the type or the quota would refuse records that are older than that setting.
  const settings = await restoreSettings(client, past.settings, dryRun || refusal ? null : reason, job.unsure);
  const areSettingsLeftOut = refusal !== null && settings?.outcome === "restored";
  const report: Report = {
    bucket,
    dryRun,
    asOf,
    suspects: past.suspects,
    ...exposure,
    ...(settings && !areSettingsLeftOut && { settings }),
    ...(versioning && { versioning }),
    ...(s3Settings.length > 0 && { s3Settings }),
  };
  const predicted = dryRun && isWriting ? await predictRefusals(client, bucket, changes) : null;
  const missing = [
    ...(refusal ? [refusal] : []),
    ...(predicted ? [changes.deletions.length > 0 ? `${predicted}. ${DELETES_NOTHING}` : predicted] : []),
    ...(incomplete.length > 0 ? [missingObjectsText(incomplete, "are left out")] : []),
    ...(differing.length > 0 ? [differingText(differing)] : []),
    ...(areSettingsLeftOut
      ? [`the bucket's settings are not restored, because records were refused. To set them: ${settings.command}`]
      : []),
    ...unrestored(changes, report, isReplacing(options)),
    ...job.uncovered,
    ...unreachable,
  ];
  finish(job, { changes, report, missing, wasEmpty, isRefused: refusal !== null });
}

interface Finished {
  readonly changes: Changes;
  readonly report: Report;
  readonly missing: readonly string[];
  readonly wasEmpty: boolean;
  readonly isRefused: boolean;
}

/** Prints the outcome. Throws if something is missing. */
function finish(job: PlannedJob, { changes, report, missing, wasEmpty, isRefused }: Finished): void {
  const { out, unsure, options } = job;
  try {
    // After a refusal, the plan's counts would include the refused records, so only its notes are printed.
    if (isRefused) out.partial(report, missing, () => noteSideEffects(out, changes, report));
    printResult(out, changes, report, missing);
  } finally {
    if (changes.documents.count > 0 && !isReplacing(options)) out.note(documentsText(changes.documents));
    if (unsure && (report.settings || unsure.knownBy === "none")) out.note(unsureText(unsure));
    adviseEarlierTime(job, changes, wasEmpty);
  }
}

/** Prints what the changes undo and expose, and throws unless the operator agrees. */
async function confirmChanges(
  job: PlannedJob,
  { changes, members, isReopened }: Compared,
  named: readonly NamedSets[] | null,
  isWriting: boolean,
): Promise<Exposure> {
  const { options, home } = job;
  const otherCluster = await checkOtherCluster(job);
  noteUndone(job, changes, otherCluster !== null);
  const exposure = {
    ...(isWriting && (await checkRegions(job, { bucket: options.bucket, home }))),
    ...checkMemberships(job, members, named),
  };
  const isUnintended = otherCluster !== null && options.cluster === undefined && isWriting;
  await confirmEffects(options, [
    ...effectsOf(changes),
    ...(isUnintended ? [`writes records of another cluster into ${otherCluster}`] : []),
    ...(isReopened ? ["makes the bucket public again"] : []),
    ...effectsOfExposure(exposure),
  ]);
  return exposure;
}

/** A restore that finds nothing to do has most likely been given a time after the accident. */
function adviseEarlierTime({ out, options }: Job, { counts, kept }: Changes, wasEmpty: boolean): void {
  const isUnchanged = Object.values(counts).every((count) => count === 0) && kept.count === 0;
  if (wasEmpty)
    out.note(
      "the bucket had no such records at that time: if they were deleted before it, name an earlier time with --at",
    );
  else if (isUnchanged && options.at === undefined)
    out.note("the newest backup may be from after the accident: name an earlier time with --at");
}

/** Sends the chunks of these objects to the cluster. Returns the records for which some chunks are missing. */
async function sendChunks(
  { restoring, client, options, out }: Job,
  objects: readonly ObjectRecord[],
  encryptor: BodyEncryptor | null,
): Promise<readonly ObjectRecord[]> {
  if (options.dryRun) {
    if (objects.length > 0)
      out.note(
        "a dry run reads no bytes of objects: `starling backup verify --deep` names those that are missing from the archive",
      );
    return [];
  }
  const ask = requestSenderOf(client);
  if (!encryptor) return restoring.chunks(objects, ask);
  const incomplete = [
    ...(await restoring.chunks(objects.map(withoutPlainBodies), ask)),
    ...(await encryptor.send(restoring.env, ask)),
  ];
  const keys = new Set(incomplete.map(({ key }) => key));
  return objects.filter(({ key }) => keys.has(key));
}

function differingText(keys: readonly string[]): string {
  const named = new KeySample();
  for (const key of keys) named.add(key);
  return (
    `the counters of ${formatCount(named.count)} records differ from the backup, because a client or another restore wrote to them ` +
    `meanwhile: ${named}. Check them: --record or --changed sets them back`
  );
}

/** Returns the name of the live cluster if the backups are known to be of another one. That is intended after `restore --into`, or to
 *  fill a test cluster, but it is also an easy mistake. */
async function checkOtherCluster({ out, client, cluster }: Job): Promise<string | null> {
  const response = await client.request("GET", "/cluster/status", { allow: [FORBIDDEN] });
  const { cluster: live } = (await response.json()) as Partial<ResponseOf<"GET /cluster/status">>;
  if (live?.id === cluster.id) return null;
  const origin = `these backups are of the cluster ${cluster.name} (id ${cluster.id})`;
  if (!live) {
    out.note(`${origin}; this token may not check whether the node belongs to it`);
    return null;
  }
  out.note(`${origin}, but the node belongs to another one, ${live.name} (id ${live.id})`);
  out.note(
    "if offline copies list work as lost that these backups have, their users should dismiss it: if sent again, it is applied twice",
  );
  return live.name;
}

/** Without `--at`, everything that is replaced or deleted was written after the newest backup, so this archive can't bring it back. */
function noteUndone(
  { options, out, asOf }: PlannedJob,
  { overwritten, counts }: Changes,
  isOfOtherCluster: boolean,
): void {
  const undone = Math.max(overwritten, counts["bring back"] + counts["set back"] + counts.delete);
  if (options.at !== undefined || undone === 0 || (overwritten === 0 && !isReplacing(options))) return;
  out.note(
    isOfOtherCluster
      ? `${formatCount(undone)} records differ from the backup of ${asOf}. This restore undoes what was written to them in this cluster`
      : `${formatCount(undone)} records were written or deleted after the backup of ${asOf}. This archive doesn't have these writes, and this restore undoes them. ` +
          "To keep those up to a later time, name that time with --at",
  );
}

/** A time before the first record is most likely a mistake, after which `--exact` would delete all records. */
async function mustAllowEmpty({ options, client }: Job, asOf: string): Promise<void> {
  const { bucket, prefix } = scopeOf(options);
  if (!options.exact && options.record === undefined && !prefix) return;
  const hasNow = await hasRecords(liveLines(client, bucket, prefix), options);
  const reason = `bucket ${preview(bucket)} had no such records as of ${asOf}`;
  if (hasNow && options.exact)
    throw new CliError(
      EXIT.notFound,
      `${reason}, so --exact would only delete. Name another time with --at, or delete records on purpose with \`starling kv del\`. Nothing is written`,
    );
  if (!hasNow && options.record !== undefined)
    throw new CliError(
      EXIT.notFound,
      `bucket ${preview(bucket)} has no record ${preview(options.record)}, neither now nor as of ${asOf}: check the key, or name another time with --at. Nothing is written`,
    );
  if (!hasNow && prefix)
    throw new CliError(
      EXIT.notFound,
      `bucket ${preview(bucket)} has no key that begins with ${preview(prefix)}, neither now nor as of ${asOf}: check the prefix, or name another time with --at. Nothing is written`,
    );
}

/** The object store's internal records count only if `--record` names one, because even a bucket without objects has them. */
async function hasRecords(lines: AsyncIterable<string>, { record }: RestoreOptions): Promise<boolean> {
  for await (const line of lines) {
    const { key } = JSON.parse(line) as ExportLine;
    if (record === undefined ? !key.startsWith(OWN_KEYS) : key === record) return true;
  }
  return false;
}

/** Lets the node catch up, because it may be missing records that were just restored through another node. Returns what it
 *  may still be missing. */
async function catchUp({ client, options: { bucket } }: Job): Promise<string[]> {
  const missing = await catchUpWith(client, bucket, JOIN_MS);
  if (!missing) return [];
  const upstream = (await client.get("/cluster/status")).checks.find(({ name }) => name === "upstream");
  if (upstream?.ok === false) throw new CliError(EXIT.unavailable, `${upstream.detail}. Nothing is written`);
  return [
    `${missing.join(", ") || "some nodes"} can't be reached: their last writes aren't considered. If they change a restored counter meanwhile, their earlier changes to it may be counted twice`,
  ];
}

async function compare(
  { client, out, options }: Job,
  past: Past,
  path: string,
  named: readonly NamedSets[] | null,
  { leftOut, bodyFor }: ObjectRules,
): Promise<Compared> {
  const { record } = options;
  const { bucket, prefix } = scopeOf(options);
  const mustNotExpire = past.bucketLine === null ? null : await expiryCheck(client, bucket);
  const now = liveLines(client, bucket, prefix);
  const isPrinted = options.dryRun === true && !out.json;
  const byKey = new Map(past.objects.map((object) => [object.key, object]));
  const plan = new RestorePlan(options, path, (key, body) => {
    const object = byKey.get(key);
    return object && bodyFor ? bodyFor(object, body) : body;
  });
  const objects: ObjectRecord[] = [];
  const members = new ReturningMembers(named);
  let isFirst = true;
  let isReopened = false;
  const take = (difference: Difference): void => {
    const object = byKey.get(difference.key);
    if (object && (leftOut?.has(object) || differsOnlyByEncryption(difference))) return;
    if (plan.add(difference) === "keep") return;
    if (difference.was) mustNotExpire?.(difference.key);
    members.add(bucket, difference);
    isReopened ||= difference.key === BUCKET_KEY && reopensBucket(difference);
    if (object) objects.push(object);
    if (!isPrinted) return;
    if (isFirst) out.row(["key", "now", "then"]);
    isFirst = false;
    out.row([preview(difference.key, 200), ...columnsOf(difference)]);
  };
  for await (const difference of differences(past.lines(), now))
    if (record === undefined || difference.key === record) take(difference);
  const coversBucketRecord = record === undefined ? BUCKET_KEY.startsWith(prefix) : record === BUCKET_KEY;
  const bucketRecord = await bucketRecordOf(client, past);
  // Objects need the record of their bucket.
  if (bucketRecord && !coversBucketRecord && plan.counts["bring back"] > 0) take(bucketRecord);
  return {
    changes: plan,
    objects,
    members,
    isReopened,
    versioning: changedVersioning(bucketRecord),
    s3Settings: changedSettings(bucketRecord),
  };
}

function differsOnlyByEncryption({ now, was }: Difference): boolean {
  return now !== null && was !== null && isSame(was, withoutEncryption(now, was));
}
