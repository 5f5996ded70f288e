import { VersionVector } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Peers } from "../peers/peers.ts";
import { RELEASE_KEY, RESERVE_KEY } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { Owner } from "../types/replica-set.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { Pipeline } from "../write/pipeline.ts";
import { Grantor, type GrantorOptions } from "./grantor.ts";
import type { Ticket } from "./reservation-table.ts";

// Reserves a key at a majority of the owners, so that only one of several nodes creates it. Reservations are leases in
// memory. They exclude only other reservations, and no write checks them.
//
// For example, eu and us both want a key. Each reserves it at itself, and asks the others. If eu began first, eu refuses
// us, and us releases what it has and tries again later. The request of eu waits at us until then (wait-die), so the
// oldest contender always makes progress. Each grant names the values that the owner has for the key. When us gets a
// majority later, one of those owners names the value that eu wrote.
//
// Invariant: while a reservation allows a write, no other does, and this replica has the values of earlier holders that
// reached a majority in time.
//
// An owner that has restarted has forgotten its grants, and a majority of new owners need not overlap with a majority
// of the old ones. So for one lease after either event, an owner's grant doesn't count towards a majority. The grants
// of all owners still suffice, because each contender holds the key at its own node.

/** A reservation allows a write for this long after it was requested. The lease is longer than three times this, so
 *  that the write has as much time to reach a majority before the next holder can have collected its first grant. The
 *  rest of the lease also orders the timestamps of the two holders, although their clocks differ. */
const WRITE_WITHIN_MS = 3_000;
/** The most attempts that use the link to one peer, because they share it with pushes. Others go without its grant. */
export const ATTEMPTS_PER_PEER_MAX = 512;

export interface Reservation {
  /** False once too little of the lease is left. */
  allowsWrite(): boolean;
  /** @param wrote covers the write that the holder has made, if it made one */
  release(wrote?: VersionVector): void;
}

export interface KeyReservationsOptions extends GrantorOptions {
  readonly pipeline: Pick<Pipeline, "place" | "partition" | "actor">;
  readonly peers: Pick<Peers, "countsIn" | "outgoing" | "peerListener">;
}

interface Attempt {
  readonly key: RowKey;
  readonly ticket: Ticket;
  /** The owners that have granted the key. True for those that count towards a majority. */
  readonly grants: Map<NodeId, boolean>;
  /** Resolves when the reservation is released, with the holder's write. */
  readonly released: Promise<Uint8Array | null>;
  onGrant(): void;
  giveUp(): void;
}

export class KeyReservations {
  readonly #options: KeyReservationsOptions;
  readonly #grantor: Grantor;
  readonly #attemptsAt = new WeakMap<OutboundPeer, number>();
  #attempts = 0;

  constructor(options: KeyReservationsOptions) {
    this.#options = options;
    this.#grantor = new Grantor(options);
    const { rpc } = options.peers.peerListener;
    rpc.handle(RESERVE_KEY, (request) => this.#grantor.reserve(request));
    rpc.handle(RELEASE_KEY, (request) => this.#grantor.release(request));
  }

  /** Makes one attempt. Resolves with null if it fails, and then holds nothing.
   *  @param sinceMs when the contender made its first attempt (wall ms) */
  async reserve(key: RowKey, sinceMs: number): Promise<Reservation | null> {
    const { env, pipeline } = this.#options;
    const untilMs = env.clock.monotonicMs() + WRITE_WITHIN_MS;
    const ticket = { id: `${pipeline.actor}/${++this.#attempts}`, sinceMs };
    if (this.#grantor.take(key, ticket) !== "granted") return null;
    let releaseAtPeers: (wrote: Uint8Array | null) => void = () => {};
    const released = new Promise<Uint8Array | null>((resolve) => {
      releaseAtPeers = resolve;
    });
    const release = (wrote?: VersionVector): void => {
      this.#grantor.release({ key, id: ticket.id, wrote: null });
      releaseAtPeers(wrote?.encode() ?? null);
    };
    if (await this.#collectGrants(key, ticket, released))
      return { allowsWrite: () => env.clock.monotonicMs() < untilMs, release };
    release();
    return null;
  }

  #collectGrants(key: RowKey, ticket: Ticket, released: Attempt["released"]): Promise<boolean> {
    const { owners, peers } = this.#options;
    const grants = new Map([[owners.self, this.#grantor.countsFor(key)]]);
    const ownersAtStart = owners.all;
    return new Promise((resolve, reject) => {
      const onGrant = (): void => {
        if (areEnough(grants, ownersAtStart) && areEnough(grants, owners.all)) resolve(true);
      };
      const giveUp = (): void => resolve(false);
      onGrant();
      const attempt = { key, ticket, grants, released, onGrant, giveUp };
      Promise.all(peers.outgoing.map((peer) => this.#reserveAt(peer, attempt))).then(giveUp, reject);
    });
  }

  /** Resolves when the peer has responded or failed. The release follows the response, so it can't overtake a request
   *  that waits at the peer. */
  async #reserveAt(peer: OutboundPeer, attempt: Attempt): Promise<void> {
    if ((this.#attemptsAt.get(peer) ?? 0) >= ATTEMPTS_PER_PEER_MAX) return;
    this.#count(peer, 1);
    const isRefused = await this.#ask(peer, attempt).catch(ignoreTransient);
    if (isRefused) this.#count(peer, -1);
    else void this.#releaseAt(peer, attempt).finally(() => this.#count(peer, -1));
  }

  /** Resolves with true if the peer has refused. */
  async #ask(peer: OutboundPeer, { key, ticket, grants, onGrant, giveUp }: Attempt): Promise<boolean> {
    const { pipeline } = this.#options;
    const response = await callRpc(peer, RESERVE_KEY, { key, ticket }, WRITE_WITHIN_MS);
    if (response.verdict === "outranked") giveUp();
    if (response.verdict !== "granted") return true;
    const { vector } = pipeline.partition(pipeline.place(key).partition).state;
    if (vector.reaches(VersionVector.decode(response.values))) {
      grants.set(peer.node, response.counts);
      onGrant();
    } else giveUp(); // the peer has a value that hasn't arrived here
    return false;
  }

  async #releaseAt(peer: OutboundPeer, { key, ticket, released }: Attempt): Promise<void> {
    const request = { key, id: ticket.id, wrote: await released };
    await callRpc(peer, RELEASE_KEY, request, WRITE_WITHIN_MS).catch(ignoreTransient);
  }

  #count(peer: OutboundPeer, change: number): void {
    this.#attemptsAt.set(peer, (this.#attemptsAt.get(peer) ?? 0) + change);
  }
}

function areEnough(grants: Attempt["grants"], owners: readonly Owner[]): boolean {
  return (
    owners.every(({ id }) => grants.has(id)) || 2 * owners.filter(({ id }) => grants.get(id)).length > owners.length
  );
}
