import { behind, type ControlState, levelsOf, sorted } from "../../../core/metadata/state.ts";
import { check } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import {
  commitChange,
  mustBeCluster,
  type ProposedChange,
  proposalOf,
  readSmallJsonIfAny,
  redirectToLeader,
  stateOf,
} from "../handler/control.ts";
import { finalizeSchema } from "../handler/schemas.ts";
import { nodeViews } from "./cluster.ts";

// The handlers that show the progress of a rolling upgrade, and raise the feature level at its end.

/** `GET /cluster/upgrade`: the progress of an upgrade. Members with an older version keep the feature level down. */
export function getUpgrade(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const state = stateOf(api);
  const { all, some } = levelsOf(state);
  const views = new Map(nodeViews(api, api.replica.status()).map((view) => [view.id, view]));
  const gossiped = new Map<string, string>(api.members().map(({ id, region }) => [id, region]));
  return jsonResponse(api, call, {
    version: state.version,
    featureLevel: state.featureLevel,
    knownToAll: all,
    knownToSome: some,
    obstacles: behind(state, some).map(({ id, protocol }) => ({
      slug: "protocol-mismatch",
      node: id,
      message: `${id} knows level ${protocol.max}, others know ${some}: upgrade it, or remove it if it is lost`,
    })),
    nodes: sorted(state.members).map(({ id, region, protocol }) => ({
      id,
      region,
      configuredRegion: gossiped.get(id) === region ? undefined : gossiped.get(id),
      state: views.get(id)?.state ?? "unknown",
      version: views.get(id)?.version ?? null,
      protocol: { ...protocol },
    })),
  });
}

/** `POST /cluster/upgrade/finalize`: raises the feature level. After that, nodes of the previous version can no longer take part. */
export async function finalizeUpgrade(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const { cluster, level } = check(finalizeSchema, await readSmallJsonIfAny(call), "bad-finalize");
  mustBeCluster(api, cluster);
  const featureLevel = level ?? nextLevel(stateOf(api));
  const change: ProposedChange = { kind: "finalize", featureLevel };
  if (flagOf(query, "dryRun")) {
    const result = api.plane.preview(proposalOf(api, call, change));
    if (!result.ok && result.status !== 409)
      throw new ProblemError(result.slug, result.message, { status: result.status });
    const obstacles = result.ok ? [] : [{ slug: result.slug, message: result.message }];
    return jsonResponse(api, call, { featureLevel, dryRun: true, possible: result.ok, obstacles });
  }
  const version = await commitChange(api, call, change);
  return jsonResponse(api, call, { featureLevel, version });
}

/** The highest level that all members know. If that is not a new one, the level that only some know: the refusal then names the
 *  members that are behind. */
function nextLevel(state: ControlState): number {
  const { all, some } = levelsOf(state);
  return all > state.featureLevel ? all : some;
}
