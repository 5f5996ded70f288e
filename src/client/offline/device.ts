// What a local store needs of the device on which it runs, and what it stores there. browser.ts provides this in
// browsers; tests provide it in virtual time.

import type { Op } from "../op.ts";
import type { Path } from "../places.ts";
import type { Typed } from "../typed-values.ts";
import type { FileBytes } from "../types.ts";

export type { FileBytes, Path };

/** The `why` of a local store after `remove()` or a sign-out. */
export const REMOVED = "this copy was removed from the device";

/** The surroundings of one tab. All tabs of a local store share one disk, one lock and one channel. */
export interface Device {
  /** Returns all values of both tables as of one moment, each in the order of its keys. */
  read(): Promise<readonly [copy: readonly Stored[], queue: readonly Edit[]]>;
  /** Returns the edits whose number is greater than `after`, in order. */
  queued(after: number): Promise<readonly Edit[]>;
  /** Writes all changes or none. Resolves, once they are durable, with the key of the first one.
   *  @param ifQueued unless the queue has the edit with this number, nothing is written, and the result is null */
  write(changes: readonly Change[], ifQueued?: number): Promise<unknown>;
  /** Deletes both tables unless `check` rejects, and closes the local store in all other tabs. A write that comes after
   *  the check rejects. */
  remove(check: () => Promise<void>): Promise<unknown>;
  /** Later reads and writes reject. */
  close(): void;
  /** Calls `lead` in one tab at a time, until that tab ends or the promise resolves. */
  lock(lead: () => Promise<void>): void;
  /** Sends a notification to the other tabs, in order. */
  tell(news: News): void;
  /** Passes on the notifications of other tabs, and those of the device itself. */
  listen(onNews: (news: News) => void): void;
  nowMs(): number;
  /** Reads a clock that nobody can set. Without one, edits are dated too late by the time that their request is under way. */
  monotonicMs?(): number;
  /** Starts a timer. Returns a function that cancels it. */
  after(ms: number, call: () => void): () => void;
  /** Returns a number from 0 to 1. */
  random(): number;
  /** Returns a random name of letters, digits and `-`, with at most 40 characters. */
  newName(): string;
  /** These two are needed where Blob and Response are incomplete, as in React Native. `…/offline/storage` exports them. */
  fileOf?(given: FileBytes | ArrayBuffer | ArrayBufferView): FileBytes;
  responseOf?(body: ReadableStream<Uint8Array>, init: ResponseInit): Response;
}

/** With a value, a change stores it; without a key, under the table's next number, which is never given twice. An edit gets its
 *  number as `n`. Without a value, a change deletes the key, or else the whole table. */
export type Change =
  | readonly [table: "copy", key?: "state" | undefined, value?: Stored]
  | readonly [table: "queue", n: number | undefined, value?: Omit<Edit, "n">];

/** The values of the table `copy` (its stored name): blocks of records, of which later ones replace earlier ones,
 *  and the state. */
export type Stored = Pick<News, "records" | "isWhole" | "place" | "sending">;

/** A record as the change feed has sent it. Without a type, its node has none. */
export interface FeedRecord extends Partial<Typed> {
  readonly key: string;
  readonly siblings?: readonly FeedSibling[];
  readonly expires?: string;
  /** If some of its values expire before the others: when, and the record from then on. */
  readonly until?: string;
  readonly rest?: FeedRecord;
  /** A hash of what clients wrote in the record. The first release stored none. */
  readonly revision?: string;
  /** Absent in a local store that is not converted yet (old-formats/conversion.ts). */
  readonly names?: NameTree;
  readonly incarnations?: readonly number[] | undefined;
  /** The ids of this device's confirmed edits that the node was missing when it sent the record. */
  readonly without?: readonly number[];
}

/** The names of values, in the shape of the values: an object for a map, a list for a set, and otherwise one text (values.ts). */
export type NameTree = string | readonly string[] | { readonly [field: string]: NameTree };

/** The first release stored no authors. */
export interface FeedSibling {
  readonly path?: Path;
  readonly value: unknown;
  readonly names?: NameTree;
  readonly by?: string;
  readonly at?: string;
  readonly shown?: { readonly by: string; readonly at: string } | undefined;
}

/** Numbers of edits: those after `from`, up to `to`. */
export type NumberRange = readonly [from: number, to: number];

/** What the change feed has reported about the edits of this device in one shard. */
export interface Mark {
  /** The numbers of the edits that the shard has. Numbers of edits that went to other shards may be among them. */
  readonly has: readonly NumberRange[];
  /** The highest number that it has ever had. */
  readonly upTo: number;
  /** The names of the batches whose confirmation the device has stored. */
  readonly heard: readonly number[];
}

/** The position in the change feed. It is stored together with the records. */
export interface Place {
  /** Empty before the first snapshot, and from a restore until the next snapshot. */
  readonly token: string;
  /** Counts the positions: a tab that missed one reads the disk again. */
  readonly serial: number;
  /** The number of the last edit that the feed has confirmed. */
  readonly counted: number;
  /** True if the bucket's writes must reach several nodes. An edit then has arrived only with its response. */
  readonly needsAnswer?: boolean | undefined;
  /** The largest value that the node takes. */
  readonly valueBytesMax?: number | undefined;
  /** Set if all records have names. It changes when the bucket moves. */
  readonly home?: string | undefined;
  /** Names the keys that the user might read at the last snapshot. */
  readonly rights?: string | undefined;
  /** By the index of their shard. */
  readonly marks?: Readonly<Record<string, Mark>> | undefined;
  /** How often the cluster has lost writes that this device had seen. Absent on the disk of an earlier release. */
  readonly losses?: number;
  /** By the index of a mark, the number of the last edit that has left the journal. */
  readonly dropped?: Readonly<Record<string, number>> | undefined;
}

/** How far the queue was sent. */
export interface Sending {
  /** The name of this local store at the nodes. */
  readonly device: string;
  /** The number of the last edit that was taken or refused. */
  readonly answered: number;
  /** The edits that may have arrived: those after `answered` up to `to`, and the nodes that may have taken them. */
  readonly sent?:
    | {
        readonly to: number;
        /** The time of the first attempt. */
        readonly atMs: number;
        readonly nodes: readonly string[];
        /** The version of the application whose form they have. It rises once no node can have applied the old form. */
        readonly version?: number | undefined;
        /** False or absent if an earlier release has sent them without names. */
        readonly isNamed?: boolean;
      }
    | undefined;
  /** The number of the last edit that was listed although a node may have taken it. */
  readonly inDoubt?: number | undefined;
  /** From the last node whose feed began. */
  readonly clock?: Clock | undefined;
  /** The name under which nodes know the user. Marks and receipts are valid only under that name. */
  readonly caller?: string | undefined;
  /** This state as it was before the last batch was taken. If the feed doesn't confirm that batch, the sender goes back to it. */
  readonly taken?: Sending | undefined;
}

/** What a node's clock and the device's showed at one moment. */
export interface Clock {
  readonly nodeMs: number;
  readonly deviceMs: number;
  /** It means something only to the tab that has read it. */
  readonly monotonicMs?: number | undefined;
}

/** What the author of an edit saw of one record. */
export interface Saw {
  /** Null if there was no record, and empty if it came without a revision. Undefined if not even that is known. */
  readonly revision?: string | null | undefined;
  /** When the record expires. Null if it doesn't, and undefined if the device's own edits may change that, or if it doesn't matter. */
  readonly expires?: string | null | undefined;
  /** True if no record showed, so that the edit creates one. */
  readonly isNew?: boolean;
  /** For each operation that replaces a JSON value, the members that it changes. Null if an upgrade has moved the operation. */
  readonly changed: readonly (readonly Path[] | null | undefined)[];
  /** The received integers beyond 2^53 that the operations have in rounded form. */
  readonly digits?: readonly string[];
  /** For each operation, the names of the received values that it removes or replaces. Absent if there are too many. */
  readonly names?: readonly (readonly string[])[] | undefined;
  /** For each operation that removes what didn't show: those elements, or else true. */
  readonly unseen?: readonly (readonly unknown[] | boolean)[] | undefined;
  /** The ids of this device's edits that showed on top of the received record. An operation also removes or replaces their values. */
  readonly own?: readonly (readonly [first: number, last: number])[];
  /** For a TTL, and for a delete with a condition: the names of all values that showed. */
  readonly shown?: readonly string[] | undefined;
  /** The incarnations of the record that showed, or the id of the edit if it creates the record. */
  readonly incarnations?: readonly number[] | undefined;
}

/** The operations of an edit on one record. */
export interface Part {
  readonly key: string;
  readonly ops: readonly Op[];
  readonly ttl?: string | undefined;
  readonly onlyIf?: "present" | undefined;
}

/** The range that a node has given to an edit's counts in one counter. */
export type Count = readonly [path: Path, name: string];

/** What the marks have reported about an edit. */
export interface Taken {
  /** Where it is listed: under which name of the device, in which shard, and with which number. */
  readonly at: readonly (readonly [device: string, index: number, n: number])[];
  /** For each part. If several nodes have taken the edit, each has given its own ranges. */
  readonly counts: readonly (readonly Count[])[];
}

export interface Edit {
  /** Its place in the queue, the same for all tabs. Infinity until it is on the disk. */
  readonly n: number;
  /** Random: a profile that was restored from a backup would give a number twice. */
  readonly name: string;
  /** The id of the values that it writes. Absent until the edit is converted (old-formats/conversion.ts). */
  readonly id?: number | undefined;
  /** The ids that it had before it was refused and sent again. */
  readonly formerIds?: readonly number[];
  /** The ranges that its counts had under those ids. */
  readonly formerCounts?: readonly string[];
  /** One for each record. */
  readonly parts: readonly Part[];
  /** The feed's token of what its author saw. Empty if no token covers that. */
  readonly seen: string;
  /** The number of the last edit whose effect that token covers. */
  readonly counted: number;
  readonly atMs: number;
  /** One for each part. The edits of earlier releases have neither this nor a clock. */
  readonly saw?: readonly Saw[] | undefined;
  readonly clock?: Clock | undefined;
  /** `Place.losses` when it was made. */
  readonly losses?: number | undefined;
  readonly refusal?: Refusal | undefined;
  /** True if a node may have taken it, or an edit that it depends on. It then keeps its id if it is sent again. */
  readonly isAsked?: boolean | undefined;
  readonly taken?: Taken | undefined;
  /** True if nodes have it, so that it belongs to the journal and not to the queue. */
  readonly isConfirmed?: boolean | undefined;
  /** True if the cluster has lost it after it was confirmed. */
  readonly isLost?: boolean | undefined;
  /** Empty in the entry that stands for lost work which the device no longer has. An earlier release stored the
   *  operations here that it had listed after a restore. */
  readonly repeats?: readonly unknown[] | undefined;
  /** The version of the application whose records its operations fit. Absent counts as 0. */
  readonly version?: number | undefined;
  /** The files that it attaches, by the names of their uploads. An edit that is sent again has the same names. */
  readonly files?: Readonly<Record<string, FileBytes>> | undefined;
}

export interface Refusal {
  readonly slug: string;
  readonly detail: string;
  readonly field?: string | undefined;
  /** The record that was the reason. */
  readonly key?: string | undefined;
  /** How the name of a batch without names ends. If a mark has that batch, the edit is no longer refused. */
  readonly batch?: string | undefined;
  /** True if the edit is refused because an earlier one was. */
  readonly isBehind?: boolean;
  /** True if `upgrade` has moved a removal of this edit, or of an earlier one. */
  readonly isMoved?: boolean;
  /** Why the next `again()` returns the edit to the list. Empty once it has. */
  readonly warning?: string | undefined;
}

/** `live`: a node sends changes and accepts edits. `offline`: no node does. `sign-in`: the local store needs a valid
 *  token of its user. `forbidden`: the user may not read these records. `full`: the disk refused the last write.
 *  `closed`: the local store was closed. */
export type Status = "live" | "offline" | "sign-in" | "forbidden" | "full" | "closed";

/** `isUntried` lasts until a node is live, or each one has failed once. */
export type LinkState = readonly [status: Status, why?: string | undefined, isUntried?: true];

/** A notification of what changed in one step. */
export interface News {
  readonly records?: readonly FeedRecord[];
  /** True if the records come from a snapshot. */
  readonly isWhole?: boolean;
  readonly place?: Place;
  readonly sending?: Sending;
  /** Edits that are new, or were refused. */
  readonly edits?: readonly Edit[];
  /** Edits that have left the queue. */
  readonly gone?: readonly Edit[];
  readonly link?: LinkState;
  /** The leading tab should try at once, and report the state of its connection. With `anew`, its connection is probably dead. */
  readonly wake?: "now" | "anew";
  readonly isClosed?: boolean;
  /** Why the local store is closed. Absent if this tab has called `close()`. */
  readonly why?: string;
}
