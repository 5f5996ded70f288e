import { toHex } from "../../src/kernel/bytes.ts";
import type { Stream } from "../../src/runtime/env/env.ts";
import { FRAME, FrameReader } from "../../src/runtime/transport/frames.ts";
import { SimCluster } from "../sim/cluster.ts";
import type { SimNode } from "../sim/env.ts";

// Records the frames that three whole nodes without homes send each other on the peer port, in the simulator.

const PEER_PORT = 7003;
const TYPES = new Map<number, string>(Object.entries(FRAME).map(([name, type]) => [type, name]));

export interface Sent {
  /** Such as `delta request entries`: the kind of link, the type of frame, and the operation that is asked or answered. */
  readonly kind: string;
  /** The whole frame. */
  readonly hex: string;
}

export async function recordPeerFrames(): Promise<Sent[]> {
  const cluster = new SimCluster({
    seed: 1,
    // Logs are cut soon, so that a node with an empty disk needs copies.
    config: (config) => ({ ...config, replication: { ...config.replication, historyMs: 15_000 } }),
  });
  const { kernel, regions } = cluster;
  const sent: Sent[] = [];
  // Frames carry times. So networks and disks have no random delays: one more read of a disk would change all later times.
  for (const a of regions) for (const b of regions) kernel.links.setQuality(a, b, { jitterMs: 0 });
  const makeEnv = kernel.makeEnv.bind(kernel);
  kernel.makeEnv = (options) => {
    const node = makeEnv(options);
    node.disk.between = () => 0;
    recordLinksOf(node, sent);
    return node;
  };
  await kernel.run(() => useCluster(cluster));
  return sent;
}

/** One line for the first frame of each kind and length. Most other frames differ from these only in a number or a time. */
export function samplesOf(sent: readonly Sent[]): string {
  const first = new Map(sent.toReversed().map(({ kind, hex }) => [`${kind} ${hex.length}`, `${kind} ${hex}\n`]));
  return [...first.values()].sort().join("");
}

function recordLinksOf({ env: { network } }: SimNode, sent: Sent[]): void {
  const connect = network.connect.bind(network);
  network.connect = async (to, ...more) => {
    const stream = await connect(to, ...more);
    if (to.port === PEER_PORT) recordLink(stream, sent);
    return stream;
  };
}

function recordLink(stream: Stream, sent: Sent[]): void {
  let traffic: string | undefined;
  /** By direction and id of the request. */
  const ops = new Map<string, string | undefined>();
  const recorder = (isOutgoing: boolean): ((bytes: Uint8Array) => void) => {
    const reader = new FrameReader();
    let unread = "";
    return (bytes) => {
      unread += toHex(bytes);
      for (const frame of reader.push(bytes)) {
        const body = (frame.body ?? {}) as { traffic?: string; id?: number; op?: string };
        traffic ??= body.traffic;
        if (frame.type === FRAME.request) ops.set(`${isOutgoing} ${body.id}`, body.op);
        const op = frame.type === FRAME.response ? ops.get(`${!isOutgoing} ${body.id}`) : body.op;
        const kind = [traffic, TYPES.get(frame.type) ?? frame.type, op].join(" ").trim();
        sent.push({ kind, hex: unread.slice(0, 2 * frame.bytes) });
        unread = unread.slice(2 * frame.bytes);
      }
    };
  };
  const [outgoing, incoming] = [recorder(true), recorder(false)];
  const [write, open] = [stream.write.bind(stream), stream.open.bind(stream)];
  stream.write = (bytes) => {
    outgoing(bytes);
    return write(bytes);
  };
  stream.open = (handlers) =>
    open({
      ...handlers,
      onClose: (reason) => handlers.onClose(reason),
      onData: (bytes) => {
        incoming(bytes);
        handlers.onData(bytes);
      },
    });
}

/** Founds a cluster, writes, agrees on a policy, has a conflict across a cut, refills a node that has lost its disk, and restarts it. */
async function useCluster(cluster: SimCluster): Promise<void> {
  const { kernel } = cluster;
  const send = async (second: number, name: string, method: string, path: string, json?: unknown): Promise<void> => {
    await until(second);
    const body = json !== undefined && { body: JSON.stringify(json), headers: { "content-type": "application/json" } };
    const response = await cluster.request(name, { method, path, ...body });
    if (response.status >= 300) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
  };
  const until = (second: number): Promise<void> => kernel.sleep(second * 1_000 - kernel.nowMs);

  await cluster.startAll();
  await send(10, "eu", "PUT", "/v1/kv/shop/colour", "red");
  await send(11, "us", "POST", "/v1/ops/shop/hits", { ops: [{ op: "increment", by: 2 }] });
  await send(12, "ap", "POST", "/v1/ops/shop/tags", { ops: [{ op: "add", elements: ["new"] }] });
  await send(13, "us", "DELETE", "/v1/kv/shop/tags");
  await send(14, "eu", "PUT", "/v1/policies/shop", { show: "siblings" });
  // Each side of this cut pulls the other side's write from `us`.
  kernel.cut("eu", "ap");
  await send(15, "ap", "PUT", "/v1/kv/shop/colour", "green");
  await send(15.01, "eu", "PUT", "/v1/kv/shop/colour", "blue");
  await until(25);
  cluster.heal();
  await until(40);
  await cluster.stop("ap");
  cluster.wipe("ap");
  await until(50);
  await cluster.startAll();
  await until(65);
  await cluster.stop("ap");
  await send(66, "eu", "PUT", "/v1/kv/shop/colour", "black");
  await until(70);
  await cluster.startAll();
  // The node hasn't caught up yet, and forwards this read.
  await send(70.2, "ap", "GET", "/v1/kv/shop/hits");
  await until(75);
  await cluster.converged();
}
