import { EVERYWHERE, holdersOf } from "../../../cluster/placement/shard-map.ts";
import { shardOfConflict } from "../../../db/conflicts/scope.ts";
import { Unavailable } from "../../../replica/api.ts";
import { sendWhole } from "./keys.ts";
import type { Rule, Rules } from "./rule.ts";
import { withBody } from "./shard-proxy.ts";

// A request that names one conflict is about one key, so it goes whole to the shard that its id names.

const byId: Rule = (proxy, asked) => {
  const shard = shardOfConflict(proxy.router, asked.named);
  return shard === EVERYWHERE ? null : sendWhole(proxy, asked, () => shard);
};

/** If a settling reached a holder before the values did, that holder's journal has no record of it, but others have. */
const byJournal: Rule = (proxy, asked, state) => {
  const shard = shardOfConflict(proxy.router, asked.named);
  if (shard === EVERYWHERE) return null;
  proxy.router.mustBeAllowed(shard, asked.call);
  return withBody(asked.call).then(async (call) => {
    const first = await proxy.ask(shard, { ...asked, call });
    for (const node of first.status === 404 && call.body ? (holdersOf(state, shard)?.holds ?? []) : []) {
      const other = await proxy.ask(shard, { ...asked, call }, { node }).catch((error: unknown) => {
        if (!(error instanceof Unavailable)) throw error;
        return first;
      });
      if (other.status !== 404) return other;
    }
    return first;
  });
};

function rulesUnder(path: string): [string, Rule][] {
  return [
    [`get ${path}/{id}`, byId],
    [`get ${path}/{id}/settled`, byJournal],
    [`post ${path}/{id}/resolve`, byId],
    [`post ${path}/{id}/undo`, byJournal],
  ];
}

export const CONFLICTS: Rules = Object.fromEntries(["/v1/conflicts", "/cluster/conflicts"].flatMap(rulesUnder));
