import { autopilotSchema } from "../../../core/metadata/schemas.ts";
import { viewOf } from "../../../core/metadata/view.ts";
import type { VersionEvent } from "../../../core/metadata/watch-feed.ts";
import { check, type View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, rfc3339 } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  mayForward,
  readSmallJson,
  redirectToLeader,
  stateOf,
  timeoutOf,
  versionTag,
} from "../handler/control.ts";
import { eventStream, eventText, MAX_STREAMS } from "../handler/sse.ts";
import { ConfigStream, withId } from "./config-stream.ts";

// The handlers that read the committed configuration, and set autopilot.

/** `GET /v1/config`: the committed configuration as this node knows it. With `?consistent` it includes everything that any node had
 *  acknowledged before the request; without a quorum that is a 503. */
export async function getConfig(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["consistent", "timeoutMs", "watch"]);
  const isConsistent = flagOf(query, "consistent");
  const [timeoutMs] = [timeoutOf(call), mayForward(call)]; // wrong values are reported even where they have no effect
  const redirect = isConsistent ? redirectToLeader(api, call) : null;
  if (redirect) return redirect;
  const state = isConsistent ? await api.plane.read(timeoutMs) : stateOf(api);
  const { version } = state;
  const hash = state === api.plane.state ? api.plane.hash : null;
  const view = { version, hash, consistent: isConsistent, config: viewOf(state) };
  return jsonResponse(api, call, view, { headers: { etag: versionTag(version) } });
}

/** `PUT /v1/config/autopilot`: replaces all of its settings. */
export async function putAutopilot(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const settings = check(autopilotSchema, await readSmallJson(call), "bad-autopilot");
  const version = await commitChange(api, call, { kind: "set-autopilot", settings });
  return jsonResponse(api, call, { version, autopilot: { ...settings } }, { headers: { etag: versionTag(version) } });
}

/** `GET /v1/config`. With `?watch&since=V` it sends every version after V, each once and in order (SSE). `Last-Event-ID` takes
 *  precedence over `since`. Without either the stream begins with `reset`, which has the whole configuration. */
export function makeConfigReader(api: Api): (call: HttpRequest) => Response | Promise<Response> {
  let streams = 0;
  return (call) => {
    const query = parseQuery(call.search);
    if (!flagOf(query, "watch")) return getConfig(api, call);
    checkParameters(query, ["watch", "since"]);
    const since = sinceOf(call);
    if (streams >= MAX_STREAMS)
      throw new ProblemError(
        "too-many-streams",
        `this node serves at most ${MAX_STREAMS} watchers: close one, or ask another node`,
      );
    const stream = new ConfigStream(api, makePoller(api, since), (change) => {
      streams += change;
    });
    return eventStream(api, call, stream.body);
  };
}

/** Null means: from the beginning. */
export function sinceOf({ headers, search }: HttpRequest): number | null {
  const last = headers.get("last-event-id");
  const query = last === null ? parseQuery(search) : new Map([["Last-Event-ID", last]]);
  const name = last === null ? "since" : "Last-Event-ID";
  if (!query.has(name)) return null;
  return integerOf(query, name, { min: 0, max: Number.MAX_SAFE_INTEGER, otherwise: 0 });
}

/** Returns a function that gives the events since its last call; "" if there are none. A reader that falls behind the oldest version in
 *  the feed gets a `reset`. */
function makePoller(api: Api, since: number | null): () => string {
  let seen = since;
  return () => {
    const update = api.plane.feed.since(seen);
    if (update.kind === "reset") {
      seen = update.version;
      return withId(update.version, eventText("reset", { version: update.version, config: update.view }));
    }
    seen = update.events.at(-1)?.version ?? seen;
    return update.events.map((event) => withId(event.version, eventText("version", versionView(event)))).join("");
  };
}

/** A change without `before` adds a path; a change without `after` removes it. */
function versionView({ version, previous, kind, by, atMs, reason, request, changes }: VersionEvent): View {
  const diff = changes.map(({ path, before, after }): View => ({ path, before, after }));
  return { version, previous, kind, by, at: rfc3339(atMs), reason, request, changes: diff };
}
