import type { Rng } from "../../src/kernel/rng.ts";
import { type Endpoint, endpointKey, ipToBytes } from "../wire/address.ts";
import type { NodeState } from "../wire/messages.ts";
import type { PushPull, StreamMessage } from "../wire/stream.ts";
import type { SwimContext } from "./context.ts";
import type { MemberRecord } from "./member-table.ts";
import type { MembershipUpdates } from "./membership-updates.ts";
import { pushPullMs } from "./profile.ts";
import type { Effect, StreamId } from "./protocol.ts";
import type { SerfLayer } from "./serf.ts";
import { DIGEST_TAG, DIGEST_VERSION, digestMessage, digestOf, isDigest, isSameTable } from "./table-digest.ts";

// Push/pull anti-entropy of the membership list, which joins pools and heals what gossip has missed.

/** Time limit for connecting, sending both tables and reading them. Longer: a stuck stream holds its place longer. Shorter: large
 *  tables don't get through a slow connection. */
export const STREAM_TIMEOUT_MS = 10_000;
/** The first pause after a failed try of the seeds. It doubles up to the profile's `seedRetryMsMax`. */
const SEED_RETRY_MS_MIN = 1000;

type OpenStream = Extract<Effect, { kind: "open-stream" }>;

interface Seed {
  readonly address: Endpoint;
  /** The address that a connection to the seed last led to: the member has this address. */
  resolved: Endpoint;
  joinedMs: number;
  trying: boolean;
}

/** Why we opened a stream: for a seed, or to send a hash of our table, which the other member may have as well. */
interface PendingStream {
  readonly seed?: Seed | undefined;
  readonly sent?: { readonly digest: Uint8Array; readonly to: Endpoint };
}

/** Compares whole tables: regularly with a random member, with the seeds until each is an alive member, and with dead members in
 *  case they are alive. */
export class PushPullSync {
  readonly #context: SwimContext;
  readonly #updates: MembershipUpdates;
  readonly #serf: SerfLayer;
  #seeds: Seed[] = [];
  #remembered: readonly Endpoint[] = [];
  #rememberedUntilMs = 0;
  #rememberedTry: StreamId = 0;
  #seedTries = 0;
  #seedTimer = 0;
  /** Streams that we opened and that haven't ended. */
  readonly #open = new Map<StreamId, PendingStream>();

  constructor(context: SwimContext, updates: MembershipUpdates, serf: SerfLayer) {
    this.#context = context;
    this.#updates = updates;
    this.#serf = serf;
  }

  start(): void {
    const { profile, rng } = this.#context;
    this.#context.setTimer({ kind: "push-pull" }, profile.pushPullIntervalMs * rng.unit());
    this.#context.setTimer({ kind: "reconnect" }, profile.reconnectIntervalMs * rng.unit());
  }

  /** Changes the list of seeds. Seeds that stay keep their state; otherwise each change of the list would trigger a push/pull with
   *  all of them. Open streams also refer to these objects. */
  join(seeds: readonly Endpoint[], remembered: readonly Endpoint[]): void {
    this.#remembered = remembered;
    this.#rememberedUntilMs = this.#context.nowMs + this.#context.profile.reclaimMs;
    const known = new Map(this.#seeds.map((seed) => [endpointKey(seed.address), seed]));
    this.#seeds = seeds.map(
      (address) =>
        known.get(endpointKey(address)) ?? {
          address,
          resolved: address,
          joinedMs: Number.NEGATIVE_INFINITY,
          trying: false,
        },
    );
    this.#seedTries = 0;
    this.trySeeds();
  }

  /** Tries the seeds, and never stops: after a network partition of any length, or if all seeds were down at the start, the members
   *  must find each other without help. If we are alone, all seeds are tried. Otherwise one is enough, because what it knows
   *  spreads. */
  trySeeds(): void {
    const { leaving, rng, profile, table } = this.#context;
    if (leaving || this.#seeds.length + this.#remembered.length === 0) return;
    const missing = this.#seeds.filter((seed) => !this.#isMember(seed));
    const idle = missing.filter((seed) => !seed.trying);
    const chosen = table.liveCount === 0 ? idle : anyOf(idle, rng);
    const remembered = this.#rememberedToTry();
    const isFullyJoined = missing.length + remembered.length === 0 && table.liveCount > 0;
    const pauseMs = isFullyJoined ? profile.seedRetryMsMax : this.#seedPauseMs();
    this.#seedTries = isFullyJoined ? 0 : Math.min(16, this.#seedTries + 1);
    for (const seed of chosen) this.#pushPull(seed.address, seed);
    if (!this.#open.has(this.#rememberedTry))
      for (const address of anyOf(remembered, rng)) this.#rememberedTry = this.#pushPull(address, undefined);
    this.#context.dropTimer(this.#seedTimer);
    this.#seedTimer = this.#context.setTimer({ kind: "seeds" }, this.#jittered(pauseMs));
  }

  /** The addresses from earlier runs at which to look for members. Some are tried even if we aren't alone, because separate groups may
   *  form after a restart of all nodes. In that case they are tried for as long as dead members are, except for addresses that this
   *  run already knows. */
  #rememberedToTry(): readonly Endpoint[] {
    const { table, nowMs } = this.#context;
    if (table.liveCount === 0) return this.#remembered;
    if (nowMs > this.#rememberedUntilMs) return [];
    return this.#remembered.filter((address) => !this.#context.isOurs(address) && !table.at(address));
  }

  pushPullTimer(): void {
    const { leaving, table, profile, nowMs, vivaldi } = this.#context;
    if (leaving) return;
    for (const name of table.reclaim(nowMs - profile.reclaimMs)) vivaldi.forget(name);
    const [partner] = table.sampleLive(1, (record) => record.state === "alive");
    if (partner) this.#compare(partner);
    this.#context.setTimer({ kind: "push-pull" }, pushPullMs(profile, table.poolSize));
  }

  reconnectTimer(): void {
    const { leaving, table, profile, rng } = this.#context;
    if (leaving) return;
    this.#context.setTimer({ kind: "reconnect" }, this.#jittered(profile.reconnectIntervalMs));
    const record = table.anyDead();
    if (record && rng.unit() * table.poolSize < table.deadCount) this.#pushPull(record.contact, undefined);
  }

  /** Responds to a request for the hash of our table. Any other user message on a stream gets no response. */
  answerDigest(id: StreamId, message: StreamMessage): void {
    const digest = isDigest(message) ? this.#digest() : null;
    if (digest) this.#context.emit({ kind: "reply", id, message: digestMessage(digest) });
    else this.#context.emit({ kind: "close-stream", id });
  }

  /** Merges the other table before responding, so that our response refutes accusations against us in that table. */
  answer(id: StreamId, request: PushPull): void {
    this.#merge(request);
    this.#context.emit({ kind: "reply", id, message: this.#tableOf(this.#context.table.records(), request.join) });
  }

  streamReply(id: StreamId, remote: Endpoint, message: StreamMessage): void {
    const pending = this.#open.get(id);
    if (!pending) return;
    this.#open.delete(id);
    const { seed, sent } = pending;
    if (sent) {
      if (!isSameTable(message, sent.digest)) this.#onTablesDiffer(sent.to);
      return;
    }
    if (message.type !== "push-pull") {
      this.#seedFailed(seed, message.type === "error" ? message.text : `it answered with ${message.type}`);
      return;
    }
    this.#merge(message);
    if (!seed) return;
    seed.trying = false;
    seed.resolved = remote;
    seed.joinedMs = this.#context.nowMs;
    this.#context.emit({ kind: "joined", seed: seed.address, members: this.#context.table.poolSize });
  }

  streamFailed(id: StreamId, reason: string): void {
    const pending = this.#open.get(id);
    this.#open.delete(id);
    // The member may not support hashes despite its tag, so fall back to a full push/pull.
    if (pending?.sent) this.#onTablesDiffer(pending.sent.to);
    else this.#seedFailed(pending?.seed, reason);
  }

  #seedFailed(seed: Seed | undefined, reason: string): void {
    if (!seed) return;
    seed.trying = false;
    const nextTryMs = this.#seedPauseMs();
    this.#context.emit({ kind: "join-failed", seed: seed.address, reason, nextTryMs });
  }

  #seedPauseMs(): number {
    return Math.min(this.#context.profile.seedRetryMsMax, SEED_RETRY_MS_MIN * 2 ** this.#seedTries);
  }

  /** Sends whole tables only if their hashes differ. In an idle pool they are equal, however large it is. */
  #compare({ contact: to, meta }: MemberRecord): void {
    const digest = meta.get(DIGEST_TAG) === DIGEST_VERSION ? this.#digest() : null;
    this.#context.counts.tableComparisons += 1;
    if (digest) this.#openStream(to, digestMessage(digest), { sent: { digest, to } });
    else this.#onTablesDiffer(to);
  }

  #onTablesDiffer(to: Endpoint): void {
    if (this.#context.leaving) return;
    this.#context.counts.tableDifferences += 1;
    this.#pushPull(to, undefined);
  }

  /** Null if the host gave no hash function. */
  #digest(): Uint8Array | null {
    const { sha256 } = this.#context.config;
    const records = [...this.#context.table.records()].sort((a, b) => (a.name < b.name ? -1 : 1));
    return sha256 ? digestOf(this.#tableOf(records, false), sha256) : null;
  }

  #pushPull(to: Endpoint, seed: Seed | undefined): StreamId {
    if (seed) seed.trying = true;
    return this.#openStream(to, this.#tableOf(this.#context.table.records(), seed !== undefined), { seed });
  }

  #openStream(to: Endpoint, message: OpenStream["message"], pending: PendingStream): StreamId {
    const id = this.#context.nextStream();
    this.#open.set(id, pending);
    this.#context.emit({ kind: "open-stream", id, to, message, timeoutMs: STREAM_TIMEOUT_MS });
    return id;
  }

  #merge(message: PushPull): void {
    for (const node of message.nodes) this.#updates.row(node);
    this.#serf.merge(message.userState);
  }

  #tableOf(records: Iterable<MemberRecord>, join: boolean): PushPull {
    const rows = [...records];
    return { type: "push-pull", join, nodes: rows.map(rowOf), userState: this.#serf.state(rows) };
  }

  /** Whether the seed is an alive member. We ourselves count too, because every node may have the same list of seeds. If the
   *  network doesn't say which address a name led to, a seed counts as a member for a while after it answered. */
  #isMember(seed: Seed): boolean {
    const { table, nowMs, profile } = this.#context;
    if (ipToBytes(seed.resolved.host) === undefined) return nowMs - seed.joinedMs < profile.pushPullIntervalMs;
    if (this.#context.isOurs(seed.resolved)) return true;
    return table.at(seed.resolved)?.state === "alive";
  }

  #jittered(ms: number): number {
    return ms * (0.75 + 0.25 * this.#context.rng.unit());
  }
}

function rowOf(record: MemberRecord): NodeState {
  const { name, incarnation, state, address, metaBytes, vsn } = record;
  return { node: name, incarnation, state, address, meta: metaBytes, vsn };
}

function anyOf<T>(items: readonly T[], rng: Rng): readonly T[] {
  return items.length === 0 ? [] : [items[rng.below(items.length)] as T];
}
