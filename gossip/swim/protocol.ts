import type { Sha256 } from "../../src/kernel/hashing.ts";
import type { Endpoint } from "../wire/address.ts";
import type { Keyring } from "../wire/keyring.ts";
import type { Message, Ping, User } from "../wire/messages.ts";
import type { Coordinate, KeyResponse } from "../wire/serf.ts";
import type { PushPull, StreamMessage } from "../wire/stream.ts";
import type { Profile } from "./profile.ts";

// The events and effects of the SWIM machine: its whole interface to a driver.

export type MemberState = "alive" | "suspect" | "dead" | "left";

/** An immutable snapshot of what we believe about a member. It comes from gossip and is not authoritative (I11). */
export interface Member {
  readonly name: string;
  readonly address: Endpoint;
  /** The address at which we reach the member. It differs from `address` only for members behind NAT. */
  readonly contact: Endpoint;
  /** The member's tags: region, id, actor, client, peer, proto … as far as it sends them. */
  readonly meta: ReadonlyMap<string, string>;
  readonly state: MemberState;
  readonly incarnation: number;
  /** When `state` last changed here, in the machine's (monotonic) time. */
  readonly stateChangedMs: number;
  /** Smoothed round trip of our own probes; null before the first. */
  readonly rttMs: number | null;
  /** The network coordinate that the member sent (see `estimatedRttMs`); null before its first answer. */
  readonly coordinate: Coordinate | null;
  /** The share of our latest probes that the member did not answer directly; null before the first. */
  readonly directLoss: number | null;
  /** The members that suspect it, or declared it dead, as far as we know; empty while it is alive. */
  readonly accusers: readonly string[];
}

/** Counts since the start. */
export interface SwimCounts {
  /** Members that were probed; those that did not answer in time, so that relays were asked; and those that nobody reached. */
  probes: number;
  probeTimeouts: number;
  probeFailures: number;
  /** Suspicions and deaths of other members, whoever reported them. */
  suspicions: number;
  deaths: number;
  /** How often we refuted accusations against us. */
  refutations: number;
  /** Comparisons of our table with another member's. `tableDifferences` counts those that found a difference, or had to assume
   *  one, so that whole tables were sent. */
  tableComparisons: number;
  tableDifferences: number;
}

export interface SwimConfig {
  readonly profile: Profile;
  /** Bytes available for messages in one packet, including the lengths in a compound (`roomForMessages`). */
  readonly packetBytes: number;
  /** Most names in the table, dead members included. At this limit new names are refused until old ones are reclaimed. All rows
   *  of a full table must fit in one stream message. */
  readonly membersMax: number;
  /** Members can change the keyring by key queries. */
  readonly keyring?: Keyring | undefined;
  /** If given, we compare hashes of tables with members that can do so too, before whole tables are sent. */
  readonly sha256?: Sha256;
}

export interface SwimSelf {
  readonly name: string;
  /** The advertised address: a literal IP. */
  readonly address: Endpoint;
  readonly meta: ReadonlyMap<string, string>;
  /** The `incarnationOfStart` of this run. */
  readonly incarnation: number;
}

export type StreamId = number;
export type TimerToken = number;

export type SwimEvent =
  /** The first event, sent once. Starts the periodic timers. */
  | { readonly kind: "start" }
  /** The configured seeds, as literal IPs or names. They replace the earlier list. The machine never stops trying to join
   *  them. */
  | {
      readonly kind: "join";
      readonly seeds: readonly Endpoint[];
      /** Addresses that members had in an earlier run. They are tried beside the seeds while we are alone. */
      readonly remembered?: readonly Endpoint[];
    }
  | {
      readonly kind: "packet";
      readonly from: Endpoint;
      readonly messages: readonly Message[];
      /** How many bytes of messages make a packet as long as the received one. An address that no member has may be forged, and
       *  gets no more than it seems to have sent. */
      readonly roomBytes: number;
      /** True if the packet was encrypted by somebody who has the keys. */
      readonly sealed?: boolean;
    }
  /** A complete message has arrived on a stream that another member opened. The response is a `reply` effect with the same id. */
  | { readonly kind: "stream-request"; readonly id: StreamId; readonly message: StreamMessage }
  /** The response on a stream that we opened. `remote` is the resolved address that it was connected to. */
  | { readonly kind: "stream-reply"; readonly id: StreamId; readonly remote: Endpoint; readonly message: StreamMessage }
  | { readonly kind: "stream-failed"; readonly id: StreamId; readonly reason: string }
  | { readonly kind: "timer"; readonly token: TimerToken }
  /** This process was stalled for this long, so responses may still wait in its own sockets. */
  | { readonly kind: "stalled"; readonly byMs: number }
  | { readonly kind: "update-meta"; readonly meta: ReadonlyMap<string, string> }
  /** This member is reached at another address from now on. */
  | { readonly kind: "update-address"; readonly address: Endpoint }
  | { readonly kind: "leave" }
  /** Asks all members to change their keyring, or to report it. The result is a `key-report` with the same id. */
  | {
      readonly kind: "ask-keys";
      readonly id: number;
      readonly operation: KeyOperation;
      /** Empty for `list`. */
      readonly key: Uint8Array;
    };

/** The same operations as `serf keys`. */
export type KeyOperation = "install" | "use" | "remove" | "list";

/** Events for the host. `name` is the member that the event is about. */
export type MemberEvent =
  | { readonly kind: "member-up"; readonly name: string; readonly member: Member }
  /** The member is alive as before, but its metadata or address have changed (also after a restart, which changes its actor). */
  | { readonly kind: "member-update"; readonly name: string; readonly member: Member }
  | { readonly kind: "member-suspect"; readonly name: string; readonly member: Member; readonly by: string }
  | { readonly kind: "member-dead"; readonly name: string; readonly member: Member; readonly by: string }
  | { readonly kind: "member-left"; readonly name: string; readonly member: Member }
  /** Our keyring was changed, by us or by another member. */
  | { readonly kind: "keys-changed"; readonly name: string }
  /** A suspicion was refuted: the member (perhaps we ourselves) announced that it is alive. */
  | { readonly kind: "refuted"; readonly name: string; readonly member: Member }
  /** Two living members have the same name at different addresses. `role` is our part in the conflict; a "second" should stop
   *  with an error message. */
  | {
      readonly kind: "conflict";
      readonly name: string;
      readonly kept: Endpoint;
      readonly refused: Endpoint;
      readonly role: "observer" | "first" | "second";
    };

export type Effect =
  | {
      readonly kind: "send";
      readonly to: Endpoint;
      readonly messages: readonly Message[];
      /** True adds a checksum, because the receiver can read it. */
      readonly crc: boolean;
    }
  | {
      readonly kind: "open-stream";
      readonly id: StreamId;
      readonly to: Endpoint;
      readonly message: PushPull | Ping | User;
      readonly timeoutMs: number;
    }
  | { readonly kind: "reply"; readonly id: StreamId; readonly message: StreamMessage }
  /** Closes a stream whose request gets no response. */
  | { readonly kind: "close-stream"; readonly id: StreamId }
  | { readonly kind: "set-timer"; readonly token: TimerToken; readonly delayMs: number }
  | { readonly kind: "notify"; readonly event: MemberEvent }
  | { readonly kind: "joined"; readonly seed: Endpoint; readonly members: number }
  | { readonly kind: "join-failed"; readonly seed: Endpoint; readonly reason: string; readonly nextTryMs: number }
  /** A well-formed message that we don't act on. The reason is the name of a counter. */
  | {
      readonly kind: "reject";
      readonly reason:
        | "table-full"
        | "foreign-ping"
        | "too-many-relays"
        | "stranger"
        | "bad-serf-message"
        | "serf-queue-full";
    }
  | {
      readonly kind: "key-report";
      readonly id: number;
      /** How many members were queried, ourselves included; 0 if too many key queries are open already. Members that are missing
       *  in `answers` did not respond in time. */
      readonly members: number;
      readonly answers: ReadonlyMap<string, KeyResponse>;
    }
  | { readonly kind: "leave-done" };
