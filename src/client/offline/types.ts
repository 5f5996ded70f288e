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
  /** The copy has the records whose keys begin with this. The default is all that the person may read. */
  readonly prefix?: string;
  /** Whose copy this is: the `sub` of the person's JWT, or the label of an API token. The copy uses no token of anybody else. */
  readonly person: string;
  /** The `iss` of the person's JWT. Name it if persons sign in at several issuers, which may have the same `sub`. */
  readonly issuer?: string;
  /** The version of the application, a whole number. Raise it when records get another shape. The default is 0. */
  readonly version?: number;
  /** Rewrites an edit that a lower version has left. It may be called several times for one edit. If it throws, the edit is refused
   *  with `upgrade-failed`. */
  readonly upgrade?: (parts: Part[], version: number) => readonly Part[];
}

/** Who wrote a value, and when. Both are undefined if a node of an earlier release told the record. */
export interface Authorship {
  /** The author as in histories: `ISSUER:sub` for a person, or the label of an API token. */
  readonly by: string | undefined;
  /** For a value of a device, the time of its edit. */
  readonly at: Date | undefined;
}

/** A value that stands beside the one that shows, because their authors had not seen each other's value. */
export interface Sibling extends Authorship {
  /** The fields that lead to it in a map; empty for a register. */
  readonly path: readonly string[];
  readonly value: unknown;
  /** Of the value that shows at this path. Undefined if a policy has put that value together from several. */
  readonly shown: Authorship | undefined;
}

/** A record as this device shows it. */
export interface Shown<V> {
  readonly value: V | undefined;
  readonly siblings: readonly Sibling[];
  /** True while an edit of this record waits for a node. */
  readonly isUnsent: boolean;
  /** Why the record has no `value` although it exists: JavaScript can't hold it, such as a counter beyond 2^53. */
  readonly error?: Error;
}

export interface OfflineEditOptions extends Pick<WriteOptions, "ttl"> {
  /** The edit is refused with `precondition-failed` if its node has no such record when it arrives. */
  readonly onlyIf?: "present" | undefined;
}

/** Edits show at once, and resolve when they are on this device's disk. They reject if no node would take them. */
export interface OfflineRecord<T> {
  /** What the nodes told last, with this device's edits on top. Throws the `error` of a record that can't be read. */
  readonly now: ValueOf<T> | undefined;
  readonly siblings: readonly Sibling[];
  /** The same object until the record changes. */
  readonly shown: Shown<ValueOf<T>>;
  edit(change: (value: EditOf<T>) => AtOnce, options?: OfflineEditOptions): Promise<void>;
  /** Removes what this device shows. What others wrote meanwhile stays. */
  delete(options?: Pick<OfflineEditOptions, "onlyIf">): Promise<void>;
  /** Streams the bytes of one of this record's files: from the device while its edit waits or is refused, and else from a node. */
  download(file: AttachedFile, options?: DownloadOptions): Promise<Response>;
}

export interface OfflineRegister<V> extends OfflineRecord<Register<V>> {
  /** Replaces the values that this device shows. What others wrote meanwhile stays beside the new one. */
  set(value: V, options?: OfflineEditOptions): Promise<void>;
}

export interface UnsentEdit {
  /** The edit's first record; for a refused edit, the record that was the reason. */
  readonly key: string;
  readonly ops: readonly Op[];
  /** All records of the edit. */
  readonly parts: readonly Part[];
  readonly at: Date;
}

export interface RefusedEdit extends UnsentEdit {
  /** The reason, such as `out-of-bounds` or `forbidden`. With `outcome-unknown`, the edit may have counted. */
  readonly slug: string;
  readonly detail: string;
  /** The field that a schema or a rule has refused. */
  readonly field: string | undefined;
  /** Puts the edit at the end of the queue. It keeps its time, and replaces only what its author had seen; after `seen-lost` and `restored`, what
   *  shows now. */
  again(): Promise<void>;
  dismiss(): Promise<void>;
}

/** The state of a copy. */
export interface Sync {
  readonly status: Status;
  /** Why the copy is not live, or why its edits don't move. */
  readonly why: string | undefined;
  /** False until a node has told all records once. */
  readonly isLoaded: boolean;
  /** The edits that wait for a node, the oldest first. */
  readonly unsent: readonly UnsentEdit[];
  /** The edits that nodes would not take. They stay until they are dismissed. */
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
  /** Changes several records: all changes count, or none. */
  edit(
    change: (
      at: <K extends keyof S & string>(key: K, options?: OfflineEditOptions) => EditOf<S[K]> & RecordEdit,
    ) => AtOnce,
    options?: OfflineEditOptions,
  ): Promise<void>;
  /** Resolves when nodes have taken all edits that wait now, which may take weeks. Rejects if one of them is refused. */
  arrived(): Promise<void>;
  /** Calls the listener after each change, in whichever tab it was made. Returns a function that ends this. */
  onChange(listener: () => void): () => void;
  /** Asks the nodes now instead of after a pause, for example after a sign-in. */
  retry(): void;
  /** Ends this tab's use of the copy. Records and edits stay on the device. */
  close(): void;
  /** Deletes the copy from the device, and closes it in all tabs. Rejects with `unsent` while edits wait or are refused. */
  remove(options?: { readonly evenIfUnsent?: boolean }): Promise<void>;
}
