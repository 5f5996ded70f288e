import { InternalError } from "../../kernel/assert.ts";

/** Formats a wall-clock time as an RFC 3339 timestamp in UTC. */
export function rfc3339(wallMs: number): string {
  // Only here the built-in Date is used, to turn a number into text. The time itself comes from the Env.
  if (!(Math.abs(wallMs) <= 8.64e15)) throw new InternalError("a time lies outside the calendar");
  return new Date(wallMs).toISOString();
}
