import { z } from "zod";
import type { ControlState } from "../../core/metadata/state.ts";
import type { VersionEvent, WatchFeed } from "../../core/metadata/watch-feed.ts";
import { InputError } from "../../kernel/assert.ts";
import type { ConflictChange, HealthReport, ReplicaApi } from "../../replica/api.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Env } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { callRpc, defineRpc, type Requester, type RpcHandlers } from "../../runtime/transport/rpc.ts";
import { type AuditEvent, type Head, timeText } from "./line.ts";
import { type AuditLog, WITNESSED } from "./log.ts";
import { begunIn } from "./placement-details.ts";
import { RepeatLimiter } from "./repeat-limiter.ts";
import { LOST_END } from "./verify.ts";

// Feeds cluster-wide events into the audit log, so that the nodes' logs vouch for each other. A hash chain alone can't show that its end
// was cut off, so each node witnesses the heads of the others' logs.

/** Interval at which the heads of other nodes' logs are recorded. They are also recorded when a link goes down or this node stops.
 *  Longer: an attacker who rewrites a log and kills all other nodes has more time. Shorter: more lines without other information. */
const WITNESS_MS = 3_600_000;
const PLACES_MAX = 8;

const TIMEOUT_MS = 5_000;
const headSchema = z.object({ line: z.int().min(1), hash: z.string().length(64) });
/** The call by which a node requests the heads that its peers know of its own log. */
const HEADS = defineRpc("audit-heads", z.unknown(), z.object({ heads: z.array(headSchema).max(64) }));

export interface ClusterEventSources {
  /** The committed configuration, and a callback after each change. */
  readonly plane: {
    readonly state?: ControlState | null;
    readonly feed: Pick<WatchFeed, "version" | "since" | "after">;
    onChange(listener: () => void): () => void;
  };
  /** The health reports of other nodes, which include the heads of their logs. */
  readonly healthReports: { onReport: (node: string, condition: HealthReport) => void };
  readonly replica: Pick<ReplicaApi, "node" | "subscribe"> & {
    readonly peerListener: { readonly rpc: Pick<RpcHandlers<{ readonly node: string }>, "handle"> };
    readonly readiness: { peers(): readonly Peer[] };
  };
  readonly placement?: { readonly shards: { onConflict(listener: (change: ConflictChange) => void): () => void } };
  readonly env: Pick<Env, "clock" | "timers" | "log">;
  /** Without files, each start begins a new log. */
  readonly extras: { readonly auditFiles?: unknown };
}

type Peer = Requester & { readonly node: string };

/** Starts recording what every node logs: all versions of the configuration, and the heads of the other nodes' logs. So the logs of
 *  other nodes reveal a log that was truncated or rewritten. Returns a function that stops the recording. */
export function listen(log: AuditLog, sources: ClusterEventSources): () => Promise<void> {
  const { plane, healthReports, replica, env, extras } = sources;
  const resolvedLimiter = new RepeatLimiter((event) => log.note(event), env.timers);
  const witness = new Witness();
  for (const { node, ...head } of log.witnessed) witness.remember(node, head);
  witness.takeUnwritten(); // these heads are already in the log
  healthReports.onReport = (node, { audit }) => {
    if (audit) witness.remember(node, audit);
  };
  replica.peerListener.rpc.handle(HEADS, (_, { node }) => ({ heads: witness.headsOf(node) }));
  const write = (): void => {
    const heads = witness.takeUnwritten();
    if (heads.length > 0) log.note({ what: WITNESSED, by: null, heads });
  };
  const compared = new Set<string>();
  const unsubscribeReplica = replica.subscribe((event) => {
    if (event.kind === "conflict") noteResolved(resolvedLimiter, replica.node, event.change);
    if (event.kind !== "link") return;
    if (event.state !== "up") return write();
    const peer = replica.readiness.peers().find(({ node }) => node === event.peer);
    if (!peer || compared.has(peer.node) || extras.auditFiles === undefined) return;
    compared.add(peer.node);
    void compare(log, peer, env.log).then((isDone) => isDone || compared.delete(peer.node));
  });
  const unsubscribeShards = sources.placement?.shards.onConflict((change) =>
    noteResolved(resolvedLimiter, replica.node, change),
  );
  const unsubscribePlane = plane.onChange(() => noteVersions(log, plane));
  noteVersions(log, plane);
  const witnessing = new PeriodicTask(env, async () => {
    write();
    return WITNESS_MS;
  });
  witnessing.within(WITNESS_MS);
  return async () => {
    unsubscribePlane();
    unsubscribeReplica();
    unsubscribeShards?.();
    resolvedLimiter.end();
    witnessing.stop();
    write();
  };
}

/** Detects lines that were removed from the end of the log while this node was down, using the heads that it had reported to the peer.
 *  Returns false if the peer didn't respond. */
async function compare(log: AuditLog, peer: Peer, nodeLog: Pick<Env["log"], "warn">): Promise<boolean> {
  let heads: readonly Head[];
  try {
    ({ heads } = await callRpc(peer, HEADS, {}, TIMEOUT_MS));
  } catch (error) {
    // The peer is down again, or its response is malformed.
    if (error instanceof LinkError || error instanceof InputError) return false;
    throw error;
  }
  const lost = await log.findMissing(heads);
  if (lost.length === 0) return true;
  const line = Math.max(...lost.map((head) => head.line));
  log.note({ what: LOST_END, by: null, witness: peer.node, line, heads: lost.map((head) => ({ ...head })) });
  nodeLog.warn("audit.lost-end", { witness: peer.node, line });
  return true;
}

/** Records a conflict that an ordinary write has resolved. (An explicit resolve is recorded with its request.) Applications may do
 *  this all the time, so such writes are counted for each author and bucket; the journal has each of them. */
function noteResolved(
  resolvedLimiter: RepeatLimiter,
  self: string,
  { bucket, key, before, id, by, isAsked }: ConflictChange,
): void {
  if (id !== null || before === null || isAsked || by?.node !== self) return;
  const event = {
    what: "conflict.overwritten",
    by: by.author,
    request: by.request,
    conflicts: [{ id: before, bucket, key }],
  };
  resolvedLimiter.take(event, JSON.stringify([by.author, bucket]));
}

function noteVersions(log: AuditLog, { feed, state = null }: ClusterEventSources["plane"]): void {
  const { version } = log;
  if (feed.version <= version) return;
  const news = feed.since(version);
  if (news.kind === "events") {
    for (const event of news.events) log.note(eventOf(event, state));
    return;
  }
  // A recovery discards versions that this node may have seen. The versions after the recovery are still known.
  const known = version === 0 ? [] : feed.after(version).filter((event) => event.version > version);
  const next = known[0]?.previous ?? news.version;
  if (next > version) log.note({ what: "config.unheard", by: null, after: version, version: next });
  for (const event of known) log.note(eventOf(event, state));
}

/** Gives events that can't be undone a name of their own. */
function nameOf({ kind, changes }: VersionEvent): string {
  if (kind === "raise-incarnation") return "recover";
  const isDestroyed = changes.some(({ path, after }) => path[0] === "bucketKeys" && after === "destroyed");
  return isDestroyed ? "destroy-bucket-key" : kind;
}

function eventOf(event: VersionEvent, state: ControlState | null): AuditEvent {
  const { kind, by, version, previous, reason, request, atMs, changes } = event;
  const places = [...new Set(changes.map(({ path }) => path.slice(0, 2).join("/")))];
  return {
    what: `config.${nameOf(event)}`,
    by,
    request,
    version,
    // The versions after `previous` are lost, and no other event records that.
    ...(kind === "raise-incarnation" && { goesOnFrom: previous }),
    ...(reason !== null && { reason }),
    agreed: timeText(atMs),
    changed: places.slice(0, PLACES_MAX),
    ...(state && (kind === "reshard" || kind === "change-holders") && begunIn(state, version)),
  };
}

/** The most nodes that are remembered. If there are more, the node with the oldest report is forgotten. */
const NODES_MAX = 1_024;
/** Most heads that are remembered of each node. The longest alone isn't enough: a log that lost its end grows again, and its
 *  longest head would soon be one of the new lines. */
const HEADS_MAX = 16;

/** Remembers the heads that other nodes reported of their logs. */
class Witness {
  readonly #heads = new Map<string, readonly Head[]>();
  /** Hashes of the heads that are already in this node's log. */
  readonly #written = new Map<string, string>();

  /** Remembers a head. The longest one is always kept, because a log that is shorter than before has lost its end. */
  remember(node: string, { line, hash }: Head): void {
    const known = this.#heads.get(node) ?? [];
    this.#heads.delete(node);
    const all = line === 0 || known.some((head) => head.hash === hash) ? known : [...known, { line, hash }];
    const longest = longestOf(all);
    const evicted = all.length > HEADS_MAX ? all.find((head) => head !== longest) : undefined;
    this.#heads.set(
      node,
      all.filter((head) => head !== evicted),
    );
    const [oldest] = this.#heads.keys();
    if (oldest === undefined || this.#heads.size <= NODES_MAX) return;
    this.#heads.delete(oldest);
    this.#written.delete(oldest);
  }

  headsOf(node: string): readonly Head[] {
    return this.#heads.get(node) ?? [];
  }

  /** Returns each node's latest head if it isn't in the log yet. The caller must record the result. */
  takeUnwritten(): { readonly node: string; readonly line: number; readonly hash: string }[] {
    return [...this.#heads].flatMap(([node, heads]) => {
      const last = heads.at(-1);
      if (last === undefined || this.#written.get(node) === last.hash) return [];
      this.#written.set(node, last.hash);
      return [{ node, ...last }];
    });
  }
}

function longestOf(heads: readonly Head[]): Head | undefined {
  return heads.reduce<Head | undefined>(
    (longest, head) => (longest && longest.line > head.line ? longest : head),
    undefined,
  );
}
