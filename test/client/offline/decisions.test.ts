import { expect, test } from "vitest";
import { StarlingError } from "../../../src/client/errors.ts";
import type { Attempt } from "../../../src/client/offline/batch.ts";
import {
  afterError,
  afterNoResponse,
  afterSuccess,
  awaitConfirmation,
  beforeRequest,
  type Decision,
  type Memory,
  NEW_MEMORY,
  type QueueState,
  whenEmpty,
} from "../../../src/client/offline/decisions.ts";
import type { Edit, Sending } from "../../../src/client/offline/device.ts";

// The sender's decisions, as tables. The device is connected to eu, and its queue has the edits 1 to 4.

const NOW_MS = 1_000_000_000;
const [ALMOST_30_S_AGO, OVER_30_S_AGO, DAY_MS] = [NOW_MS - 29_999, NOW_MS - 30_000, 86_400_000];

function edit(n: number, value: unknown = n): Edit {
  const parts = [{ key: `note/${n}`, ops: [{ op: "assign", value }] }];
  return { n, id: n, name: `edit-${n}`, parts, seen: "token", counted: 0, atMs: 0 };
}
const FOUR = [1, 2, 3, 4].map((n) => edit(n));
const WITH_FILE = [{ ...edit(1), files: {} }];
const LARGE = [edit(1, "x".repeat(30_000)), edit(2, "x".repeat(30_000))];
/** Their values have 60,000 characters. */
const HALF_OF_LARGE = expect.closeTo(30_000, -3);

const sentTo = (...nodes: string[]) => ({ to: 4, atMs: NOW_MS, nodes });
const longAgoTo = (...nodes: string[]) => ({ ...sentTo(...nodes), atMs: NOW_MS - DAY_MS });
const outdated = (...nodes: string[]): Given => ({ sent: { ...sentTo(...nodes), version: 1 }, isOutdated: true });

interface Given extends Partial<Memory>, Partial<Pick<Sending, "sent" | "taken" | "answered">> {
  readonly counted?: number;
  readonly needsAnswer?: boolean;
  readonly edits?: readonly Edit[];
  readonly retryAgeMs?: number;
  readonly isOutdated?: boolean;
  /** The records of the confirmed edits that eu is missing. */
  readonly missingKeys?: readonly string[];
}

function stateOf({ sent, taken, answered = 0, counted = 0, needsAnswer, ...memory }: Given): QueueState {
  return {
    sending: { device: "phone", answered, sent, taken },
    place: { counted, needsAnswer },
    lastQueued: 4,
    version: 2,
    memory: { ...NEW_MEMORY, ...memory },
    nowMs: NOW_MS,
  };
}

function attemptOf({ edits = [edit(1)], sent, retryAgeMs, isOutdated = false }: Given): Attempt {
  const others = sent?.nodes.filter((node) => node !== "eu") ?? [];
  return { node: "eu", edits, before: sent, others, marks: {}, retryAgeMs, isOutdated };
}

const error = (status: number, slug: string, members = {}): StarlingError =>
  new StarlingError(slug, "the reason", status, members);

function decide(given: Given, failure: StarlingError, isFinal = false): Decision {
  const missingKeys = new Set(given.missingKeys);
  return afterError(stateOf(given), attemptOf(given), { error: failure, isFinal, missingKeys });
}

const EARLIER = { device: "phone", answered: 0 };
const NOT_SENT = { sent: undefined };

test.each<[string, Given, object | undefined]>([
  ["no batch was taken", {}, undefined],
  ["the feed has confirmed the batch", { taken: EARLIER, answered: 1, counted: 1 }, undefined],
  ["the feed hasn't", { taken: EARLIER, answered: 1 }, { action: "pause", memory: { takenSinceMs: NOW_MS } }],
  [
    "it hasn't for almost 30 s",
    { taken: EARLIER, answered: 1, takenSinceMs: ALMOST_30_S_AGO },
    { action: "pause", why: "this node lacks an earlier edit", memory: { takenSinceMs: ALMOST_30_S_AGO } },
  ],
  [
    "it hasn't for 30 s",
    { taken: EARLIER, answered: 1, takenSinceMs: OVER_30_S_AGO },
    { action: "roll-back", sending: EARLIER },
  ],
])("between two batches: %s", (_, given, decision) => {
  expect(awaitConfirmation(stateOf(given))).toEqual(decision);
});

test("an empty queue pauses, once it has ended a batch whose edits are gone", () => {
  expect([whenEmpty(stateOf({})), whenEmpty(stateOf({ sent: sentTo("eu") }))]).toEqual([
    { action: "pause" },
    { action: "continue", note: { sent: undefined, answered: 4 } },
  ]);
});

const sends = (edits: readonly Edit[], retryAgeMs?: number) => ({ action: "send", attempt: { edits, retryAgeMs } });
const ASKS_US = { action: "next-node", note: { sent: { nodes: ["us"] } }, memory: { doubtSinceMs: NOW_MS } };

test.each<[string, Given, object]>([
  ["new edits go together", {}, sends(FOUR)],
  ["a limit cuts the batch", { editsMax: 2 }, sends(FOUR.slice(0, 2))],
  ["a retry may be smaller", { sent: sentTo("us"), editsMax: 2 }, sends(FOUR.slice(0, 2))],
  ["the feed has confirmed the batch", { sent: sentTo("eu"), counted: 4 }, { action: "confirmed" }],
  ["but not its write level", { sent: sentTo("eu"), counted: 4, needsAnswer: true }, sends(FOUR)],
  ["unless a day is over", { sent: longAgoTo("eu"), counted: 4, needsAnswer: true }, { action: "confirmed" }],
  ["an old retry says its age", { sent: longAgoTo("us") }, sends(FOUR, DAY_MS)],
  [
    "an old form that only this node got is rewritten",
    outdated("eu"),
    { action: "continue", note: { sent: { ...sentTo("eu"), version: 2 } } },
  ],
  [
    "but not its applied edits",
    { ...outdated("eu"), counted: 2 },
    { action: "confirmed", attempt: { edits: FOUR.slice(0, 2) } },
  ],
  ["another node that got it is asked first", outdated("eu", "us"), ASKS_US],
  ["and after 30 s, the old form is repeated", { ...outdated("us"), doubtSinceMs: OVER_30_S_AGO }, sends(FOUR)],
  ["a file goes before its edit", { edits: WITH_FILE }, { action: "upload" }],
  ["once", { edits: WITH_FILE, uploaded: "euedit-1" }, sends(WITH_FILE)],
  ["for each node", { edits: WITH_FILE, uploaded: "usedit-1" }, { action: "upload" }],
  ["a retry needs no upload", { edits: WITH_FILE, sent: sentTo("us") }, sends(WITH_FILE)],
  ["unless parts are missing", { edits: WITH_FILE, sent: sentTo("us"), timesIncomplete: 1 }, { action: "upload" }],
])("before a request: %s", (_, given, decision) => {
  const { edits = FOUR, isOutdated = false } = given;
  expect(beforeRequest(stateOf(given), "eu", { edits, isOutdated })).toMatchObject(decision);
});

test.each<[string, Given, object, Partial<Memory>]>([
  ["batches grow again", { editsMax: 2 }, {}, { editsMax: 4 }],
  ["up to a limit", {}, {}, { editsMax: 1_024 }],
  ["a short wait is over", { missingSinceMs: ALMOST_30_S_AGO }, {}, { missingSinceMs: undefined }],
  ["unless the node is still behind", { missingSinceMs: 1, edits: FOUR }, { late: true }, { missingSinceMs: 1 }],
  ["edits that have waited together don't wait again", { missingSinceMs: 1 }, {}, { missingSinceMs: 1 }],
  ["but a new edit will", { missingSinceMs: 1, edits: FOUR }, {}, { missingSinceMs: undefined }],
])("after a success: %s", (_, given, response, memory) => {
  expect(afterSuccess(stateOf(given), attemptOf(given), response)).toMatchObject({ action: "taken", memory });
});

test.each<[string, Given, object]>([
  ["a small batch stays", { sent: sentTo("eu") }, {}],
  ["a large batch stays the first time", { edits: LARGE }, {}],
  ["and is halved the second time", { edits: LARGE, sent: sentTo("eu") }, { charsMax: HALF_OF_LARGE }],
])("without a response: %s", (_, given, memory) => {
  expect(afterNoResponse(attemptOf(given), "broken")).toEqual({ action: "next-node", error: "broken", memory });
});

const INVALID = error(422, "invalid-record", { item: 0, field: "note" });
const REFUSES = { action: "refuse", refusal: { slug: "invalid-record", detail: "the reason", key: "note/1" } };
// After the slug `forbidden`, the leader would empty the local store.
const TRIES_NEXT = {
  action: "next-node",
  error: { slug: "seen-not-here" },
  note: NOT_SENT,
  memory: { missingSinceMs: NOW_MS },
};
const INCOMPLETE = error(409, "upload-incomplete");
const WAITS = error(409, "out-of-bounds", { item: 0, waitsForReplication: true });

test.each([
  [0, "proxy"],
  [408, "timeout"],
  [409, "in-progress"],
  [409, "level-not-final"],
  [421, "lives-elsewhere"],
  [429, "too-many-requests"],
  [503, "overloaded"],
  [504, "outcome-unknown"],
])("%i %s leads to the next node, and the attempt stays noted", (status, slug) => {
  const failure = error(status, slug);
  expect(decide({}, failure)).toEqual({ action: "next-node", error: failure });
});

test.each<[string, Given, StarlingError, object]>([
  ["a first attempt with a bad token is forgotten", {}, error(401, "unauthorized"), { note: NOT_SENT }],
  ["a retry is not", { sent: sentTo("us") }, error(401, "unauthorized"), { action: "next-node", note: undefined }],
  [
    "another node may have what the author saw",
    {},
    error(504, "session-not-met"),
    { action: "next-node", note: NOT_SENT, memory: { missingSinceMs: NOW_MS } },
  ],
  [
    "the node can't decide about an old retry",
    { sent: longAgoTo("us"), retryAgeMs: DAY_MS },
    error(504, "outcome-unknown", { unheard: ["us"] }),
    ASKS_US,
  ],
  ["a refused edit is listed", {}, INVALID, REFUSES],
  ["also for a quota", {}, error(507, "quota-exceeded"), { action: "refuse" }],
  ["also after an attempt at the same node", { sent: sentTo("eu") }, INVALID, REFUSES],
  ["but not in an old form", outdated("eu"), INVALID, { action: "continue", note: NOT_SENT }],
  ["or if the feed has confirmed it", { sent: sentTo("us"), counted: 1 }, INVALID, { action: "confirmed" }],
  ["or if another node may have it", { sent: sentTo("us") }, INVALID, ASKS_US],
  ["which gets 30 s", { sent: sentTo("us"), doubtSinceMs: OVER_30_S_AGO }, INVALID, { action: "give-up" }],
  [
    "or if an unreachable holder may have it",
    { sent: sentTo("eu") },
    error(409, "out-of-bounds", { holdersAway: true }),
    { action: "next-node", note: { sent: { nodes: ["eu"] } } },
  ],
  [
    "the edits before a refused one go first",
    { edits: FOUR, sent: sentTo("us") },
    error(403, "forbidden", { item: 3 }),
    { action: "continue", note: { sent: sentTo("us") }, memory: { editsMax: 3 } },
  ],
  ["a refused first edit goes alone", { edits: FOUR }, INVALID, { action: "continue", memory: { editsMax: 1 } }],
  [
    "a batch that is too large is halved",
    { edits: LARGE },
    error(413, "proxy"),
    { memory: { charsMax: HALF_OF_LARGE } },
  ],
  [
    "missing parts are uploaded again",
    { edits: WITH_FILE, timesIncomplete: 2 },
    INCOMPLETE,
    { action: "continue", note: NOT_SENT, memory: { uploaded: "", timesIncomplete: 3 } },
  ],
  ["three times", { edits: WITH_FILE, timesIncomplete: 3 }, INCOMPLETE, { action: "refuse" }],
  [
    "an amount that is being replicated is awaited at this node, which ends other waits",
    { missingSinceMs: 1, doubtSinceMs: 1 },
    WAITS,
    {
      action: "pause",
      why: "the reason",
      note: NOT_SENT,
      memory: { missingSinceMs: undefined, doubtSinceMs: undefined },
    },
  ],
  ["another amount is not", {}, error(409, "out-of-bounds", { waitsForReplication: false }), { action: "refuse" }],
  ["a node that is missing a confirmed edit isn't believed", { missingKeys: ["note/1"] }, INVALID, TRIES_NEXT],
  ["also if that edit is of another record", { missingKeys: ["members"] }, error(403, "forbidden"), TRIES_NEXT],
  ["or if only the node knows of it", {}, error(409, "no-bounds", { missesEdits: true }), TRIES_NEXT],
  [
    "except about an edit that no node takes",
    { missingKeys: ["note/1"] },
    error(400, "bad-item"),
    { action: "refuse" },
  ],
  [
    "after 30 s, the edit is listed for the missing edit of its record",
    { missingKeys: ["note/1"], missingSinceMs: OVER_30_S_AGO },
    INVALID,
    { action: "refuse", refusal: { slug: "seen-not-here", key: "note/1" } },
  ],
  ["or else for the node's reason", { missingKeys: ["members"], missingSinceMs: OVER_30_S_AGO }, INVALID, REFUSES],
  [
    "a new edit gets its own 30 s",
    { edits: [edit(4)], missingKeys: ["note/4"], missingSinceMs: OVER_30_S_AGO },
    INVALID,
    { action: "refuse", memory: { missingSinceMs: undefined } },
  ],
])("after an error: %s", (_, given, failure, decision) => {
  expect(decide(given, failure)).toMatchObject(decision);
});

test("an error that no retry helps is a refusal, whatever its status", () => {
  expect(decide({}, error(0, "file-unreadable"), true).action).toBe("refuse");
});
