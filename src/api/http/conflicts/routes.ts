import type { Api } from "../handler/api.ts";
import { read } from "../handler/read-forwarding.ts";
import { HEADERS, type Route } from "../handler/route.ts";
import { bringBackSchema, resolveAllSchema, resolveSchema } from "../handler/schemas.ts";
import {
  getConflict,
  getSettled,
  listConflicts,
  resolveConflict,
  resolveConflicts,
  SELECTING,
  summarizeConflicts,
  summarizeFields,
  undoResolution,
  watchConflicts,
} from "./handlers.ts";

const JSON_BODY = "application/json";

/** The routes that read and resolve conflicts. Each also exists under /cluster, because operators know such paths from other systems. */
export function conflictRoutes(api: Api): Route[] {
  const at = (path: string): Route[] => [
    ...summaryRoutes(api, path),
    ...readRoutes(api, path),
    ...resolveRoutes(api, path),
  ];
  return [
    ...at("/v1/conflicts"),
    ...at("/cluster/conflicts").map((route) => ({ ...route, id: `${route.id}OfCluster` })),
  ];
}

function summaryRoutes(api: Api, path: string): Route[] {
  return [
    {
      method: "get",
      path: `${path}/summary`,
      id: "summarizeConflicts",
      right: "read keys",
      response: "conflicts.conflictSummary",
      summary: "Counts the open conflicts",
      answers: { 200: "open, by bucket, and by the regions that their values were written in" },
      handle: (call) => summarizeConflicts(api, call),
    },
    {
      method: "get",
      path: `${path}/summary/fields`,
      id: "summarizeConflictFields",
      right: "read keys",
      response: "conflicts.fieldSummary",
      summary: "Counts the open conflicts by key prefix and field. This reads each record that is in conflict",
      query: ["bucket", "prefix"],
      answers: { 200: "the groups, the largest one first" },
      handle: (call) => summarizeFields(api, call),
    },
  ];
}

function readRoutes(api: Api, path: string): Route[] {
  return [
    {
      method: "get",
      path,
      id: "listConflicts",
      right: "read keys",
      response: "conflicts.conflictPage",
      summary: "Lists records with concurrent values, by bucket and key, or the oldest conflict first",
      query: SELECTING,
      answers: { 200: "a page of conflicts; continue with `cursor`" },
      handle: (call) => listConflicts(api, call),
    },
    {
      method: "get",
      path: `${path}/events`,
      id: "streamConflicts",
      right: "read keys",
      summary:
        "Sends conflicts as they open, change and are resolved at this node (SSE). `open` says how many there are",
      query: ["bucket", "prefix"],
      answers: { 200: "an endless stream of events" },
      types: ["text/event-stream"],
      handle: (call) => watchConflicts(api, call),
    },
    {
      method: "get",
      path: `${path}/{id}`,
      id: "getConflict",
      right: "read keys",
      response: "conflicts.oneConflict",
      summary:
        "Returns one conflict, with the value before it and the changes that only one side made. For an outdated id, the response has the conflict as it is now",
      answers: { 200: "its values with their writers", 404: "`settled` or `unknown`" },
      handle: read(api, (call, id) => getConflict(api, call, id)),
    },
    {
      method: "get",
      path: `${path}/{id}/settled`,
      id: "getSettledConflict",
      right: "read keys",
      response: "conflicts.settledConflict",
      summary: "Returns how a conflict was resolved, and the removed values, which are stored for 7 days",
      answers: { 200: "who, when, why, and the values", 404: "`unknown`" },
      handle: read(api, (call, id) => getSettled(api, call, id)),
    },
  ];
}

function resolveRoutes(api: Api, path: string): Route[] {
  return [
    {
      method: "post",
      path: `${path}/resolve`,
      id: "resolveConflicts",
      right: "resolve keys",
      response: "conflicts.resolvedAll",
      summary: "Resolves all conflicts that the parameters select by one rule, one page at a time",
      query: [...SELECTING, "dryRun"],
      body: { [JSON_BODY]: resolveAllSchema },
      answers: { 200: "`settled`, `left` with the reasons, and a `cursor` while there are more" },
      handle: (call) => resolveConflicts(api, call),
    },
    {
      method: "post",
      path: `${path}/{id}/resolve`,
      id: "resolveConflict",
      right: "resolve keys",
      response: "conflicts.resolved",
      responseHeaders: HEADERS.written,
      summary: "Resolves one conflict: replaces exactly the values that its id identifies",
      query: ["dryRun"],
      body: { [JSON_BODY]: resolveSchema },
      answers: {
        200: "the current value",
        404: "`settled`",
        409: "`conflict-changed`, with the `current` id; `contested`: the proposal has fields that you must decide",
      },
      handle: (call, id) => resolveConflict(api, call, id),
    },
    {
      method: "post",
      path: `${path}/{id}/undo`,
      id: "undoConflict",
      right: "resolve keys",
      response: "conflicts.undone",
      responseHeaders: HEADERS.written,
      summary: "Restores the values that were removed when this conflict was resolved, by an ordinary write",
      query: ["dryRun"],
      body: { [JSON_BODY]: bringBackSchema },
      answers: {
        200: "`place` says whether the values replace the resolution, or become siblings of later writes",
        404: "`unknown`: the conflict was not resolved, or too long ago",
        409: "`undone-already`; `not-kept`: a value was too large, its document is gone, or the id is that of a deleted bounded counter",
      },
      handle: (call, id) => undoResolution(api, call, id),
    },
  ];
}
