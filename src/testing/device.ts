// A user's device: its storage, its connection, and the local store that is open on it.

import { setMaxListeners } from "node:events";
import type { DeclaredBucket } from "../client/codec.ts";
import { connect, type Offline, openOffline } from "../client/offline/index.ts";
import { storageOn } from "../client/offline/storage/index.ts";
import { MemoryDisks } from "./memory-disks.ts";
import { checkOptions, isObject } from "./options.ts";
import type { DeviceOptions, RestartOptions, TestDevice } from "./types.ts";

/** The records of any bucket. */
type Any = Record<string, never>;

export interface Owner {
  readonly name: string;
  readonly url: string;
  readonly token: () => string;
}

/** The client's default is too short for a machine that runs many tests at once. */
export const REQUEST_MS = 30_000;

export class Device {
  /** Names the device in errors. */
  readonly label: string;
  readonly #owner: Owner;
  readonly #disks = new MemoryDisks();
  readonly #storage = storageOn(this.#disks);
  #bucket: DeclaredBucket | string;
  #options: DeviceOptions;
  #store: Offline<Any> | undefined;
  #isOnline = true;
  readonly #requests = new Set<AbortController>();

  constructor(label: string, owner: Owner, bucket: DeclaredBucket | string, options: DeviceOptions) {
    checkOptions("device", options, ["prefix", "version", "upgrade"]);
    this.label = label;
    this.#owner = owner;
    this.#bucket = checkedBucket(bucket);
    this.#options = options;
  }

  get isOnline(): boolean {
    return this.#isOnline;
  }

  /** Undefined while no local store is open. */
  get store(): Offline<Any> | undefined {
    return this.#store?.status === "closed" ? undefined : this.#store;
  }

  async open(): Promise<TestDevice<Any>> {
    const { name: person, url, token } = this.#owner;
    const client = connect({ nodes: [url], token, timeoutMs: REQUEST_MS, fetch: this.#fetch });
    const bucket = client.bucket(this.#bucket as DeclaredBucket<Any>);
    this.#store = await openOffline(bucket, { ...this.#options, person, storage: this.#storage });
    return Object.assign(this.#store, {
      goOffline: () => this.#setOnline(false),
      goOnline: () => this.#setOnline(true),
      restart: (next?: DeclaredBucket, options?: RestartOptions) => this.#restart(next, options),
    }) as TestDevice<Any>;
  }

  close(): Promise<void> {
    this.#store?.close();
    return this.#storage.close();
  }

  /** Returns an empty device with the same user, bucket and prefix. Once it has loaded, it has the node's current state. */
  twin(): Device {
    return new Device(this.label, this.#owner, this.#bucket, { prefix: this.#options.prefix ?? "" });
  }

  /** Returns a text for each record, which changes with what the device shows and with the revision that it has received.
   *  The revision matters if the same value was written again: only a device that has seen that write replaces it. */
  async records(): Promise<Map<string, string>> {
    const revisions = new Map<string, string | undefined>();
    for (const name of await this.#disks.names()) {
      const [blocks] = await (await this.#disks.open(name)).read();
      for (const { key, revision } of blocks.flatMap(({ records = [] }) => records)) revisions.set(key, revision);
    }
    const { store } = this;
    const keys = store ? [...store.entries().map(([key]) => key), ...store.unreadable()] : [];
    return new Map(keys.map((key) => [key, JSON.stringify([revisions.get(key), store?.at(key).shown.value])]));
  }

  async #restart(bucket: DeclaredBucket | undefined, options: RestartOptions = {}): Promise<TestDevice<Any>> {
    checkOptions("restart", options, ["version", "upgrade"]);
    const next = bucket === undefined ? this.#bucket : checkedBucket(bucket);
    if (nameOf(next) !== nameOf(this.#bucket))
      throw new TypeError(`this device has the bucket ${nameOf(this.#bucket)}, and can't restart with ${nameOf(next)}`);
    this.#store?.close();
    this.#bucket = next;
    this.#options = { ...this.#options, ...options };
    return this.open();
  }

  #setOnline(isOnline: boolean): void {
    this.#isOnline = isOnline;
    if (!isOnline) {
      for (const request of this.#requests) request.abort(offline());
      this.#requests.clear();
    }
    this.store?.retry();
  }

  readonly #fetch: typeof fetch = async (url, init) => {
    if (!this.#isOnline) throw offline();
    init?.signal?.throwIfAborted();
    const request = new AbortController();
    this.#requests.add(request);
    // The client uses one signal for all requests of a connection.
    if (init?.signal) setMaxListeners(0, init.signal);
    init?.signal?.addEventListener("abort", () => {
      this.#requests.delete(request);
      request.abort(init.signal?.reason);
    });
    return fetch(url, { ...init, signal: request.signal });
  };
}

/** `fetch` rejects with a TypeError if there is no network. */
function offline(): TypeError {
  return new TypeError("this device is offline");
}

function checkedBucket(bucket: DeclaredBucket | string): DeclaredBucket | string {
  if (typeof bucket === "string" || (isObject(bucket) && "codec" in bucket)) return bucket;
  throw new TypeError("expected a bucket of the declaration, such as app.buckets.shop, or a bucket's name");
}

function nameOf(bucket: DeclaredBucket | string): string {
  return typeof bucket === "string" ? bucket : bucket.name;
}
