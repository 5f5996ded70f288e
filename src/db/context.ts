import type { Span } from "../kernel/span.ts";
import type { StalenessBound } from "../replica/api.ts";
import type { Principal } from "../security/auth/principal.ts";
import type { RequestBudget } from "./request-budget.ts";

/** The caller and the options of a request. Every protocol fills this in, and every operation of the database takes it. It holds only
 *  data, because it is sent with the operation to the holder of a shard. */
export interface Context {
  readonly caller: Principal;
  readonly requestId: string;
  /** The client's address, for the audit log. */
  readonly from: string;
  /** True if the client connected over TLS. URLs in error responses then use HTTPS, too. */
  readonly isSecure?: boolean | undefined;
  /** The region of the follower that forwarded the request. A home that refuses nodes outside its regions checks this region, too. */
  readonly followerRegion?: string | undefined;
  /** The client's session tokens. They stay text, since each shard reads only its own part of them. */
  readonly session?: string | undefined;
  /** Consistency levels as the client has named them. Without them, the bucket's defaults apply. */
  readonly readLevel?: string | undefined;
  readonly writeLevel?: string | undefined;
  /** True if `r=session` applies in addition to the bucket's default level, instead of replacing it. */
  readonly keepsDefaultLevel?: boolean | undefined;
  /** True if a write must be refused by a replica that is missing data which the session has seen. */
  readonly needsSession?: boolean | undefined;
  /** How stale the result of a read may be. */
  readonly bound?: StalenessBound | undefined;
  /** How long to wait for other nodes. */
  readonly timeoutMs?: number | undefined;
  readonly idempotencyKey?: string | undefined;
  /** How long ago the client sent an attempt of this write that may have been applied. */
  readonly retryAgeMs?: number | undefined;
  /** Why the client writes. It is stored with the values. */
  readonly reason?: string | undefined;
  /** The budget that has been charged for a batch's operations at this node. It is not sent to other nodes. */
  readonly budget?: RequestBudget | undefined;
  readonly span?: Span | undefined;
}

/** The longest wait that a client may ask for. */
export const TIMEOUT_MS_MAX = 30_000;
