import { sorted } from "../../../core/metadata/state.ts";
import {
  type AgreedContent,
  presentText,
  TEXT_BYTES_MAX,
  type TextVersion,
  textName,
  textSchema,
} from "../../../core/metadata/texts.ts";
import { check, type View } from "../../../db/api.ts";
import { fromUtf8, utf8 } from "../../../kernel/bytes.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkType, readUtf8 } from "../../listener/body.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  mayForward,
  redirectToLeader,
  stateOf,
  timeoutOf,
  versionTag,
} from "../handler/control.ts";
import { eventStream, eventText } from "../handler/sse.ts";
import { sinceOf } from "./config.ts";
import { ConfigStream, withId } from "./config-stream.ts";
import { checkSyntax } from "./text-syntax.ts";

// The handlers for texts: YAML or JSON documents that applications store through Raft. Each is stored and returned exactly as it was sent.

/** The first type of each format is used in responses. */
export const TEXT_TYPES = {
  yaml: ["application/yaml", "application/x-yaml", "text/yaml", "text/x-yaml"],
  json: ["application/json"],
} as const;

const LIMIT = { bytes: TEXT_BYTES_MAX, slug: "body-too-large", setting: "of a text" } as const;

/** The most readers that watch texts at one node. Each costs a connection, and no memory for events. */
export const WATCHERS_MAX = 1_000;

/** `GET /v1/config/texts` */
export function listTexts(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const state = stateOf(api);
  const texts = sorted(state.texts).flatMap(({ name }): View[] => {
    const present = presentText(state, name);
    return present ? [{ name, ...versionView(present) }] : [];
  });
  return jsonResponse(api, call, { version: state.version, texts });
}

/** `GET /v1/config/texts/{name}`: the text itself. With `?version` one of the last versions, with `?watch` each new one as an event. */
export function makeTextReader(api: Api): (call: HttpRequest, id: string) => Response | Promise<Response> {
  let watchers = 0;
  return (call, id) => {
    const name = check(textName, id, "bad-text-name");
    const query = parseQuery(call.search);
    if (!flagOf(query, "watch")) return getText(api, call, name);
    checkParameters(query, ["watch", "since"]);
    const since = sinceOf(call);
    if (watchers >= WATCHERS_MAX)
      throw new ProblemError("too-many-streams", `this node serves at most ${WATCHERS_MAX} watchers: ask another node`);
    const stream = new ConfigStream(api, makePoller(api, name, since), (change) => {
      watchers += change;
    });
    return eventStream(api, call, stream.body);
  };
}

async function getText(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["version", "consistent", "timeoutMs"]);
  const [timeoutMs] = [timeoutOf(call), mayForward(call)];
  const state = flagOf(query, "consistent") ? await api.plane.read(timeoutMs) : stateOf(api);
  const requestedVersion = integerOf(query, "version", { min: 0, max: Number.MAX_SAFE_INTEGER, otherwise: 0 });
  const entry =
    requestedVersion === 0
      ? presentText(state, name)
      : state.texts.get(name)?.versions.find(({ version }) => version === requestedVersion);
  if (!entry?.content) throw missing(name, requestedVersion);
  const { format, text } = entry.content;
  const headers = { "content-type": TEXT_TYPES[format][0], etag: versionTag(entry.version) };
  return new Response(utf8(text), { headers: { ...baseHeaders(api, call), ...headers } });
}

function missing(name: string, version: number): ProblemError {
  const which = version === 0 ? "" : ` with version ${version}`;
  return new ProblemError("no-such-text", `there is no text ${name}${which}: see /v1/config/texts/${name}/history`, {
    status: 404,
  });
}

/** `GET /v1/config/texts/{name}/history`: its last versions, the newest first. */
export function textHistory(api: Api, call: HttpRequest, id: string): Response {
  checkParameters(parseQuery(call.search), []);
  const name = check(textName, id, "bad-text-name");
  const text = stateOf(api).texts.get(name);
  if (!text) throw new ProblemError("no-such-text", `there never was a text ${name}`, { status: 404 });
  return jsonResponse(api, call, { name, history: text.versions.map(versionView) });
}

/** `PUT /v1/config/texts/{name}` */
export async function putText(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const name = check(textName, id, "bad-text-name");
  const type = checkType(call, [...TEXT_TYPES.yaml, ...TEXT_TYPES.json]);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const format = type === TEXT_TYPES.json[0] ? "json" : "yaml";
  const content = check(textSchema, { format, text: textOf(await readUtf8(call, LIMIT)) }, "bad-text");
  await checkSyntax(content);
  const version = await commitChange(api, call, { kind: "set-text", name, content });
  return jsonResponse(api, call, { name, version, format }, { headers: { etag: versionTag(version) } });
}

function textOf(body: Uint8Array): string {
  try {
    return fromUtf8(body);
  } catch {
    throw new ProblemError("bad-text", "a text must be valid UTF-8");
  }
}

/** `DELETE /v1/config/texts/{name}`: its history stays. */
export async function deleteText(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const name = check(textName, id, "bad-text-name");
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const version = await commitChange(api, call, { kind: "set-text", name, content: null });
  return new Response(null, { status: 204, headers: { ...baseHeaders(api, call), etag: versionTag(version) } });
}

/** Without the text: most readers of lists want to know which one to read. */
function versionView({ version, content, by, reason, atMs }: TextVersion): { readonly [name: string]: View } {
  const about = content && { format: content.format, bytes: utf8(content.text).length };
  return { version, ...(about ?? { format: null, bytes: 0 }), by, reason, at: rfc3339(atMs) };
}

/** Returns a function that gives the versions of a text since its last call, as events: `text`, or `deleted`. Without `since` the first
 *  event is the current version. A reader that was disconnected for longer than the history reaches gets the versions that are left. */
function makePoller(api: Api, name: string, since: number | null): () => string {
  let seen = since;
  let isGone = false;
  return () => {
    const { state } = api.plane;
    if (!state) return ""; // the events begin once this node knows the configuration
    const { texts, version: now } = state;
    const versions = texts.get(name)?.versions ?? [];
    const [latest] = versions;
    const unseen = seen === null ? versions.slice(0, 1) : versions.filter(({ version }) => version > (seen ?? 0));
    const isForgotten = !latest && seen !== null && !isGone; // deleted, and its history was evicted
    isGone = !latest;
    seen = Math.max(seen ?? 0, latest?.version ?? now);
    if (isForgotten) return withId(now, eventText("deleted", { name, version: now }));
    return unseen
      .toReversed()
      .map((entry) => withId(entry.version, eventOf(name, entry, entry.content)))
      .join("");
  };
}

function eventOf(name: string, version: TextVersion, content: AgreedContent | null): string {
  const view = { name, ...versionView(version) };
  return content ? eventText("text", { ...view, text: content.text }) : eventText("deleted", view);
}
