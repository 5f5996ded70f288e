import { InputError } from "../../kernel/assert.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { DamagedError, DiskFullError, StoreFailedError } from "../../storage/store.ts";
import { Unavailable } from "./unavailable.ts";

// Distinguishes transient errors, after which background work retries, from errors that must stop the node.

const KINDS = [LinkError, InputError, Unavailable, DamagedError, DiskFullError, StoreFailedError];

/** True for errors that background work must expect. They are reported where they occur, and then either clear up or
 *  stop the node there. Every other error is a failure (I13). */
export function isTransient(error: unknown): error is Error {
  return KINDS.some((kind) => error instanceof kind);
}

export function ignoreTransient(error: unknown): undefined {
  if (!isTransient(error)) throw error;
  return undefined;
}
