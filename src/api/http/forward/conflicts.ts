import { EVERYWHERE, holdersOf } from "../../../cluster/placement/shard-map.ts";
import { shardOfConflict } from "../../../db/conflicts/scope.ts";
import { Unavailable } from "../../../replica/api.ts";
import { sendWhole } from "./keys.ts";
import { withBody } from "./shard-proxy.ts";
import type { Subject, Way } from "./rule.ts";

// A request that names one conflict is about one key, so it goes whole to the shard that its id names.

const byId: Way = (calls, asked) => {
  const shard = shardOfConflict(calls.router, asked.named);
  return shard === EVERYWHERE ? null : sendWhole(calls, asked, () => shard);
};

/** If a settling reached a holder before the values did, that holder's journal has no record of it, but others have. */
const byJournal: Way = (calls, asked, state) => {
  const shard = shardOfConflict(calls.router, asked.named);
  if (shard === EVERYWHERE) return null;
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

export const CONFLICTS: Subject = {
  ways: () => {
    const under = (path: string): [string, Way][] => [
      [`get ${path}/{id}`, byId],
      [`get ${path}/{id}/settled`, byJournal],
      [`post ${path}/{id}/resolve`, byId],
      [`post ${path}/{id}/undo`, byJournal],
    ];
    return Object.fromEntries(["/v1/conflicts", "/cluster/conflicts"].flatMap(under));
  },
};
