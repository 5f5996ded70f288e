import { allShards, EVERYWHERE, holdersOf, type Shard } from "../../../cluster/placement/shard-map.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { compareText, EMPTY_BYTES, fromUtf8 } from "../../../core/kernel/bytes.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { shardNameOf } from "../../../db/conflicts/ids.ts";
import { mustBeReadable } from "../../../db/consistency/readiness.ts";
import { EventQueue } from "../../../db/event-queue.ts";
import { RawJson, toJson } from "../../../db/values/json.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { OpeningCount } from "../../../storage/store.ts";
import {
  CONFLICT_FILTERS,
  countOf,
  filterOf,
  groupsOf,
  PAGE,
  summaryOf,
  tooManyStreams,
} from "../../../db/conflicts/listing.ts";
import { findConflict, type OpenConflict } from "../../../db/conflicts/open-conflict.ts";
import { type Rule, ruleOf, settleByRule } from "../../../db/conflicts/resolve.ts";
import type { Api } from "../handler/api.ts";
import { eventStream, MAX_STREAMS } from "../handler/sse.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../request/request.ts";
import { type Addressed, type Answer, callWith } from "../homes/carried.ts";
import { jsonAnswer, jsonFrom } from "../homes/json-calls.ts";
import { sendWhole } from "../homes/keys.ts";
import { type ShardCalls, withBody } from "../homes/shard-calls.ts";
import type { Subject, Way } from "../homes/way.ts";
import { askAll, isAway, lackingView, type Scope, scopeOf } from "../../../db/conflicts/scope.ts";
import { MergedEvents } from "../../../db/conflicts/events.ts";
import { mergedPage, PAGE_OF_SHARD, pageOfShard } from "../../../db/conflicts/merged-pages.ts";
import { simulating } from "../homes/conflicts/simulating.ts";

const COUNTS_OF_SHARD = "conflicts-counts";
const SETTLE_IN_SHARD = "conflicts-settle";

/** For calls that take `?bucket`, and look at all replicas without it. */
function overScope(answer: (calls: ShardCalls, asked: Addressed, scope: Scope) => Promise<Answer>): Way {
  return (calls, asked, state) => {
    const scope = scopeOf(calls, state, parseQuery(asked.call.search).get("bucket"));
    return scope.isWhole && scope.shards[0] === EVERYWHERE ? null : answer(calls, asked, scope);
  };
}

const list = overScope(async (calls, { call }, scope) => {
  const query = parseQuery(call.search);
  checkParameters(query, [...CONFLICT_FILTERS, ...PAGE]);
  const { items, cursor, missing } = await mergedPage(calls, call, query, scope);
  const conflicts = items.map(({ json }) => new RawJson(json));
  return jsonAnswer(calls.api, call, { conflicts, cursor, ...lackingView(scope, missing) });
});

const summary = overScope(async (calls, { call }, scope) => {
  checkParameters(parseQuery(call.search), []);
  const missing = new Set<string>();
  const asked = { call, route: COUNTS_OF_SHARD, named: "" };
  const counts = await askAll<{ open: number; groups: OpeningCount[] }>(calls, scope, asked, missing);
  const joined = new Map<string, OpeningCount>();
  for (const group of counts.flatMap(({ said }) => said.groups)) {
    const name = `${group.bucket} ${group.regions}`;
    const { open = 0, oldestMs = group.oldestMs } = joined.get(name) ?? {};
    joined.set(name, { ...group, open: open + group.open, oldestMs: Math.min(oldestMs, group.oldestMs) });
  }
  const view = summaryOf(
    [...joined].sort(([a], [b]) => compareText(a, b)).map(([, group]) => group),
    counts.reduce((sum, { said }) => sum + said.open, 0),
  );
  const complete = view.complete && missing.size + scope.elsewhere.length === 0;
  return jsonAnswer(calls.api, call, { ...view, complete, ...lackingView(scope, missing) });
});

async function countsOfShard(api: Api, call: HttpRequest): Promise<Answer> {
  await mustBeReadable(api);
  const groups = (await groupsOf(api, call.caller)).map((group) => ({ ...group }));
  return jsonAnswer(api, call, { open: await countOf(api, call.caller), groups });
}

/** The streams that are open at one node share a limit. */
function makeEvents(): Way {
  let streams = 0;
  return overScope(async (calls, asked, scope) => {
    const { api } = calls;
    const query = parseQuery(asked.call.search);
    checkParameters(query, ["bucket", "prefix"]);
    const { bucket } = filterOf(api, query);
    for (const shard of scope.shards) calls.router.mustBeAllowed(shard, asked.call);
    if (streams >= MAX_STREAMS) throw tooManyStreams();
    const queue = new EventQueue(api.env.timers, (push) => {
      streams += 1;
      const merged = new MergedEvents(calls, asked, push);
      const follow = (): void => merged.follow(api.plane.state ? scopeOf(calls, api.plane.state, bucket).shards : []);
      follow();
      const end = (): void => {
        streams -= 1;
        merged.follow([]);
      };
      return [api.plane.onChange(follow), end];
    });
    return eventStream(api, asked.call, queue.body);
  });
}

/** Null for an id of the data that every node holds. Throws `unknown`. */
function shardOfConflict(state: ControlState, id: string): Shard | null {
  const name = shardNameOf(id);
  const shard = name === null ? null : allShards(state).find((one) => one.name === name);
  if (shard === undefined) throw new ProblemError("unknown", "this conflict's id names a shard that no home has");
  return shard;
}

const byId: Way = (calls, asked, state) => {
  const shard = shardOfConflict(state, asked.named);
  return shard && sendWhole(calls, asked, () => shard);
};

/** If a settling reached a holder before the values did, that holder's journal has no record of it, but others have. */
const byJournal: Way = (calls, asked, state) => {
  const shard = shardOfConflict(state, asked.named);
  if (!shard) return null;
  calls.router.mustBeAllowed(shard, asked.call);
  return withBody(asked.call).then(async (call) => {
    const first = await calls.ask(shard, { ...asked, call });
    for (const node of first.status === 404 && call.body ? (holdersOf(state, shard)?.holds ?? []) : []) {
      const other = await calls.ask(shard, { ...asked, call }, { node }).catch((error: unknown) => {
        if (!(error instanceof Unavailable)) throw error;
        return first;
      });
      if (other.status !== 404) return other;
    }
    return first;
  });
};

const settleAll = overScope(async (calls, { call }, scope) => {
  const query = parseQuery(call.search);
  for (const shard of scope.shards) calls.router.mustBeAllowed(shard, call);
  const rule = await ruleOf(calls.api, call, query);
  const { items, cursor, missing } = await mergedPage(calls, call, query, scope);
  const results = [...new Set(items.map(({ shard }) => shard))].map(async (shard) => {
    const ids = items.flatMap((item) => (item.shard === shard ? [item.id] : []));
    const asked = { call: callWith(call, { body: JSON.stringify({ rule, ids }) }), route: SETTLE_IN_SHARD, named: "" };
    try {
      return await jsonFrom<{ settled: string[]; left: string[] }>(calls, shard, asked);
    } catch (error) {
      if (!isAway(error)) throw error;
      missing.add(shard.name);
      return { settled: [], left: [] };
    }
  });
  const all = await Promise.all(results);
  const [settled, left] = (["settled", "left"] as const).map((name) =>
    all.flatMap((one) => one[name].map((json) => new RawJson(json))),
  );
  return jsonAnswer(calls.api, call, {
    dryRun: rule.isDryRun || undefined,
    settled,
    left,
    cursor,
    ...lackingView(scope, missing),
  });
});

async function settleInShard(api: Api, call: HttpRequest): Promise<Answer> {
  const { rule, ids }: { rule: Rule; ids: string[] } = JSON.parse(fromUtf8(call.body ?? EMPTY_BYTES));
  await mustBeReadable(api);
  const found: OpenConflict[] = [];
  for (const id of ids)
    try {
      found.push(await findConflict(api, call, id));
    } catch (error) {
      // Somebody else has settled it since it was listed.
      if (!(error instanceof InputError)) throw error;
    }
  const { settled, left } = await settleByRule(api, call, found, rule);
  return jsonAnswer(api, call, { settled: settled.map(toJson), left: left.map(toJson) });
}

export const CONFLICTS: Subject = {
  ways: () => {
    const events = makeEvents();
    const under = (path: string): [string, Way][] => [
      [`get ${path}`, list],
      [`get ${path}/summary`, summary],
      [`get ${path}/events`, events],
      [`get ${path}/{id}`, byId],
      [`get ${path}/{id}/settled`, byJournal],
      [`post ${path}/resolve`, settleAll],
      [`post ${path}/{id}/resolve`, byId],
      [`post ${path}/{id}/undo`, byJournal],
    ];
    const ofConflicts = Object.fromEntries(["/v1/conflicts", "/cluster/conflicts"].flatMap(under));
    return { ...ofConflicts, "post /v1/policies/{bucket}/simulate": simulating };
  },
  handlers: (api) => ({
    [PAGE_OF_SHARD]: (call) => pageOfShard(api, call),
    [COUNTS_OF_SHARD]: (call) => countsOfShard(api, call),
    [SETTLE_IN_SHARD]: (call) => settleInShard(api, call),
  }),
};
