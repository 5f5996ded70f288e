import { bufferResponse, decodeResponse } from "../../src/api/http/forward/tunnel.ts";
import { concatBytes, EMPTY_BYTES, utf8 } from "../../src/kernel/bytes.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { CHANNELS_MAX, type Channel, type Message } from "../../src/runtime/transport/channels.ts";
import { decodeBody, encodeBody } from "../../src/runtime/transport/frames.ts";
import { LinkError } from "../../src/runtime/transport/link.ts";
import { HeldLink } from "../cluster/placement/channel-pair.ts";
import { HostileHolder, PRESENT } from "./hostile-holder.ts";
import { pick } from "./mutate.ts";
import { claim, type Target, unlessRefused } from "./target.ts";
import { mutated, toMsgpack, treeOf } from "./tree.ts";

// What nodes say to each other on the links that carry clients' calls. An input is a body as a frame has it.

function packed(name: string, bodies: readonly unknown[], parse: (body: unknown) => Promise<boolean>): Target {
  const trees = bodies.map(treeOf);
  return {
    name,
    isAsync: true,
    seeds: () => bodies.map((body) => new Uint8Array(encodeBody(body))),
    structured: (rng: Rng) => toMsgpack(mutated(rng, [pick(rng, trees)]), false),
    parse: (input) => {
      const read = unlessRefused(() => ({ body: decodeBody(concatBytes([input])) }));
      return read ? parse(read.body) : Promise.resolve(false);
    },
  };
}

// ---- notes

const bytes = Uint8Array.of(1, 2, 3);
const OPENS = { id: 1, opens: "shard", head: { a: 1 }, bytes };
const CONVERSATIONS: readonly unknown[][] = [
  [{ ...OPENS, isLast: true }],
  [OPENS, { id: 1, bytes, isCut: true }, { id: 1, head: null, bytes }, { id: 1, read: 2 ** 17 }],
  [OPENS, { ...OPENS, id: 2 }, { id: 1, closed: "enough" }, { id: 2, closed: "moved", isRefusal: true }],
  [
    { id: 1, head: "an answer", bytes },
    { id: 1, read: 1 },
    { id: 1, bytes, isLast: true },
  ],
];

/** Both sides get the notes. Whatever they say, each channel ends with its link, and has then only what was sent. */
async function takeNotes(notes: unknown): Promise<boolean> {
  if (!Array.isArray(notes)) return false;
  const all: Channel[] = [];
  const [asking, answering] = [new HeldLink().channels(null), new HeldLink().channels((_, one) => all.push(one))];
  all.push(asking.open("shard"));
  const taken = [asking, answering].map((side) => {
    const whole = unlessRefused(() => notes.map((note) => side.note(note)));
    claim(side.size <= CHANNELS_MAX, "opened too many channels");
    side.closed("the input is over");
    claim(side.size === 0, "left a channel open");
    return whole !== undefined;
  });
  for (const channel of all) {
    claim(channel.queuedBytes === 0, "was counted as sent");
    for (let read = 0; (await channel.next().catch(ended)) !== undefined; read++)
      claim(read < notes.length, "has more messages than notes");
  }
  return taken.includes(true);
}

function ended(error: unknown): undefined {
  if (!(error instanceof LinkError)) throw error;
}

// ---- answers

const ANSWERS: readonly Message[] = [
  { head: { status: 200, headers: { "content-type": "application/json", etag: '"x"' } }, bytes, isLast: true },
  { head: { status: 204, headers: { "starling-node": "eu1" } }, isLast: true },
  { head: { status: 304, headers: {} }, bytes: EMPTY_BYTES, isLast: true },
  { head: { status: 200, headers: { "content-type": "text/event-stream" } }, isLast: false },
];

/** An answer that is taken can be given to a client as it is. */
async function takeAnswer(body: unknown): Promise<boolean> {
  const channels = new HeldLink().channels(null);
  const channel = channels.open("shard");
  const isNote = unlessRefused(() => [channels.note({ ...(body as object), id: 1 })]);
  channels.note({ id: 1, isLast: true });
  try {
    const answer = isNote && (await bufferResponse(decodeResponse(channel, await channel.next())));
    if (answer) void new Response(answer.body, answer);
    return answer !== undefined;
  } catch (error) {
    return ended(error) ?? false;
  }
}

// ---- questions

const JSON_TYPE = { "content-type": "application/json" };

function question(route: string, line: string, body: unknown = null, named = ""): unknown {
  const [method, path, search = ""] = line.split(/ |(?=\?)/);
  const call = { route, named, method, path, search, headers: JSON_TYPE, id: "1", from: "", caller: "ada" };
  const head = { kind: "http", shard: 1, version: 0, mapVersion: PRESENT, needsReady: true };
  return {
    opens: "shard",
    head: { ...head, head: { ...call, grants: body === null ? "read:b" : null } },
    bytes: body === null ? EMPTY_BYTES : utf8(JSON.stringify(body)),
    isLast: true,
  };
}

const INCREMENT = { ops: [{ op: "increment", by: 2 }] };
const QUESTIONS: readonly unknown[] = [
  question("kv", "PUT /v1/kv/b/k?w=all", { a: 1 }),
  question("kv", "GET /v1/kv/b/k?r=quorum"),
  question("kv", "GET /v1/kv/b?values"),
  question("ops", "POST /v1/ops/b/n", INCREMENT),
  question("get /v1/explain/{bucket}/{key}", "GET /v1/explain/b/k"),
  question("get /v1/conflicts/{id}", "GET /v1/conflicts/x", null, "x"),
  question("get /v1/changes", "GET /v1/changes?bucket=b"),
  question("post /v1/batch", "POST /v1/batch", { items: [{ action: "ops", bucket: "b", key: "n", ...INCREMENT }] }),
  { ...(question("kv", "PUT /v1/kv/b/streamed", 1) as object), isLast: false },
];

const holder = new HostileHolder();

function ask(body: unknown): Promise<boolean> {
  const { opens, head, bytes, isLast } = (body ?? {}) as Record<string, unknown>;
  // The asking side is sound below its channels: the notes have a target of their own.
  if (typeof opens !== "string" || opens.length > 4_096 || !(bytes instanceof Uint8Array))
    return Promise.resolve(false);
  return holder.ask(opens, { head, bytes, isLast: isLast === true });
}

export const CHANNEL_TARGETS: readonly Target[] = [
  packed("channel-notes", CONVERSATIONS, takeNotes),
  packed("channel-answer", ANSWERS, takeAnswer),
  // Some inputs wait for two new nodes.
  { ...packed("channel-question", QUESTIONS, ask), reset: () => holder.reset(), inputMs: 5_000, inputsInTest: 1_000 },
];
