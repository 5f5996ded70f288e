import type { ResponseOf } from "../../api/http/response-types.ts";
import { regionChangesOfBucket } from "../../cluster/placement/balancer/residency.ts";
import { type Home, type HomeMap, homeOf } from "../../core/metadata/homes.ts";
import type { Pin } from "../../core/metadata/moves.ts";
import type { Context } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { requestWithRetries } from "./live-cluster.ts";
import { type NamedSets, noteReturning, RETURNS_RIGHTS, type Returning, setsNamedBy } from "./memberships.ts";
import type { RestoreOptions } from "./options.ts";

// Checks what a restore would expose. `restore --bucket` writes into the bucket as it is now, which may be protected differently than in
// the backup: it may be stored in other regions, be encrypted, or have sets through which roles grant rights.

type LiveConfig = ResponseOf<"GET /v1/config">["config"];

/** What a restore is about to write. */
interface Writes {
  readonly bucket: string;
  /** The bucket's home at the restored point in time; null if it was stored everywhere. */
  readonly home: Home | null;
}

/** A list that would be empty is absent. */
export interface Exposure {
  readonly regionChanges?: readonly string[];
  /** True if the bucket had a home, and the token may not read where it lives now. */
  readonly regionsUnknown?: true;
  readonly memberships?: Returning;
  /** True if the token may not read the roles, so that `memberships` may include sets that give no right. */
  readonly rolesUnknown?: true;
}

const FORBIDDEN = 403;

export function effectsOfExposure({ regionChanges, regionsUnknown, memberships }: Exposure): string[] {
  return [
    ...(regionChanges || regionsUnknown ? ["can take records out of their regions (above)"] : []),
    ...(memberships ? [RETURNS_RIGHTS] : []),
  ];
}

/** Prints to standard error which regions these writes leave. */
export async function checkRegions(context: Context, { bucket, home }: Writes): Promise<Exposure> {
  if (home === null) return {};
  const config = await fetchLiveConfig(context.client);
  if (config === null) {
    const warning = "warning: this token may not read the configuration, so the command can't tell whether";
    const regions = home.regions.map(({ region }) => region).join(", ");
    if (regions) context.out.note(`${warning} the records of bucket ${bucket} will still be stored only in ${regions}`);
    return regions ? { regionsUnknown: true } : {};
  }
  const regionChanges = regionChangesOfBucket(bucket, home, homeOf(homesIn(config), bucket));
  for (const line of regionChanges) context.out.note(line);
  return regionChanges.length > 0 ? { regionChanges } : {};
}

/** The sets that the live roles name; null if the token may not read the roles. */
export async function fetchLiveSets(client: NodeClient): Promise<readonly NamedSets[] | null> {
  const response = await requestWithRetries(client, "GET", "/v1/roles", { allow: [FORBIDDEN] });
  const { roles } = (await response.json()) as Partial<ResponseOf<"GET /v1/roles">>;
  return roles ? setsNamedBy(roles) : null;
}

/** Prints to standard error who regains rights through these writes. If the live roles are unknown,
 *  the roles in the backups are no substitute: a role may have been added later, or the backups may be of another cluster. */
export function checkMemberships(
  { out }: Context,
  { count, first }: Returning,
  named: readonly NamedSets[] | null,
): Exposure {
  if (count === 0) return {};
  const memberships = { count, first };
  const heading = named
    ? "these memberships come back, and roles give rights by their sets"
    : "this token may not read the roles, so the command can't tell which of these memberships that come back give rights";
  noteReturning(out, memberships, heading);
  return { memberships, ...(named === null && { rolesUnknown: true }) };
}

/** Throws if the token may not read the configuration, because a guess could put plain chunks into an encrypted bucket. A dry run sends no
 *  chunks, so it continues. */
export async function isEncryptedNow(
  client: NodeClient,
  bucket: string,
  { dryRun = false }: Pick<RestoreOptions, "dryRun">,
): Promise<boolean> {
  const config = await fetchLiveConfig(client);
  if (config !== null || dryRun) return config !== null && isEncryptedIn(config, bucket);
  throw new CliError(
    EXIT.failed,
    `this token may not read the configuration, so the command can't tell whether the bytes of objects must be encrypted for bucket ${bucket}: use a token with the role admin. Nothing is written`,
  );
}

/** An encrypted bucket takes no writes after its drop, until it has its key again. If the token may not do this, the writes say why. */
export async function reopenIfDropped(client: NodeClient, bucket: string): Promise<void> {
  const key = (await fetchLiveConfig(client))?.bucketKeys[bucket];
  if (!key?.dropped || key.state !== "encrypted") return;
  await (await requestWithRetries(client, "PUT", `/v1/buckets/${bucket}/key`, { allow: [FORBIDDEN] })).text();
}

/** Null if the token may not read it. */
async function fetchLiveConfig(client: NodeClient): Promise<LiveConfig | null> {
  const response = await requestWithRetries(client, "GET", "/v1/config", { allow: [FORBIDDEN] });
  const { config = null } = (await response.json()) as { readonly config?: LiveConfig };
  return config;
}

function isEncryptedIn({ bucketKeys, defaultKey }: LiveConfig, bucket: string): boolean {
  return Object.hasOwn(bucketKeys, bucket) || (defaultKey !== undefined && !defaultKey.plainBuckets.includes(bucket));
}

/** The configuration shows homes without their holders, which don't decide where a bucket lives. */
function homesIn({ homes = {}, pins = {} }: LiveConfig): HomeMap {
  return {
    homes: new Map(Object.entries(homes).map(([name, home]) => [name, { ...(home as unknown as Home), holders: [] }])),
    pins: new Map(Object.entries(pins as unknown as Record<string, Pin>)),
  };
}
