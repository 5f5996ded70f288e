import { z } from "@hono/zod-openapi";
import { initialPlacement } from "../../../cluster/placement/balancer/initial-placement.ts";
import { regionChangesOfHomes, sharedBackupWarnings } from "../../../cluster/placement/balancer/residency.ts";
import type { Result } from "../../../core/metadata/apply.ts";
import { nameOfHome } from "../../../core/metadata/generations.ts";
import { withKeysFollowing, withSettings } from "../../../core/metadata/home-commands.ts";
import {
  copiesSchema,
  EVERYWHERE_NAME,
  givenSegment,
  type Home,
  type HomeMap,
  type HomeSettings,
  homeName,
  homeOf,
  homeSettingsSchema,
  SHARDS_USUAL,
  storedSegment,
} from "../../../core/metadata/homes.ts";
import { isSameGrouping } from "../../../core/metadata/key-groups.ts";
import { homeNamed } from "../../../core/metadata/resharding.ts";
import { name } from "../../../core/metadata/schemas.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { check } from "../../../db/api.ts";
import { compareText } from "../../../kernel/bytes.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";
import {
  commitChange,
  type ProposedChange,
  proposalOf,
  readSmallJson,
  redirectToLeader,
  stateOf,
  timeoutOf,
  versionTag,
} from "../handler/control.ts";
import { mustHaveKeysFor } from "../security/bucket-keys.ts";
import { type Buckets, bucketsOfAll, type Census, censusOf } from "./census.ts";
import { homeIn, homeView, movedFrom } from "./homes.ts";
import { checkedResharding } from "./resharding.ts";

// The handlers that create, change and remove homes.

const { buckets, shards, outside, together } = homeSettingsSchema.shape;
export const homeRequest = z.strictObject({
  buckets: buckets.exactOptional(),
  regions: z.record(name, copiesSchema).exactOptional(),
  shards: shards.exactOptional(),
  outside: outside.exactOptional(),
  together: together.exactOptional(),
  segment: givenSegment
    .exactOptional()
    .describe("With `together` as the separator, keys share a shard if this segment is equal. Without it, the first."),
});

const REQUEST_BYTES = 8_192;
const NEW_HOME = { buckets: [], regions: [], shards: SHARDS_USUAL, outside: "send-on", together: null } as const;

/** `PUT /cluster/homes/{name}`: omitted settings stay as they are. The response is sent when all members know the home, so that the
 *  next write is routed correctly at every node. `waitingFor` names the members that were not ready in time. */
export async function putHome(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const dryRun = isDryRun(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const home = check(homeName, id, "bad-home");
  const requested = requestIn(api, await readSmallJson(call, REQUEST_BYTES));
  const state = await api.plane.read(timeoutOf(call));
  const old = homeNamed(state, home);
  const settings = settingsOf(requested, old);
  const isResharding = old !== undefined && settings.shards !== old.shards && isSameGrouping(settings, old);
  const change = isResharding
    ? { ...(await checkedResharding(api, call, state, old, settings)), next: state }
    : { ...(await validateChange(api, call, state, home, settings)), warnings: [] };
  const warningsBy = (census: Census): string[] => [
    ...change.warnings,
    ...sharedBackupWarnings(state, settings, (node) => census.get(node)?.backupTo),
  ];
  if (dryRun) {
    const [regionChanges, census] = [regionChangesOfHomes(state, change.next), await censusOf(api, state, 0)];
    const fromShards = isResharding ? old.shards : undefined;
    const movedAway = movedFrom({ ...state, homes: change.next.homes }, home);
    return jsonResponse(api, call, {
      dryRun,
      home,
      fromShards,
      movedAway,
      regionChanges,
      warnings: warningsBy(census),
    });
  }
  const version = await commitChange(api, call, change.ask, old?.version ?? 0);
  const members = await censusOf(api, stateOf(api), timeoutOf(call));
  const waitingFor = [...members].flatMap(([node, report]) =>
    report && report.version >= version && report.isReady ? [] : [node],
  );
  const now = stateOf(api);
  const view = { ...(await homeView(api, now, homeIn(now, home))), waitingFor, warnings: warningsBy(members) };
  return jsonResponse(api, call, view, { headers: { etag: versionTag(version) } });
}

function isDryRun(call: HttpRequest): boolean {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  return flagOf(query, "dryRun");
}

const namedRegions = z.object({ regions: z.record(z.string(), z.unknown()) });

function requestIn(api: Api, body: unknown): z.infer<typeof homeRequest> {
  const regions = Object.keys(namedRegions.safeParse(body).data?.regions ?? {});
  const wrong = regions.find((region) => !name.safeParse(region).success);
  if (wrong === undefined) return check(homeRequest, body, "bad-home");
  const why = `there is no region ${JSON.stringify(wrong.slice(0, 40))}; the regions are ${regionsOf(stateOf(api))}`;
  throw new ProblemError("bad-home", why);
}

/** The regions that have an active node, as a list for messages. */
function regionsOf({ members }: ControlState): string {
  const active = [...members.values()].filter(({ state }) => state === "active");
  return [...new Set(active.map(({ region }) => region))].sort().join(", ");
}

function settingsOf(
  { regions: requested, segment, ...rest }: z.infer<typeof homeRequest>,
  old: Readonly<Home> | undefined,
): HomeSettings {
  const { buckets, regions, shards, outside, together } = old ?? NEW_HOME;
  const listed = requested ? Object.entries(requested).map(([region, copies]) => ({ region, copies })) : [...regions];
  if (listed.length === 0)
    throw new ProblemError(
      "bad-home",
      `${old ? "" : "there is no such home yet: to create it, "}name the regions of the home, each with its copies: {"regions": {"eu": 3}}`,
    );
  listed.sort((a, b) => compareText(a.region, b.region));
  const settings = { buckets, shards, outside, together, ...rest, regions: listed };
  return check(homeSettingsSchema, { ...settings, ...storedSegment(segment ?? old?.segment) }, "bad-home");
}

/** Validates a change, and throws if it is refused. Returns its command, and the homes after it. */
async function validateChange(
  api: Api,
  call: HttpRequest,
  state: ControlState,
  home: string,
  settings: HomeSettings,
): Promise<{ readonly ask: ProposedChange; readonly next: HomeMap }> {
  const old = homeNamed(state, home);
  mustHaveNodes(state, settings, old);
  // In a home of one shard, any keys may share a transaction. So clients must not spread them over the holders.
  const isPublic = !old && settings.shards > 1;
  const ask: ProposedChange = {
    kind: "set-home",
    home,
    settings,
    holders: old ? [] : initialPlacement(state, settings),
    ...(isPublic && { publicHash: true }),
  };
  mustBeAccepted(api.plane.preview(proposalOf(api, call, ask, old?.version ?? 0)));
  const homes = old
    ? withSettings(state, home, settings, old.version)
    : new Map(state.homes).set(home, { first: 0, holders: [], version: 0, home, ...settings });
  const next = { ...state, homes };
  if (String(settings.buckets) !== String(old?.buckets ?? []))
    mustStayWhereTheyAre(await bucketsOfAll(api, state), state, next);
  await mustHaveKeysFor(api, withKeysFollowing(next));
  return { ask, next };
}

/** Data residency is strict: a home is never created with fewer replicas than requested, or in a different region. */
function mustHaveNodes(state: ControlState, { regions }: HomeSettings, old: Readonly<Home> | undefined): void {
  const active = [...state.members.values()].filter((member) => member.state === "active");
  for (const { region, copies } of regions) {
    if (old?.regions.some((entry) => entry.region === region && entry.copies === copies)) continue;
    const nodes = active.filter((member) => member.region === region).length;
    if (nodes >= (copies === "all" ? 1 : copies)) continue;
    const why =
      nodes === 0
        ? `no active node is in region ${region}; the regions are ${regionsOf(state)}`
        : `region ${region} has ${nodes} active ${nodes === 1 ? "node" : "nodes"}, and each of ${copies} copies needs a node of its own: ask for fewer, or let nodes join`;
    throw new ProblemError("too-few-nodes", why, { status: 409 });
  }
}

/** Refuses a change of prefixes that affects existing records. Such a change moves no data, so no request would find them any more. */
function mustStayWhereTheyAre(buckets: Buckets, before: HomeMap, after: HomeMap): void {
  const nameIn = (map: HomeMap, bucket: string): string => nameOfHome(homeOf(map, bucket)?.home ?? EVERYWHERE_NAME);
  const all = [...new Set(buckets.map(({ bucket }) => bucket))].sort();
  const affected = all.filter((bucket) => nameIn(before, bucket) !== nameIn(after, bucket));
  const [first] = affected;
  if (first === undefined) return;
  const to = nameIn(after, first);
  const others = affected.length > 1 ? ` (and ${affected.length - 1} more)` : "";
  const isNew = homeOf(after, first) !== null && !before.homes.has(to);
  const meanwhile = isNew ? "Make the home with another prefix first" : "Leave its prefix as it is for now";
  throw new ProblemError(
    "bucket-has-records",
    `bucket ${first}${others} has records in ${nameIn(before, first)}, and would live in ${to} after this change. ${meanwhile}, run \`starling move ${first} --to ${to}\`, and change the prefix afterwards`,
    { status: 409, members: { buckets: affected.slice(0, 100) } },
  );
}

/** `DELETE /cluster/homes/{name}`: only an empty home can be removed. Its prefixes go first, so no write arrives after the count. */
export async function deleteHome(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const dryRun = isDryRun(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const state = await api.plane.read(timeoutOf(call));
  const old = homeIn(state, id);
  const ask: ProposedChange = { kind: "set-home", home: id, settings: null, holders: [] };
  mustBeAccepted(api.plane.preview(proposalOf(api, call, ask)));
  mustBeEmpty(await bucketsOfAll(api, state), old);
  const withoutBuckets = await validateChange(api, call, state, id, settingsOf({ buckets: [] }, old));
  if (dryRun) {
    const regionChanges = regionChangesOfHomes(state, withoutBuckets.next);
    return jsonResponse(api, call, { dryRun, home: id, regionChanges, warnings: [] });
  }
  const closed = await commitChange(api, call, withoutBuckets.ask, old.version);
  mustBeEmpty(await bucketsOfAll(api, stateOf(api)), old);
  const proposal = { ...proposalOf(api, call, ask), ifVersion: closed };
  const version = mustBeAccepted(await api.plane.propose(proposal, timeoutOf(call)));
  return new Response(null, { status: 204, headers: { ...baseHeaders(api, call), etag: versionTag(version) } });
}

/** @returns the version that the change makes */
function mustBeAccepted(result: Result): number {
  if (!result.ok) throw new ProblemError(result.slug, result.message, { status: result.status });
  return result.version;
}

function mustBeEmpty(buckets: Buckets, { home }: Readonly<Home>): void {
  const left = [...new Set(buckets.filter((entry) => entry.home === home).map(({ bucket }) => bucket))].sort();
  if (left.length === 0) return;
  const message = `home ${nameOfHome(home)} has records in ${left.slice(0, 5).join(", ")}: drop these buckets or move them first`;
  throw new ProblemError("bucket-has-records", message, { status: 409, members: { buckets: left.slice(0, 100) } });
}
