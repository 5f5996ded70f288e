import { HasBounds, OutOfBounds } from "../../crdt/index.ts";
import { OutcomeUnknown, RaftRefusal } from "../cluster/control-plane/api.ts";
import { InputError } from "../kernel/assert.ts";
import { ProblemError } from "../kernel/problem-error.ts";
import { StoreFailedError, Unavailable } from "../replica/api.ts";
import { isSafe } from "./values/json.ts";

// Maps errors to the problem responses (RFC 9457) that clients receive.

/** The HTTP status of every slug whose status is not 400. Statuses are defined only here, except that rejected Raft commands have their
 *  own (src/core/metadata/refusals.ts). */
const STATUS = new Map<string, number>([
  ["no-cluster", 404],
  ["no-such-bucket", 404],
  ["no-such-table", 404],
  ["leader-unknown", 404],
  ["not-a-voter", 409],
  ["too-large", 413],
  ["no-leader", 503],
  ["no-authority", 503],
  ["catching-up", 503],
  ["not-a-member", 503],
  ["raft-not-running", 503],
  ["snapshot-too-large", 503],
  ["unauthorized", 401],
  ["too-many-requests", 429],
  ["forbidden", 403],
  ["foreign-host", 403],
  ["foreign-origin", 403],
  ["reserved-bucket", 403],
  ["unknown", 404],
  ["deleted", 404],
  ["not-found", 404],
  ["settled", 404],
  ["unknown-file", 404],
  ["upload-incomplete", 409],
  ["too-many-uploads", 409],
  ["wrong-hash", 409],
  ["wrong-offset", 409],
  ["file-exists", 409],
  ["file-gone", 409],
  ["file-too-large", 413],
  ["range-not-satisfiable", 416],
  ["method-not-allowed", 405],
  ["integer-too-large", 406],
  ["not-acceptable", 406],
  ["gossip-not-encrypted", 409],
  ["wrong-type", 409],
  ["bucket-type", 409],
  ["bucket-dropping", 409],
  ["bucket-dropped", 409],
  ["being-deleted", 409],
  ["gateway-bucket", 409],
  ["out-of-bounds", 409],
  ["no-bounds", 409],
  ["key-in-use", 409],
  ["key-taken", 409],
  ["unique-key", 409],
  ["record-replaced", 409],
  ["holds-places", 409],
  ["hold-ended", 409],
  ["hold-kept", 409],
  ["wrong-engine", 409],
  ["no-base", 409],
  ["conflict-changed", 409],
  ["contested", 409],
  ["no-proposal", 409],
  ["not-written-there", 409],
  ["needs-person", 409],
  ["not-kept", 409],
  ["undone-already", 409],
  ["too-many-siblings", 409],
  ["in-progress", 409],
  ["backup-running", 409],
  ["other-body", 422],
  ["precondition-failed", 412],
  ["value-too-large", 413],
  ["document-too-large", 413],
  ["too-heavy", 413],
  ["too-costly", 413],
  ["too-many-rows", 413],
  ["query-too-long", 413],
  ["row-too-large", 413],
  ["body-too-large", 413],
  ["line-too-large", 413],
  ["too-many-ops", 413],
  ["too-many-items", 413],
  ["answer-too-large", 413],
  ["unsupported-type", 415],
  ["unsupported-encoding", 415],
  ["lives-elsewhere", 421],
  ["unsupported-transfer-encoding", 501],
  ["overloaded", 503],
  ["too-many-streams", 503],
  ["too-many-queries", 503],
  ["table-building", 503],
  ["table-waits", 503],
  ["no-keeper", 503],
  ["no-queries", 503],
  ["import-stopped", 503],
  ["document-closed", 503],
  ["store-busy", 503],
  ["store-closed", 503],
  ["session-not-met", 504],
  ["level-not-met", 504],
  ["staleness-not-met", 504],
  ["quota-exceeded", 507],
]);

export const PROBLEM_TYPE = "application/problem+json";

/** A problem as in RFC 9457: `type` is a stable slug, `instance` the request's id. */
export interface Problem {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly detail: string;
  readonly instance?: string;
  readonly [member: string]: unknown;
}

/** Turns an error into the problem that a client gets. Null for an internal error: it is logged and becomes a 500. */
export function problemOf(error: unknown): { problem: Problem; headers: Record<string, string> } | null {
  if (error instanceof Unavailable) {
    // A destroyed key never comes back, so the client should not try again.
    if (error.slug === "key-destroyed") return { problem: problem(error.slug, 410, error.message), headers: {} };
    return { problem: problem(error.slug, 503, error.message), headers: { "retry-after": "1" } };
  }
  // The node is about to stop, so the client should use another one.
  if (error instanceof StoreFailedError)
    return {
      problem: problem("storage-failed", 503, "this node's storage failed: retry at another node"),
      headers: {},
    };
  if (error instanceof OutcomeUnknown) return { problem: problem("outcome-unknown", 504, UNKNOWN), headers: {} };
  if (error instanceof RaftRefusal && error.retryAfterMs !== null) {
    const seconds = Math.max(1, Math.ceil(error.retryAfterMs / 1000));
    return { problem: problem(error.slug, 503, error.message), headers: { "retry-after": String(seconds) } };
  }
  if (!(error instanceof InputError)) return null;
  const explicitStatus = error instanceof ProblemError ? error.status : null;
  const status = explicitStatus ?? STATUS.get(error.slug) ?? 400;
  const retry: Record<string, string> = status === 503 ? { "retry-after": "1" } : {};
  if (!(error instanceof ProblemError))
    return { problem: problem(error.slug, status, error.message, boundsIn(error)), headers: retry };
  return {
    problem: problem(error.slug, status, error.message, error.members),
    headers: { ...retry, ...error.headers },
  };
}

/** Details for a counter that would have exceeded its bounds (its value, and how much each node may still change it), or that already
 *  has bounds. */
function boundsIn(error: InputError): Record<string, unknown> {
  if (!(error instanceof OutOfBounds || error instanceof HasBounds)) return {};
  const number = (value: bigint | null): unknown =>
    value === null ? null : isSafe(value) ? Number(value) : `${value}`;
  const { value, min, max } = error.counter;
  const counter = { value: number(value), min: number(min), max: number(max) };
  if (error instanceof HasBounds) return { because: "has-bounds", ...counter };
  const { side, waitsForReplication } = error;
  const held = error.held.map(({ node, [side]: amount }) => ({ node, [side]: number(amount) }));
  return { ...counter, held, waitsForReplication };
}

const UNKNOWN =
  "the change was submitted, but no response arrived in time: it may have been applied, may still be applied, or may be lost. Read the configuration with ?consistent before you retry";

export const INTERNAL: Problem = problem("internal", 500, "something broke inside this node: see its log");

function problem(slug: string, status: number, detail: string, members: Record<string, unknown> = {}): Problem {
  return { type: slug, title: slug.replaceAll("-", " "), status, detail, ...members };
}
