// Which failed requests the campaign accepts. Every error that is not a Setback fails the campaign.

import type { Pace } from "./pace.ts";

/**
 * - `refused`: the node says clearly that the work doesn't fit now, or doesn't fit its memory.
 * - `unavailable`: the node says that it can't serve the request for another reason, such as catching up.
 * - `closed`: the connection or the stream has ended.
 * - `cancelled`: the client has left, because its round is over.
 */
export type SetbackKind = "refused" | "unavailable" | "closed" | "cancelled";

export class Setback extends Error {
  readonly kind: SetbackKind;
  /** False if a write has certainly changed nothing. */
  readonly mayBeApplied: boolean;

  constructor(kind: SetbackKind, message: string, mayBeApplied: boolean = kind !== "refused") {
    super(message);
    this.kind = kind;
    this.mayBeApplied = mayBeApplied;
  }
}

export const isRefusal = (error: unknown): boolean => error instanceof Setback && error.kind === "refused";

/** `query-too-long` is among them because its limit is in wall-clock time, which overload uses up. */
const REFUSALS = ["overloaded", "store-busy", "too-many-streams", "too-many-queries", "too-heavy", "query-too-long"];

export interface Problem {
  readonly status: number;
  readonly type?: string | undefined;
  readonly detail?: string | undefined;
}

/** The error for one of Starling's problems, in whichever protocol it has arrived. */
export function errorOf({ status, type = "", detail = "" }: Problem, moreRefusals: readonly string[] = []): Error {
  const isTooHeavy = type === "body-too-large" && detail.includes("memory");
  if (isTooHeavy || REFUSALS.includes(type) || moreRefusals.includes(type)) return new Setback("refused", type);
  const message = `${status} ${type}: ${detail}`;
  if (status === 408) return new Setback("closed", message);
  return status === 503 || status === 504 ? new Setback("unavailable", message) : new Error(message);
}

export function closedBy(error: NodeJS.ErrnoException): Setback {
  return new Setback("closed", `the connection broke: ${error.code ?? error.message}`, error.code !== "ECONNREFUSED");
}

/** The restart of a node in the current round. */
export interface Restart {
  readonly node: string;
  /** When the new process began to serve. Infinite until then. */
  startedMs: number;
}

export interface Attempt {
  readonly pace: Pace;
  /** The nodes that the request needs: the client's own, or all of them for a bucket in a home. */
  readonly needs: readonly string[];
  readonly beganMs: number;
}

export function isAccepted(error: unknown, attempt: Attempt, restart: Restart | undefined): error is Setback {
  if (!(error instanceof Setback)) return false;
  if (error.kind === "refused" || error.kind === "cancelled") return true;
  if (error.kind === "closed" && attempt.pace !== "fast") return true;
  if (!restart || !attempt.needs.includes(restart.node)) return false;
  // A node may catch up for the rest of the round, but it may not close the connections of its new process.
  return error.kind === "unavailable" || attempt.beganMs <= restart.startedMs;
}
