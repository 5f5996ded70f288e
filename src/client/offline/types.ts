import type { Op } from "../op.ts";
import type {
  AtOnce,
  AttachedFile,
  DownloadOptions,
  EditOf,
  Entry,
  RecordEdit,
  Register,
  Under,
  ValueOf,
  WriteOptions,
} from "../types.ts";
import type { Part, Status } from "./device.ts";

export type { AttachedFile, Attachment, AttachOptions, DownloadOptions } from "../types.ts";
export type { Op, Part };

export interface OfflineOptions {
  /** The local store has the records whose keys begin with this. The default is everything that the user may read. */
  readonly prefix?: string;
  /** The user who owns the local store: the `sub` of a JWT, or the label of an API token. The local store never uses
   *  another user's token. */
  readonly person: string;
  /** The `iss` of the user's JWT. Set it if users sign in at several issuers, because two issuers may use the same `sub`. */
  readonly issuer?: string;
  /** The version of the application, a whole number. Raise it when the shape of records changes. The default is 0. */
  readonly version?: number;
  /** Rewrites an edit that an older version made. It may be called several times for one edit. If it throws, the edit is refused
   *  with `upgrade-failed`. */
  readonly upgrade?: (parts: Part[], version: number) => readonly Part[];
}

/** Who wrote a value, and when. Both are undefined for an unsent value, and in a local store of the first release. */
export interface Authorship {
  /** The author as in histories: `ISSUER:sub` for a user, or the label of an API token. */
  readonly by: string | undefined;
  /** For a value from a device, this is the time of the edit, and not of its arrival. */
  readonly at: Date | undefined;
}

/** A value that was written concurrently with the visible one, so that neither replaced the other. */
export interface Sibling extends Authorship {
  /** The fields that lead to it in a map; empty for a register. */
  readonly path: readonly string[];
  readonly value: unknown;
  /** Who wrote the visible value at this path. Undefined if a policy has merged that value from several. */
  readonly shown: Authorship | undefined;
}

/** A record as this device shows it. */
export interface Shown<V> {
  readonly value: V | undefined;
  readonly siblings: readonly Sibling[];
  /** True while an edit of this record waits for a node. */
  readonly isUnsent: boolean;
  /** Why the record has no `value` although it exists: JavaScript can't represent it, as with a counter beyond 2^53. */
  readonly error?: Error;
}

export interface OfflineEditOptions extends Pick<WriteOptions, "ttl"> {
  /** Applies the edit only to the record that the device shows. The edit is refused with `precondition-failed` if that record is gone,
   *  and with `seen-lost` if another record was created at its key. A delete also needs the record to be unchanged. */
  readonly onlyIf?: "present" | undefined;
}

/** Edits show at once, and resolve when they are on this device's disk. They reject if they are invalid. */
export interface OfflineRecord<T> {
  /** The value that the device last received, with this device's edits on top. Throws the `error` of a record that can't be read. */
  readonly now: ValueOf<T> | undefined;
  readonly siblings: readonly Sibling[];
  /** The same object until the record changes. */
  readonly shown: Shown<ValueOf<T>>;
  edit(change: (value: EditOf<T>) => AtOnce, options?: OfflineEditOptions): Promise<void>;
  /** Removes what this device shows. What others wrote meanwhile stays. */
  delete(options?: Pick<OfflineEditOptions, "onlyIf">): Promise<void>;
  /** Streams the bytes of one of this record's files: from the device while its edit is unsent or refused, otherwise from a node. */
  download(file: AttachedFile, options?: DownloadOptions): Promise<Response>;
}

export interface OfflineRegister<V> extends OfflineRecord<Register<V>> {
  /** Replaces the values that this device shows. A value that others wrote meanwhile stays as a sibling. */
  set(value: V, options?: OfflineEditOptions): Promise<void>;
}

export interface UnsentEdit {
  /** The edit's first record; for a refused edit, the record that caused the refusal. */
  readonly key: string;
  readonly ops: readonly Op[];
  /** All records of the edit. */
  readonly parts: readonly Part[];
  readonly at: Date;
}

export interface RefusedEdit extends UnsentEdit {
  /** The reason, such as `out-of-bounds` or `forbidden`. With `outcome-unknown`, the edit may have been applied. */
  readonly slug: string;
  readonly detail: string;
  /** The field that a schema or a rule has refused. */
  readonly field: string | undefined;
  /** Puts the edit at the end of the queue. The edit keeps its time and removes only what its author saw, also after a restore.
   *
   *  The edit acts on what shows now instead after `seen-lost` or `precondition-failed`, or if it was refused only because a node
   *  refused an earlier edit.
   *
   *  A lost edit returns to `refused` once, with a warning in `detail`, if the device saw others remove its values, if it is over 30 days
   *  old, or if it names no values. It also returns while it depends on an earlier lost edit that is still listed. */
  again(): Promise<void>;
  /** Discards the edit. */
  dismiss(): Promise<void>;
}

/** The state of a local store. */
export interface Sync {
  readonly status: Status;
  /** Why the local store is not live, or why its edits are stuck. */
  readonly why: string | undefined;
  /** False until the device has received all records once. */
  readonly isLoaded: boolean;
  /** The edits that wait for a node, the oldest first. */
  readonly unsent: readonly UnsentEdit[];
  /** The edits that nodes have refused or lost. They stay until they are sent again or dismissed. */
  readonly refused: readonly RefusedEdit[];
}

/** A part of a bucket on this device. */
export interface Offline<S> extends Sync {
  /** Grows with each change of a record or of the state. */
  readonly version: number;
  at<K extends keyof S & string>(key: K): S[K] extends Register<infer V> ? OfflineRegister<V> : OfflineRecord<S[K]>;
  /** Returns the records whose keys begin with the prefix, in the order of the keys. */
  entries<P extends string = string>(prefix?: P): Entry<Under<S, P>>[];
  /** Returns the keys that `entries` leaves out, because their records can't be read. */
  unreadable(prefix?: string): string[];
  /** Changes several records atomically. */
  edit(
    change: (
      at: <K extends keyof S & string>(key: K, options?: OfflineEditOptions) => EditOf<S[K]> & RecordEdit,
    ) => AtOnce,
    options?: OfflineEditOptions,
  ): Promise<void>;
  /** Resolves when nodes have accepted all edits that are waiting now, which may take weeks. Rejects if one of them is refused. */
  arrived(): Promise<void>;
  /** Calls the listener after each change, in any tab. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void;
  /** Tries the nodes now instead of after the backoff, for example after a sign-in. */
  retry(): void;
  /** Ends this tab's use of the local store. Records and edits stay on the device. */
  close(): void;
  /** Deletes the local store from the device, and closes it in all tabs. Rejects with `unsent` while edits are waiting
   *  or refused. */
  remove(options?: { readonly evenIfUnsent?: boolean }): Promise<void>;
}
