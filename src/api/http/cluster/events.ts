import { EventQueue, type Push, type View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { ConflictChange, ReplicaEvent } from "../../../replica/api.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import type { MemberChange, MemberView } from "../deps.ts";
import { type Api, rfc3339 } from "../handler/api.ts";
import { eventStream, MAX_STREAMS } from "../handler/sse.ts";
import { nodeViews } from "./cluster.ts";

/** `GET /cluster/events`: changes of members, links, conflicts, damage, leaders and the configuration, as they happen at this
 *  node (SSE). */
export function makeEventStreams(api: Api): (call: HttpRequest) => Response {
  let streams = 0;
  return (call) => {
    checkParameters(parseQuery(call.search), []);
    if (streams >= MAX_STREAMS)
      throw new ProblemError(
        "too-many-streams",
        `this node serves at most ${MAX_STREAMS} event streams: close one, or ask another node`,
      );
    const stream = new EventQueue(api.env, (push) => {
      streams += 1;
      const stops = subscribe(api, call, push);
      const end = (): void => {
        streams -= 1;
      };
      return [...stops, end];
    });
    return eventStream(api, call, stream.body);
  };
}

function subscribe(api: Api, call: HttpRequest, push: Push): (() => void)[] {
  const { replica, events, plane } = api;
  const planeEvents = new ControlPlaneEvents(plane, push);
  const pushConflict = (change: ConflictChange): void => {
    const event = api.db.conflicts.nodeEventOf(call, change);
    if (event) push("conflict", event);
  };
  const stops = [
    events.subscribe((member, change) => push("member", memberView(member, change))),
    replica.subscribe((event) => {
      if (event.kind === "conflict") pushConflict(event.change);
      else if (event.kind !== "committed" && event.kind !== "edited" && event.kind !== "hint")
        push(event.kind, replicaEventView(event));
    }),
    plane.onChange(() => planeEvents.tell()),
    ...(api.placement ? [api.placement.shards.onConflict(pushConflict)] : []),
  ];
  push("nodes", { nodes: nodeViews(api, replica.status()) });
  planeEvents.tell();
  return stops;
}

/** Sends changes of the leader and of the configuration to one event stream. */
class ControlPlaneEvents {
  readonly #plane: Api["plane"];
  readonly #push: Push;
  #leader: string | null = null;
  #term = 0;
  #version: number;

  constructor(plane: Api["plane"], push: Push) {
    this.#plane = plane;
    this.#push = push;
    this.#version = plane.feed.version;
  }

  /** For a new configuration it sends the kind of change and the reason, not the difference, which `GET /v1/config?watch` sends. */
  tell(): void {
    const { leader, term } = this.#plane.status();
    if (leader !== this.#leader || (leader !== null && term !== this.#term)) this.#push("leader", { leader, term });
    this.#leader = leader;
    this.#term = term;
    const update = this.#plane.feed.since(this.#version);
    // A node that has just started may show an older version for a moment, until it has read its own log.
    this.#version = Math.max(this.#version, this.#plane.feed.version);
    if (update.kind === "reset")
      this.#push("config", { version: update.version, kind: "reset", by: null, reason: null });
    else for (const { version, kind, by, reason } of update.events) this.#push("config", { version, kind, by, reason });
  }
}

/** `change`: up, update, suspect, refuted, dead, left, conflict, keys-changed. */
function memberView(member: MemberView, { kind, by }: MemberChange): View {
  const { id, region, state, incarnation, gossipAddress, sinceMs } = member;
  const change = kind.replace(/^member-/, "");
  return { id, region, change, by, state, incarnation, address: gossipAddress, since: rfc3339(sinceMs) };
}

function replicaEventView(event: Exclude<ReplicaEvent, { kind: "committed" | "edited" | "hint" | "conflict" }>): View {
  switch (event.kind) {
    case "link":
      return { peer: event.peer, state: event.state, reason: event.reason };
    case "damage":
      return { partition: event.partition, leaf: event.leaf, healed: event.healed };
    case "failed":
      return { reason: event.reason };
  }
}
