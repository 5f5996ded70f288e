import type { ResponseOf } from "../../api/http/response-types.ts";
import type { Drop } from "../../core/metadata/drops.ts";
import { type Home, storedSegment } from "../../core/metadata/homes.ts";
import { keysPlaceOf } from "../../core/metadata/issuers.ts";
import type { RecordSchema } from "../../core/metadata/record-schemas.ts";
import type { Bucket } from "../../core/metadata/schemas.ts";
import { type ControlState, sorted } from "../../core/metadata/state.ts";
import { compareText } from "../../kernel/bytes.ts";
import { BUILT_IN } from "../../security/auth/built-in-roles.ts";
import { Principal } from "../../security/auth/principal.ts";
import { TRIAL_GRANTS, TRIAL_ISSUER, TRIAL_ROLE } from "../demo/dev-issuer.ts";
import { DEV_CLUSTER_NAME, DEV_HOST } from "../demo/dev-plan.ts";
import { exactText } from "../framework/exact-json.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { DECLARED_ONLY, type Item, type Values } from "./items.ts";
import { isSame } from "./json-values.ts";
import { withRetries } from "./retries.ts";

// Reads a cluster's configuration. That takes only the right to read all buckets, so that CI needs no administrator's token.

export interface Cluster {
  readonly items: readonly Item[];
  /** The control plane's state as far as clients can see it: enough to try the commands that set items, and no others. */
  readonly state: ControlState;
  readonly caller: Principal;
  /** Set if the node's `security.clients` is `auto`. */
  readonly auto?: { readonly hasAdminToken: boolean } | undefined;
}

type View = ResponseOf<"GET /v1/config">;
type SchemaSummary = Omit<RecordSchema, "versions"> & { readonly version: number; readonly chars: number };

/** Includes every change that any node has confirmed. */
export function readView(client: NodeClient): Promise<View> {
  return withRetries(() => client.get("/v1/config?consistent"));
}

export async function readCluster(client: NodeClient): Promise<Cluster> {
  const view = await readView(client);
  const { name, grants, auto } = await client.get("/v1/login");
  const caller = new Principal(name, grants);
  const schemas = await readSchemas(client, view);
  const texts = schemas.map(({ summary: { bucket, prefix, version }, schema }): [string, RecordSchema] => {
    const versions = [{ version, text: exactText(schema), by: "", reason: null, atMs: 0 }];
    return [prefix === undefined ? bucket : `${bucket}/${prefix}`, { bucket, ...(prefix && { prefix }), versions }];
  });
  const state = { ...stateOf(view), schemas: new Map(texts), homes: await readHomes(client, view) };
  const items: Item[] = [
    ...(state.declaredBucketsOnly ? [{ ...DECLARED_ONLY, value: true }] : []),
    ...sorted(state.buckets).map(
      ({ bucket, version, requiresContext: _, ...value }): Item => ({ kind: "bucket", name: bucket, version, value }),
    ),
    ...schemas.map(
      ({ summary: { bucket, prefix = "", version }, schema }): Item => ({
        kind: "schema",
        name: bucket,
        prefix,
        version,
        value: schema as object,
      }),
    ),
    ...sorted(state.policies).flatMap(({ bucket, prefix = "", version, policy }): Item[] =>
      policy ? [{ kind: "policy", name: bucket, prefix, version, value: policy }] : [],
    ),
    ...(await readRoles(client, state, caller)),
    ...sorted(state.issuers).map(
      ({ issuer, version, ...value }): Item => ({ kind: "issuer", name: issuer, version, value }),
    ),
    ...sorted(state.tables).map(
      ({ table, version, declaration }): Item => ({ kind: "table", name: table, version, value: declaration }),
    ),
    ...sorted(state.homes).map(
      ({ home, version, first: _, holders: __, ...value }): Item => ({ kind: "home", name: home, version, value }),
    ),
    ...sorted(state.limits).map(({ who, ...value }): Item => ({ kind: "limits", name: who, value })),
  ];
  return {
    items: items.map((item) => (isOfDev(item, state) ? { ...item, isOfDev: true } : item)),
    state,
    caller,
    auto,
  };
}

/** The view has the state's own rows, without their secrets (core/metadata/view.ts). */
function stateOf({ version, config }: View): ControlState {
  const tables = [
    "members",
    "pins",
    "policies",
    "tables",
    "roles",
    "apiTokens",
    "issuers",
    "limits",
    "bucketKeys",
  ] as const;
  const buckets = Object.entries(config.buckets) as [string, Bucket & { drop?: Omit<Drop, "bucket"> }][];
  return {
    ...Object.fromEntries(tables.map((table) => [table, new Map(Object.entries(config[table] ?? {}))])),
    version,
    cluster: config.cluster,
    featureLevel: config.featureLevel,
    moves: new Map(),
    // The view also lists a bucket without settings while it is dropped.
    buckets: new Map(
      buckets.flatMap(([name, { drop: _, ...row }]) => (row.version === undefined ? [] : [[name, row]])),
    ),
    drops: buckets.flatMap(([bucket, { drop }]) => (drop ? [{ ...drop, bucket }] : [])),
    ...(config.declaredBucketsOnly && { declaredBucketsOnly: true }),
    ...(config.defaultKey && { defaultKey: { exempt: config.defaultKey.plainBuckets } }),
  } as unknown as ControlState;
}

async function readSchemas(
  client: NodeClient,
  { config }: View,
): Promise<{ summary: SchemaSummary; schema: unknown }[]> {
  const rows = Object.entries(config.schemas ?? {}).sort(([a], [b]) => compareText(a, b));
  const schemas: { summary: SchemaSummary; schema: unknown }[] = [];
  for (const summary of rows.map(([, row]) => row as SchemaSummary).filter(({ chars }) => chars > 0)) {
    const { bucket, prefix, version } = summary;
    const query = new URLSearchParams({ version: String(version), ...(prefix && { prefix }) });
    const { schema } = await client.get(`/v1/schemas/${encodeURIComponent(bucket)}?${query}`);
    schemas.push({ summary, schema });
  }
  return schemas;
}

/** Homes as users see them: one for each name, also during a resharding. */
async function readHomes(client: NodeClient, { config }: View): Promise<Map<string, Home>> {
  const { homes } = config.homes ? await client.get("/cluster/homes") : { homes: [] };
  let next = 1;
  return new Map(
    homes.map(({ home, version, buckets, regions = {}, shards, outside, together, segment, holders }) => {
      const first = next;
      next += holders.length;
      const settings = {
        buckets,
        regions: Object.entries(regions).map(([region, copies]) => ({ region, copies })),
        shards,
        outside,
        together,
        ...storedSegment(segment),
      };
      return [home, { home, version, first, holders: holders.map(({ holds }) => ({ holds })), ...settings } as Home];
    }),
  );
}

/** Only an administrator can read the versions of roles, and only an administrator needs them. */
async function readRoles(client: NodeClient, state: ControlState, caller: Principal): Promise<Item[]> {
  const hasVersions = caller.may("admin", "");
  const roles = hasVersions ? (await client.get("/v1/roles")).roles : sorted(state.roles);
  return roles
    .filter(({ role }) => !BUILT_IN.has(role))
    .map(
      (row): Item => ({
        kind: "role",
        name: row.role,
        value: row.grants as Values["role"],
        ...("version" in row && { version: row.version }),
      }),
    );
}

function isOfDev(item: Item, { cluster, issuers }: ControlState): boolean {
  if (cluster.name !== DEV_CLUSTER_NAME) return false;
  if (item.kind === "issuer")
    return item.name === TRIAL_ISSUER && keysPlaceOf(item.value.url)?.server.host === DEV_HOST;
  if (item.kind !== "role" || item.name !== TRIAL_ROLE || !isSame(item.value, TRIAL_GRANTS)) return false;
  return sorted(issuers).every(({ issuer, roles }) => issuer === TRIAL_ISSUER || !roles.includes(TRIAL_ROLE));
}
