import { readFileSync, writeFileSync } from "node:fs";
import { beforeAll, describe, expect, test } from "vitest";
import { engineOf } from "../../src/replica/documents/engines.ts";
import { withRealLayout } from "../sim/real-layout.ts";
import { type Conversation, newIds, type Recorded, record, renamed, replay } from "./home-recording.ts";
import { scenario } from "./home-scenario.ts";

withRealLayout();

// Nodes of two versions serve one home during an upgrade. So a holder must understand the recorded questions and answer in the recorded
// shapes, and an asking node must ask what the recorded one asked. RECORD_FRAMES=1 records anew: do that only to add steps.

const FILE = new URL("home-frames.txt", import.meta.url);
const STEPS = scenario().map(({ name }) => name);

let recorded: Conversation[];
let asked: Conversation[];
let answered: Conversation[];

beforeAll(async () => {
  // Virtual time would run on while the library is being loaded.
  await engineOf("yjs");
  asked = await record();
  if (process.env.RECORD_FRAMES === "1") writeFileSync(FILE, asked.map((one) => `${JSON.stringify(one)}\n`).join(""));
  recorded = readFileSync(FILE, "utf8")
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  answered = await replay(recorded);
});

const at = (all: readonly Conversation[], step: string): Conversation[] => all.filter((one) => one.step === step);

test("the recording has each step, and each named call", () => {
  expect([...new Set(recorded.map(({ step }) => step))]).toEqual(STEPS);
  const names = recorded.map(({ opens, sent: [first] }) => {
    const { kind = opens, head } = (first?.head ?? {}) as ShardHead;
    return head?.route ?? head?.protocol ?? kind;
  });
  expect(names).toEqual(
    expect.arrayContaining([
      "key-page",
      "ruled-count",
      "bucket-counts",
      "batch-part",
      "export-page",
      "import-part",
      "import-trial",
      "deletion-trial",
      "deletion-start",
      "deletion-progress",
      "conflicts-page",
      "conflicts-counts",
      "conflicts-settle",
      "changes",
      "y-websocket",
      "hocuspocus",
    ]),
  );
});

describe("a holder answers the recorded questions in the recorded shapes", () => {
  test.each(STEPS)("%s", (step) => {
    expect(at(answered, step).map(answerShape)).toEqual(at(recorded, step).map(answerShape));
  });
});

describe("a node asks what the recorded one asked", () => {
  test.each(STEPS)("%s", (step) => {
    const before = renamed(at(recorded, step), newIds(recorded, asked));
    expect(meaningsOf(at(asked, step))).toEqual(meaningsOf(before));
  });
});

// ---- answers

/** The different shapes among a holder's messages. How often a stream repeats one is up to its timing. */
function answerShape({ received }: Conversation): unknown[] {
  return inOrder(received.map(messageShape));
}

function messageShape({ head, text = "", hex = "", isLast }: Recorded): unknown {
  const { status, headers } = (head ?? {}) as { status?: number; headers?: Record<string, string> };
  const lines = text.split("\n").filter((line) => line !== "");
  // The first bytes of an editor's message say its type.
  return {
    status,
    type: headers?.["content-type"],
    head: shapeOf(head),
    lines: lines.map(lineShape),
    hex: hex.slice(0, 4),
    isLast,
  };
}

/** A line of JSON, or of server-sent events. */
function lineShape(line: string): unknown {
  // A record of the feed has a session only until all holders have it, and the asking node passes its line on unread.
  const json = line.replace(/^data: /, "").replace(/^(\{"kind":"record","id":"[^"]*"),"session":"[^"]*"/, "$1");
  return line.startsWith("event:") ? line : shapeOf(parsed(json));
}

/** Texts and numbers are replaced by their types. Values travel as JSON inside texts, so such a text has a shape too. */
function shapeOf(value: unknown): unknown {
  if (typeof value === "string") return /^[[{]/.test(value) ? { json: shapeOf(parsed(value)) } : "string";
  if (typeof value === "number") return "number";
  if (Array.isArray(value)) return value.map(shapeOf);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, shapeOf(one)]));
}

// ---- questions

interface ShardHead {
  readonly kind?: string;
  readonly head?: { readonly route?: string; readonly protocol?: string };
}

interface CallHead {
  readonly route: string;
  readonly method: string;
  readonly path: string;
  readonly search: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly id: string;
}

/** Calls whose body says what is wanted. Of the client's query, their holder reads only how to meet a level. */
const SAID_IN_BODY = /^(?:key-page|ruled-count|export-page|deletion-.*|conflicts-counts)$/;
const OF_LEVELS = ["r", "w", "timeoutMs"];
/** The recorded holder ignores this member of an export's probe, and sends a record that the asking node drops. */
const PROBE_HINT = ',"isProbe":true';
/** The recorded holder ignores these members too. It deletes under an id of its own, and its response has no parts of a job. */
const JOB_HINTS = /,"job":\{[^}]*\}|,"withParts":true/;

/** One request for counts names all shards that go to one holder. The choice of holders is not part of the protocol. */
function meaningsOf(all: readonly Conversation[]): unknown[] {
  const byShard = all.flatMap((one): Conversation[] => {
    const [first] = one.sent;
    if (one.opens !== "bucket-counts" || !Array.isArray(first?.head)) return [one];
    return first.head.map((shard) => ({ ...one, sent: [{ ...first, head: [shard] }] }));
  });
  return inOrder(byShard.map(meaningOf));
}

/** What a holder reads of a conversation, whatever the order of members, headers and parameters. */
function meaningOf({ opens, sent: [first, ...more] }: Conversation): unknown {
  const rest = inOrder(more.map(({ head, text, hex = "" }) => ({ head, body: parsed(text), bytes: readable(hex) })));
  const { head, text, ...message } = first ?? {};
  if (opens !== "shard") return { opens, head, ...message, body: parsed(text), rest };
  const { version, mapVersion, head: inner, ...outer } = head as Record<string, unknown>;
  const question = withoutIds(outer.kind === "http" ? callMeaning(inner as CallHead) : inner);
  const body = parsed(text?.replace(PROBE_HINT, "").replace(JOB_HINTS, ""));
  return { ...outer, versions: shapeOf([version, mapVersion]), question, ...message, body, rest };
}

function callMeaning({ id, method, path, search, headers, ...call }: CallHead): unknown {
  const { "content-length": _, "content-type": type, ...others } = headers;
  const isRead = (name: string): boolean => !SAID_IN_BODY.test(call.route) || OF_LEVELS.includes(name);
  const query = Object.fromEntries([...new URLSearchParams(search)].filter(([name]) => isRead(name)));
  const meaning = { ...call, id: typeof id, headers: others, query };
  // A named call has the method and the path of its client's request. Its holder only counts it as a read or as a write.
  const isNamed = call.route.includes("-");
  return isNamed ? { ...meaning, path: typeof path, isRead: method === "GET" } : { ...meaning, method, path, type };
}

/** Ids of requests and of tokens are random. */
function withoutIds(head: unknown): unknown {
  const mask = (name: string, value: unknown): unknown =>
    name === "requestId" || /^[0-9a-f]{16}$/.test(String(value)) ? typeof value : value;
  return head === undefined ? head : JSON.parse(JSON.stringify(head, mask));
}

/** A message of Hocuspocus may end with JSON that names its caller. */
function readable(hex: string): unknown {
  const [before = "", json] = Buffer.from(hex, "hex")
    .toString("latin1")
    .split(/.(\{".*)/s);
  return [before, withoutIds(parsed(json))];
}

// ---- both

function parsed(text: string | undefined): unknown {
  try {
    return JSON.parse(text ?? "");
  } catch {
    return text?.replace(/^[[{]/, ""); // not JSON, so it counts as plain text
  }
}

/** The different values, in an order that doesn't depend on that of their members. */
function inOrder(values: readonly unknown[]): unknown[] {
  const sortMembers = (_: string, value: unknown): unknown =>
    typeof value === "object" && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
      : value;
  return [...new Set(values.map((value) => JSON.stringify(value, sortMembers)))].sort().map((json) => JSON.parse(json));
}
