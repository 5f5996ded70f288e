import { expect } from "vitest";
import {
  type Counter,
  connect,
  type MapOf,
  type Options,
  type Register,
  type SetOf,
} from "../../../src/client/index.ts";
import type { Edit } from "../../../src/client/offline/device.ts";
import { openOn } from "../../../src/client/offline/offline.ts";
import type { Offline, OfflineOptions } from "../../../src/client/offline/types.ts";
import { makeTestEnv } from "../../api/http/test-env.ts";
import { served } from "../served.ts";
import { MemoryDevice, type MemoryTab } from "./memory-device.ts";

// A device before a node's API, in one process. The device has its own clock, which stands still until a test moves it.

export interface Shop {
  [key: `cart/${string}`]: MapOf<{ note: Register<string>; tags: SetOf<string>; milk: Counter }>;
  [key: `count/${string}`]: Counter;
  [key: `note/${string}`]: Register<unknown>;
  [key: `product/${string}`]: Register<string>;
}

export interface Request {
  /** `eu` or `us`: both names lead to the one node. */
  readonly node: string;
  readonly path: string;
  readonly token: string | undefined;
  readonly body: { seen: string; late?: boolean; items: readonly { key: string }[] } | undefined;
}

/** `down`: the request doesn't arrive. `lost`: it arrives, and its answer doesn't. */
type Fate = "down" | "lost" | Response | undefined;

export type Copy = Offline<Shop> & { readonly tab: MemoryTab };

export async function deviceKit(options: Partial<Options> = {}, limits: Parameters<typeof served>[2] = {}) {
  const { node, starling } = await served({}, undefined, limits);
  const time = makeTestEnv(7);
  time.nowMs = node.around.nowMs;
  const newDevice = (): MemoryDevice =>
    new MemoryDevice({
      nowMs: () => time.nowMs,
      monotonicMs: () => node.around.nowMs - kit.sleptMs,
      after: (ms, call) => time.env.timers.after(ms, call).cancel,
      random: () => time.env.rng.unit(),
    });
  const streams = new Set<() => void>();
  const send: NonNullable<Options["fetch"]> = async (url, init = {}) => {
    const [, name = "", path = ""] = /^http:\/\/(\w+)(.*)/.exec(String(url)) ?? [];
    const token = (init.headers as Record<string, string>).authorization?.slice("Bearer ".length);
    const request = { node: name, path, token, body: init.body ? JSON.parse(String(init.body)) : undefined };
    kit.asked.push(request);
    const fate = kit.fate(request);
    if (fate instanceof Response) return fate;
    init.signal?.throwIfAborted();
    if (fate === "down") throw new TypeError("fetch failed");
    const answer = await node.call(init.method ?? "GET", path, { ...init, signal: null });
    if (fate === "lost") throw new TypeError("fetch failed");
    if (request.body || !answer.body) return answer;
    const cut = new AbortController();
    streams.add(() => cut.abort());
    init.signal?.addEventListener("abort", () => cut.abort());
    return new Response(answer.body.pipeThrough(new TransformStream(), { signal: cut.signal }), answer);
  };
  const kit = {
    node,
    time,
    device: newDevice(),
    newDevice,
    /** How long the devices' monotonic clocks have stood still. */
    sleptMs: 0,
    /** The bucket as a client that is online has it. */
    shop: starling.bucket<Shop>("shop"),
    /** Stands in for the client of today. */
    openOn: undefined as typeof openOn | undefined,
    asked: [] as Request[],
    fate: (_: Request): Fate => undefined,
    batches: () => kit.asked.filter(({ body }) => body),
    async open(whose: Partial<OfflineOptions> = {}, device?: MemoryDevice): Promise<Copy> {
      const tab = (device ?? kit.device).tab();
      const bucket = connect({ nodes: ["http://eu"], fetch: send, ...options }).bucket<Shop>("shop");
      return Object.assign(await (kit.openOn ?? openOn)(tab, bucket, { person: "ada", ...whose }), { tab });
    },
    async opened(whose: Partial<OfflineOptions> = {}, device?: MemoryDevice): Promise<Copy> {
      const copy = await kit.open(whose, device);
      await kit.until(copy, () => copy.status === "live");
      return copy;
    },
    /** Waits for something, and ends the copy's pauses meanwhile. */
    until: (copy: Pick<Copy, "retry">, holds: () => unknown): Promise<void> =>
      expect
        .poll(
          () => {
            if (holds()) return true;
            copy.retry();
            return false;
          },
          { interval: 2, timeout: 20_000 },
        )
        .toBe(true),
    cutStreams(): void {
      for (const cut of streams) cut();
    },
    async goOffline(copy: Copy): Promise<void> {
      kit.fate = () => "down";
      kit.cutStreams();
      await kit.until(copy, () => copy.status === "offline");
    },
    /** Resolves when the feed has told all edits. */
    async goOnline(copy: Copy): Promise<void> {
      kit.fate = () => undefined;
      await kit.settled(copy);
    },
    settled: (copy: Copy): Promise<void> =>
      kit.until(copy, () => copy.status === "live" && kit.queued().every(({ refusal }) => refusal)),
    /** The edits on the disk that are not in the journal. */
    queued: (device?: MemoryDevice): Edit[] =>
      [...(device ?? kit.device).queue.values()].filter(({ isConfirmed }) => !isConfirmed),
  };
  return kit;
}

export type Kit = Awaited<ReturnType<typeof deviceKit>>;

/** Another cluster for the kit's device, as if restored from a backup that has no records. */
export async function restoredEmpty({ device }: Kit): Promise<Kit> {
  const restored = await deviceKit();
  restored.device = device;
  restored.fate = ({ path }) =>
    restored.asked.length === 1 && path.includes("since=") ? problem(400, "bad-feed") : undefined;
  return restored;
}

/** A node's refusal. */
export function problem(status: number, type: string): Response {
  return Response.json({ type, detail: `refused: ${type}` }, { status });
}
