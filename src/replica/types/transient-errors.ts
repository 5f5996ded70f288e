import { InputError } from "../../core/kernel/assert.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { DamagedError, DiskFullError, StoreFailedError } from "../../storage/store.ts";
import { Unavailable } from "./unavailable.ts";

// Tells transient errors, after which background work tries again, from those that must stop the node.

const KINDS = [LinkError, InputError, Unavailable, DamagedError, DiskFullError, StoreFailedError];

/** True for errors that background work may meet. They are reported where they happen, and then they either pass or end the node. Every
 *  other error is a failure (I13). */
export function isTransient(error: unknown): error is Error {
  return KINDS.some((kind) => error instanceof kind);
}

export function ignoreTransient(error: unknown): undefined {
  if (!isTransient(error)) throw error;
  return undefined;
}
