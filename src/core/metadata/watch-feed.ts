import { assert } from "../../kernel/assert.ts";
import type { Command, Kind } from "./commands.ts";
import { type Change, diff, narrowedTo, replay } from "./diff.ts";
import type { ControlState } from "./state.ts";
import { type Tree, viewOf, viewsOfChange } from "./view.ts";

// The watch feed of the metadata: a bounded history of versions from which watchers resume.

/** One version of the state: who made it, and what changed since the version before. */
export interface VersionEvent {
  readonly version: number;
  /** The previous version; null if this version bootstrapped the cluster. */
  readonly previous: number | null;
  readonly kind: Kind;
  readonly by: string;
  readonly atMs: number;
  readonly reason: string | null;
  /** The id of the client request that caused the change. */
  readonly request?: string;
  readonly changes: readonly Change[];
}

/** A version as nodes send it along with a later state. Its changes can be derived from `undo`. */
export interface PastVersion extends Omit<VersionEvent, "changes"> {
  /** Changes that lead from this version's view back to the one before. */
  readonly undo: readonly Change[];
}

/** The response to a watcher that has seen everything up to some version. `reset`: the feed no longer has all versions since then, and
 *  the watcher must start again from `view`. */
export type Catchup =
  | { readonly kind: "events"; readonly events: readonly VersionEvent[] }
  | { readonly kind: "reset"; readonly version: number; readonly view: Tree };

export const FEED_EVENTS_MAX = 256;
/** Limit for the estimated size of all changes together. Large changes push out more of the old versions. */
export const FEED_CHANGES_MAX = 4096;

/** The latest versions, for watchers. Each watcher gets every version after the one that it names, once and in order. That holds
 *  across reconnects and on any node, because versions are Raft indexes. */
export class WatchFeed {
  #events: VersionEvent[] = [];
  #changes = 0;
  /** `#events` has all versions after this one. */
  #floor = 0;
  #state: ControlState | null;

  /** @param state the first state: the feed knows no earlier versions */
  constructor(state: ControlState | null) {
    this.#state = state;
    this.#floor = state?.version ?? 0;
  }

  /** Watchers that have seen this version or a later one get every version that follows. */
  get floor(): number {
    return this.#floor;
  }

  get version(): number {
    return this.#state?.version ?? 0;
  }

  get #view(): Tree {
    return this.#state ? viewOf(this.#state) : {};
  }

  /** Call this after each command that changed the state. */
  push(after: ControlState, { kind, by, atMs, reason, request }: Command): VersionEvent {
    assert(after.version > this.version, "versions come in order, each once");
    const changes = this.#state ? diff(...viewsOfChange(this.#state, after)) : diff({}, viewOf(after));
    const origin = { kind, by, atMs, reason, ...(request !== undefined && { request }) };
    const event = { version: after.version, previous: this.#state?.version ?? null, ...origin, changes };
    this.#state = after;
    this.#append(event);
    return event;
  }

  #append(event: VersionEvent): void {
    this.#events.push(event);
    this.#changes += event.changes.length;
    while (this.#events.length > FEED_EVENTS_MAX || (this.#changes > FEED_CHANGES_MAX && this.#events.length > 1)) {
      const oldest = this.#events.shift();
      this.#changes -= oldest?.changes.length ?? 0;
      this.#floor = oldest?.version ?? this.#floor;
    }
  }

  /** The feed of a newer state that arrived by state transfer, with the versions that led to it. Those versions continue this feed; if
   *  they begin after it ends, the versions in between are unknown. Versions that are inconsistent with each other, or that don't follow
   *  from a version seen here, are ignored.
   *  @param past newest first */
  continued(state: ControlState, past: readonly PastVersion[]): WatchFeed {
    const next = new WatchFeed(state);
    // Each step back copies and compares a whole table. A node that starts has no view to compare the other rows with.
    const needsFullView = this.#state !== null || past.some(({ previous }) => previous === null);
    const paths = past.flatMap(({ undo }) => undo.map(({ path }) => path));
    let [version, view] = [next.version, needsFullView ? next.#view : narrowedTo(next.#view, paths)];
    const events: VersionEvent[] = [];
    for (const { undo, ...pastVersion } of past) {
      if (version <= this.version) break;
      const previous = pastVersion.previous ?? 0;
      if (pastVersion.version !== version || previous >= version) return next;
      const before = pastVersion.previous === null ? {} : replay(view, undo);
      events.push({ ...pastVersion, changes: diff(before, view) });
      [version, view] = [previous, before];
    }
    const isContiguous = version === this.version && diff(this.#view, view).length === 0;
    if (version <= this.version && !isContiguous) return next;
    next.#floor = isContiguous ? this.#floor : version;
    for (const event of [...(isContiguous ? this.#events : []), ...events.reverse()]) next.#append(event);
    return next;
  }

  /** The versions after `version`; null: from the beginning. A watcher that has seen more than this node knows gets nothing until
   *  the node catches up. The result is `reset` for a version that never existed here (of another cluster, or of an abandoned
   *  incarnation). */
  since(version: number | null): Catchup {
    const isKnown = version === this.#floor || this.#events.some((event) => event.version === version);
    if (version === null || (version <= this.version && !isKnown))
      return { kind: "reset", version: this.version, view: this.#view };
    return { kind: "events", events: this.#events.filter((event) => event.version > version) };
  }

  /** The versions after `version`, as far as this feed has them. For nodes that get the state as well. */
  after(version: number): readonly VersionEvent[] {
    const catchup = this.since(version);
    return catchup.kind === "events" ? catchup.events : this.#events;
  }
}
