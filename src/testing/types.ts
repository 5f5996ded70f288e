/// <reference lib="esnext.disposable" preserve="true" />

import type { Configuration } from "../client/app/configuration.ts";
import type { DeclaredBucket } from "../client/codec.ts";
import type { Starling } from "../client/index.ts";
import type { Offline, OfflineOptions } from "../client/offline/types.ts";
import type { Keys, Register } from "../client/types.ts";

export type Region = "eu" | "us" | "ap";

/** What `defineApp` returns. */
export interface Declared {
  configuration(): Configuration;
}

export interface TestCluster extends AsyncDisposable {
  /** The address of each region's node. */
  readonly urls: Readonly<Record<Region, string>>;
  /** The address of the trial issuer, at which a page in a browser can sign in. */
  readonly issuerUrl: string;
  /** A client with all rights at the region eu, for fixtures. */
  readonly admin: Starling;
  /** Signs a user in at the trial issuer. */
  user(name: string, options?: UserOptions): Promise<TestUser>;
  /** Cuts the links between a region and all others, or one other. Earlier partitions stay. Clients and devices still
   *  reach their own region. */
  partition(region: Region, other?: Region): Promise<void>;
  /** Ends all partitions. */
  heal(): Promise<void>;
  /** Resolves when all online devices have sent their edits, nodes that can reach each other agree, and those devices
   *  show that state. After the timeout, it rejects with an error that says who is behind. */
  synced(options?: SyncedOptions): Promise<void>;
  /** Applies another version of the application. Resolves when each node has it. */
  apply(app: Declared | Configuration, options?: ApplyOptions): Promise<void>;
  /** Closes all devices, stops the nodes, and deletes their data. */
  stop(): Promise<void>;
}

export interface UserOptions {
  /** The default is eu. */
  readonly region?: Region | undefined;
  /** Further claims of the user's tokens, such as `{ groups: ["red"] }`. */
  readonly claims?: Readonly<Record<string, unknown>> | undefined;
}

export interface SyncedOptions {
  /** The default is 30 s. */
  readonly timeoutMs?: number | undefined;
}

export interface ApplyOptions {
  /** Also applies changes that may refuse the edits of older versions. */
  readonly allowBreaking?: boolean | undefined;
}

export interface TestUser {
  readonly name: string;
  readonly region: Region;
  /** A client with the user's rights, which uses only the user's region. */
  readonly client: Starling;
  /** Opens a local store on a new device, with its storage in memory. Resolves when it is loaded, or `forbidden`. */
  device<S>(bucket: DeclaredBucket<S>, options?: DeviceOptions): Promise<TestDevice<S>>;
  device<S extends Keys<S> = AnyKeys>(bucket: string, options?: DeviceOptions): Promise<TestDevice<S>>;
}

type AnyKeys = { readonly [key: string]: Register<unknown> };

export type DeviceOptions = Pick<OfflineOptions, "prefix" | "version" | "upgrade">;

export type RestartOptions = Pick<OfflineOptions, "version" | "upgrade">;

export interface TestDevice<S> extends Offline<S> {
  /** Breaks the device's connections at once, and lets it make no new ones. */
  goOffline(): void;
  goOnline(): void;
  /** Closes the local store, and opens it again on the same storage. A device that was offline stays offline.
   *  @param bucket the same bucket, as another version of the application declares it */
  restart<Next = S>(bucket?: DeclaredBucket<Next>, options?: RestartOptions): Promise<TestDevice<Next>>;
}
