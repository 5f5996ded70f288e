import type { ResponseOf } from "../../api/http/response-types.ts";
import type { ObjectRecord } from "../../cluster/backup/restore/objects.ts";
import { regionChangesOfBucket } from "../../cluster/placement/balancer/residency.ts";
import { type Home, type HomeMap, homeOf } from "../../core/metadata/homes.ts";
import type { Pin } from "../../core/metadata/moves.ts";
import type { Context } from "../framework/context.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { type ConfirmOptions, confirm } from "../homes/home-confirm.ts";
import { formatCount } from "../output/format.ts";
import { requestPatiently } from "./live-cluster.ts";
import { namesOf } from "./options.ts";

// `restore --bucket` writes to where the bucket lives now, and sends chunks as the backup has them. So records can leave their regions,
// and an encrypted bucket can get plain chunks.

type LivingConfig = ResponseOf<"GET /v1/config">["config"];

/** What a restore is about to write. */
interface Writes {
  readonly bucket: string;
  /** The bucket's home at the restored moment; null if it lived everywhere. */
  readonly home: Home | null;
  readonly objects: readonly ObjectRecord[];
}

/** A list that would be empty is absent. */
export interface Exposure {
  readonly regionChanges?: readonly string[];
  readonly plainObjects?: readonly string[];
}

const FORBIDDEN = 403;

/** Says on standard error what these writes expose. If records leave a region, asks at a terminal, and throws unless the answer is yes. */
export async function confirmExposure(
  context: Context,
  { bucket, home, objects }: Writes,
  { dryRun = false, yes = false }: ConfirmOptions,
): Promise<Exposure> {
  const plain = objects.filter(({ bodies }) => bodies.some(({ key }) => key === undefined));
  if (home === null && plain.length === 0) return {};
  const config = await livingConfig(context.client);
  if (config === null) {
    const lack = "warning: this token may not read the configuration, so the command can't tell whether";
    const regions = home?.regions.map(({ region }) => region).join(", ");
    if (regions) context.out.note(`${lack} the records of bucket ${bucket} will still be stored only in ${regions}`);
    if (plain.length > 0) context.out.note(`${lack} objects come back in plain text into an encrypted bucket`);
    return {};
  }
  const plainObjects = isEncryptedIn(config, bucket) ? namesOf(plain) : [];
  tellPlain(context, plainObjects, dryRun);
  const regionChanges = regionChangesOfBucket(bucket, home, homeOf(homesIn(config), bucket));
  await confirm(context, Promise.resolve({ regionChanges }), { yes: yes || dryRun });
  return { ...(regionChanges.length > 0 && { regionChanges }), ...(plainObjects.length > 0 && { plainObjects }) };
}

/** All of them are named, because no command tells them from encrypted objects afterwards. */
function tellPlain({ out }: Context, names: readonly string[], isDryRun: boolean): void {
  if (names.length === 0) return;
  for (const name of names) out.note(`in plain text: ${name}`);
  out.note(
    `warning: the bucket is encrypted, but the bytes of these ${formatCount(names.length)} objects ${isDryRun ? "would come" : "come"} back ` +
      "in plain text, as the backup has them. To encrypt them, download them, upload them again, and delete their older versions",
  );
}

/** Null if the token may not read it. */
async function livingConfig(client: NodeClient): Promise<LivingConfig | null> {
  const response = await requestPatiently(client, "GET", "/v1/config", { allow: [FORBIDDEN] });
  const { config = null } = (await response.json()) as { readonly config?: LivingConfig };
  return config;
}

function isEncryptedIn({ bucketKeys, defaultKey }: LivingConfig, bucket: string): boolean {
  return Object.hasOwn(bucketKeys, bucket) || (defaultKey !== undefined && !defaultKey.plainBuckets.includes(bucket));
}

/** The configuration shows homes without their holders, which don't decide where a bucket lives. */
function homesIn({ homes = {}, pins = {} }: LivingConfig): HomeMap {
  return {
    homes: new Map(Object.entries(homes).map(([name, home]) => [name, { ...(home as unknown as Home), holders: [] }])),
    pins: new Map(Object.entries(pins as unknown as Record<string, Pin>)),
  };
}
