import { z } from "@hono/zod-openapi";
import { copiesSchema, type Home, homeName, homeSettingsSchema, SHARDS_USUAL } from "../../control/homes.ts";
import { name } from "../../control/schemas.ts";
import { needsLevel, sorted } from "../../control/state.ts";
import { compareText } from "../../kernel/bytes.ts";
import { shardAt } from "../../placement/map.ts";
import { firstHolders } from "../../placement/planning/first-holders.ts";
import { type Api, jsonResponse } from "../api/api.ts";
import { agree, checkWrite, elsewhere, readSmallJson, stateOf, versionTag } from "../api/control.ts";
import { type Call, checkParameters, parseQuery } from "../call/call.ts";
import { check } from "../call/check.ts";
import type { View } from "../call/json.ts";

const { buckets, shards, outside, together } = homeSettingsSchema.shape;
export const homeRequest = z.strictObject({
  buckets,
  regions: z.record(name, copiesSchema),
  shards: shards.exactOptional(),
  outside: outside.exactOptional(),
  together: together.exactOptional(),
});

/** `GET /cluster/homes` */
export function listHomes(api: Api, call: Call): Response {
  checkParameters(parseQuery(call.search), []);
  const state = stateOf(api);
  return jsonResponse(api, call, { version: state.version, homes: sorted(state.homes).map(homeView) });
}

/** `PUT /cluster/homes/{name}` */
export async function putHome(api: Api, call: Call, id: string): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  const home = check(homeName, id, "bad-home");
  const asked = check(homeRequest, await readSmallJson(call), "bad-home");
  const state = stateOf(api);
  needsLevel(state, 3, "homes");
  const old = state.homes.get(home);
  const regions = Object.entries(asked.regions).map(([region, copies]) => ({ region, copies }));
  const usual = {
    shards: old?.shards ?? SHARDS_USUAL,
    outside: old?.outside ?? "send-on",
    together: old?.together ?? null,
  };
  regions.sort((a, b) => compareText(a.region, b.region));
  const settings = check(homeSettingsSchema, { ...usual, ...asked, regions }, "bad-home");
  const holders = old ? [] : firstHolders(state, settings);
  const version = await agree(api, call, { kind: "set-home", home, settings, holders });
  return jsonResponse(api, call, { home, version }, { headers: { etag: versionTag(version) } });
}

function homeView(home: Readonly<Home>): View {
  const { buckets, shards, outside, together, version } = home;
  return {
    ...{ home: home.home, version, buckets, shards, outside, together },
    regions: new Map(home.regions.map(({ region, copies }) => [region, copies])),
    holders: home.holders.map(({ holds }, index) => ({ shard: shardAt(home, index).name, holds })),
  };
}
