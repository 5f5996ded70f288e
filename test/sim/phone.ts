import { openOn } from "../../src/client/offline/offline.ts";
import type { Offline, OfflineOptions } from "../../src/client/offline/types.ts";
import type { Counter, NamedBucket, Register, SetOf } from "../../src/client/types.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { MemoryDevice, type MemoryTab } from "../client/offline/memory-device.ts";
import type { SimCluster } from "./cluster.ts";
import type { ClientResponse } from "./http.ts";

// The real offline client on a simulated phone: its line breaks and loses answers, its token expires, and its tab dies.

type Page = {
  readonly map: { readonly note: Register<string>; readonly tags: SetOf<string> } & {
    readonly [edit: `e${string}`]: Counter;
  };
};

/** What phones edit: pages with a note and a counter for each edit, a text, and a counter. */
export interface Records {
  readonly [key: `dev-page-${string}`]: Page;
  readonly "dev-status": Register<string>;
  readonly "dev-title": Counter;
}
export const DEVICE_KEYS = "dev-";

interface Init {
  readonly method?: string;
  readonly headers: Record<string, string>;
  readonly body?: string;
  readonly signal: AbortSignal;
}

export interface PhoneOptions {
  readonly cluster: SimCluster;
  readonly bucket: string;
  readonly nodes: readonly string[];
  readonly rng: Rng;
  /** Who has signed in, and with which token. */
  readonly person?: string;
  readonly token?: () => string | undefined;
  /** The phone's way to a node, if it isn't the cluster's. */
  readonly request?: SimCluster["request"];
  /** Hears each batch that leaves, and again with its answer, also if the client never gets that. */
  readonly onBatch?: (body: string, answer: string | null) => void;
  /** Hears each change of what the phone shows. */
  readonly onChange?: (copy: Offline<Records>) => void;
}

const EXPIRED = JSON.stringify({ type: "unauthorized", detail: "this token has expired" });

export class Phone {
  /** Of 100 answers to batches, so many are lost. */
  lostPercent = 0;
  /** A node refuses the next batches as it refuses an expired token. */
  isExpired = false;
  /** What streams tell from now on never arrives. */
  isDeaf = false;
  /** How far the phone's clock is ahead. */
  aheadMs = 0;
  readonly #o: PhoneOptions;
  readonly disk: MemoryDevice;
  /** Break the connections that are open. */
  readonly #breaks = new Set<() => void>();
  #isOnline = false;
  #open: { readonly tab: MemoryTab; readonly copy: Offline<Records> } | null = null;

  constructor(options: PhoneOptions) {
    const { cluster, rng } = options;
    const { kernel } = cluster;
    this.#o = options;
    const after = (ms: number, call: () => void): (() => void) => {
      let isDue = true;
      void kernel.sleep(Math.max(0, ms)).then(() => isDue && call());
      return () => {
        isDue = false;
      };
    };
    this.disk = new MemoryDevice({
      nowMs: () => kernel.nowMs + this.aheadMs,
      monotonicMs: () => kernel.nowMs,
      after,
      random: () => rng.unit(),
    });
  }

  get copy(): Offline<Records> {
    if (!this.#open) throw new Error("this phone has no tab");
    return this.#open.copy;
  }

  /** Opens a tab. An earlier one dies wherever it is. */
  async load(release: Pick<OfflineOptions, "version" | "upgrade"> = {}): Promise<void> {
    this.kill();
    const { bucket, nodes, person = "", token, onChange } = this.#o;
    const options = { nodes: nodes.map((node) => `http://${node}`), fetch: this.#fetch, token };
    const named = { source: () => ({ bucket, options }) } as unknown as NamedBucket<Records>;
    const tab = this.disk.tab();
    const copy = await openOn(tab, named, { person, prefix: DEVICE_KEYS, ...release });
    copy.onChange(() => onChange?.(copy));
    onChange?.(copy);
    this.#open = { tab, copy };
  }

  kill(): void {
    this.#open?.tab.kill();
    this.#open = null;
  }

  /** @param isNoticed false: the client finds out only when a request fails, as after a sleep */
  disconnect(isNoticed = true): void {
    this.#isOnline = false;
    if (isNoticed) for (const breakOff of [...this.#breaks]) breakOff();
  }

  /** Lets the first batch of these edits reach its node. The line then breaks before an answer or a change has come back. */
  async unanswered(edits: () => Promise<void>): Promise<void> {
    const { isDeaf, lostPercent } = this;
    Object.assign(this, { isDeaf: true, lostPercent: 100 });
    await edits();
    await this.#o.cluster.kernel.sleep(500);
    this.disconnect();
    Object.assign(this, { isDeaf, lostPercent });
  }

  connect(): void {
    this.#isOnline = true;
    this.#open?.copy.retry();
  }

  readonly #fetch = (url: string, init: Init): Promise<ClientResponse> =>
    new Promise((resolve, reject) => {
      let cancel = (): void => {};
      let isBroken = false;
      const breakOff = (): void => {
        isBroken = true;
        this.#breaks.delete(breakOff);
        reject(new TypeError("the connection broke"));
        cancel();
      };
      if (!this.#isOnline || init.signal.aborted) return breakOff();
      this.#breaks.add(breakOff);
      init.signal.addEventListener("abort", breakOff);
      const breakable = (response: ClientResponse): ClientResponse => {
        if (!url.includes("/v1/changes") || response.status !== 200 || !response.body) return response;
        const reader = response.body.getReader();
        cancel = () => void reader.cancel().catch(() => {}); // it may be broken already
        if (isBroken) cancel();
        const read = async (): Promise<unknown> => {
          const next = await reader.read();
          if (isBroken) throw new TypeError("the connection broke");
          return this.isDeaf ? new Promise(() => {}) : next;
        };
        const { ok, status, headers } = response;
        return { ok, status, headers, body: { getReader: () => ({ read }) } } as unknown as ClientResponse;
      };
      const forget = (): void => {
        this.#breaks.delete(breakOff);
        init.signal.removeEventListener("abort", breakOff);
      };
      void this.#ask(url, init)
        .then(breakable)
        .then(resolve, breakOff)
        .then(() => init.body && forget());
    });

  async #ask(url: string, { method = "GET", headers, body }: Init): Promise<ClientResponse> {
    const { cluster, rng, onBatch, request = cluster.request.bind(cluster) } = this.#o;
    const [, node = "", path = ""] = /^http:\/\/([^/]+)(.*)$/.exec(url) ?? [];
    if (body === undefined) return request(node, { method, path, headers }, { timeoutMs: 60_000 });
    // A part of a file.
    if (method === "PUT") return request(node, { method, path, headers, body: Buffer.from(body) });
    if (this.isExpired) return answerOf(401, new Headers(), EXPIRED);
    onBatch?.(body, null);
    const response = await request(node, { method, path, headers, body });
    const text = await response.text();
    onBatch?.(body, text);
    if (rng.below(100) < this.lostPercent) throw new TypeError("the answer was lost");
    return answerOf(response.status, response.headers, text);
  }
}

function answerOf(status: number, headers: Headers, text: string): ClientResponse {
  return { status, ok: status === 200, headers, json: async () => JSON.parse(text) } as ClientResponse;
}
