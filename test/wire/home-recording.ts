import { present } from "../../src/kernel/assert.ts";
import { fromHex, toHex, utf8 } from "../../src/kernel/bytes.ts";
import type { Stream } from "../../src/runtime/env/env.ts";
import type { Channel, Message } from "../../src/runtime/transport/channels.ts";
import { FRAME, FrameReader } from "../../src/runtime/transport/frames.ts";
import { LinkError } from "../../src/runtime/transport/link.ts";
import { SimCluster } from "../sim/cluster.ts";
import { runningAt } from "../sim/homes.ts";
import { ASKER, foundHome, HOLDER, NODES, type Step, scenario } from "./home-scenario.ts";

// Records the channels that a node opens to the holders of shards, and replays recorded ones. Both happen on the links of a simulated
// cluster, so nothing here depends on how a node makes or answers a call.

const PEER_PORT = 7003;
/** Calls that a node makes by its own timers, and not for a client. */
const PERIODIC = /census/;
/** Long enough for each message to reach the other node, and for each write to reach all holders. */
const SETTLE_MS = 2_000;

/** A message of a channel as JSON. Its bytes are `text` if they are printable, and else `hex`. */
export interface Recorded {
  readonly head?: unknown;
  readonly text?: string;
  readonly hex?: string;
  readonly isLast?: true;
}

/** One channel. */
export interface Conversation {
  readonly step: string;
  readonly opens: string;
  readonly sent: Recorded[];
  readonly received: Recorded[];
}

/** Runs the scenario, and returns what the asking node and the holders have said. */
export async function record(): Promise<Conversation[]> {
  const c = makeCluster();
  const all: Conversation[] = [];
  let step: string | null = null;
  const makeEnv = c.kernel.makeEnv.bind(c.kernel);
  c.kernel.makeEnv = (options) => {
    const node = makeEnv(options);
    const { network } = node.env;
    const connect = network.connect.bind(network);
    network.connect = async (to, ...more) => {
      const stream = await connect(to, ...more);
      if (to.port === PEER_PORT) tap(stream, all, () => step);
      return stream;
    };
    return node;
  };
  await runSteps(c, async ({ name, ask }) => {
    step = name;
    const end = await ask(c);
    await c.kernel.sleep(SETTLE_MS);
    step = null;
    return end;
  });
  return all.filter(({ opens, sent }) => !PERIODIC.test(`${opens} ${(sent[0]?.head as { kind?: string })?.kind}`));
}

/** Sends the recorded questions to a holder, and returns the same conversations with that holder's answers. */
export async function replay(recorded: readonly Conversation[]): Promise<Conversation[]> {
  const c = makeCluster();
  const all: Conversation[] = [];
  await runSteps(c, async ({ name }) => {
    const channels: Channel[] = [];
    for (const { step, opens, sent } of recorded.filter((one) => one.step === name)) {
      const [first, ...more] = renamed(sent, newIds(recorded, all)).map(messageOf);
      const { placement, plane } = runningAt(c, ASKER);
      const { version, mapVersion } = present(plane.state?.sharding, "the cluster has a home");
      const head = opens === "shard" ? { ...(first?.head as object), version, mapVersion } : first?.head;
      const channel = await placement.links.open(HOLDER, opens, { ...first, head });
      const received: Recorded[] = [];
      all.push({ step, opens, sent, received });
      channels.push(channel);
      void readAll(channel, received);
      for (const message of more) {
        await c.kernel.sleep(SETTLE_MS);
        channel.send(message);
      }
      await c.kernel.sleep(SETTLE_MS);
    }
    return () => {
      for (const channel of channels) channel.close("the reader has left");
    };
  });
  return all;
}

function makeCluster(): SimCluster {
  const c = new SimCluster({ seed: 1, nodes: NODES, secured: true });
  for (const a of c.regions) for (const b of c.regions) c.kernel.links.setQuality(a, b, { jitterMs: 0 });
  return c;
}

function runSteps(c: SimCluster, ask: (step: Step) => ReturnType<Step["ask"]>): Promise<void> {
  return c.kernel.run(async () => {
    await foundHome(c);
    for (const step of scenario()) {
      await step.before?.(c);
      await c.kernel.sleep(SETTLE_MS);
      const end = await ask(step);
      await step.meanwhile?.(c);
      await c.kernel.sleep(SETTLE_MS);
      end?.();
    }
  });
}

async function readAll(channel: Channel, received: Recorded[]): Promise<void> {
  try {
    for (;;) received.push(recordedOf(await channel.next()));
  } catch (error) {
    if (!(error instanceof LinkError)) throw error;
  }
}

interface Note extends Message {
  readonly id: number;
  readonly opens?: string;
}

/** Adds the channels of this link to `all`, if it is the asking node's link for clients' requests. */
function tap(stream: Stream, all: Conversation[], stepNow: () => string | null): void {
  const channels = new Map<number, Conversation>();
  let isWanted = false;
  const recorder = (side: "sent" | "received"): ((bytes: Uint8Array) => void) => {
    const reader = new FrameReader();
    return (bytes) => {
      for (const { type, body } of reader.push(bytes)) {
        const hello = body as { node?: string; traffic?: string };
        if (type === FRAME.hello) isWanted = hello.node === ASKER && hello.traffic === "client";
        if (!isWanted || type !== FRAME.note) continue;
        const note = body as Note;
        const step = stepNow();
        if (note.opens !== undefined && step !== null) {
          const conversation = { step, opens: note.opens, sent: [], received: [] };
          channels.set(note.id, conversation);
          all.push(conversation);
        }
        // The other notes are flow control and the end of a channel.
        if (note.bytes) channels.get(note.id)?.[side].push(recordedOf(note));
      }
    };
  };
  const [outgoing, incoming] = [recorder("sent"), recorder("received")];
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

function recordedOf({ head, bytes = new Uint8Array(0), isLast }: Message): Recorded {
  const text = new TextDecoder().decode(bytes);
  const body = /^[\n -~]*$/.test(text) ? { text } : { hex: toHex(bytes) };
  const json = JSON.stringify({ head, ...(bytes.length > 0 && body), isLast: isLast || undefined }, keepBytes);
  return JSON.parse(json);
}

/** Reads `this[key]`, because a Buffer has made JSON of itself before a replacer sees it. */
function keepBytes(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const given = this[key];
  return given instanceof Uint8Array ? { $hex: toHex(given) } : value;
}

function messageOf({ head, text, hex = "", isLast }: Recorded): Message {
  const revived = JSON.parse(JSON.stringify({ head }), (_, value) =>
    value?.$hex === undefined ? value : fromHex(value.$hex),
  );
  return { head: revived.head, bytes: text === undefined ? fromHex(hex) : utf8(text), isLast };
}

/** Ids that a holder makes up, and that later questions repeat. They depend on the timing of a run. */
const ID = /"(?:id|receipt)":"([^"\\]{8,})"/g;

/** For each id in the recorded answers, the id that the same answer has in another run. */
export function newIds(recorded: readonly Conversation[], other: readonly Conversation[]): Map<string, string> {
  const idsIn = ({ received }: Conversation): string[] =>
    received.flatMap(({ text = "" }) => [...text.matchAll(ID)].map(([, id = ""]) => id));
  const idsAt = (all: readonly Conversation[], step: string): string[] =>
    all
      .filter((one) => one.step === step)
      .sort((a, b) => shardOf(a) - shardOf(b))
      .flatMap(idsIn);
  const ids = new Map<string, string>();
  for (const step of new Set(other.map((one) => one.step))) {
    const now = idsAt(other, step);
    for (const [i, id] of idsAt(recorded, step).entries()) if (!ids.has(id) && now[i]) ids.set(id, now[i]);
  }
  return ids;
}

export const shardOf = ({ sent }: Conversation): number => (sent[0]?.head as { shard?: number })?.shard ?? 0;

export function renamed<T>(value: T, ids: ReadonlyMap<string, string>): T {
  return JSON.parse(JSON.stringify(value).replace(/[\w.~-]{8,}/g, (word) => ids.get(word) ?? word));
}
