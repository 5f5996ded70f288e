import { type Context, checkKey } from "../../db/api.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Connection } from "../../runtime/env/env.ts";
import { type Principal, UNAUTHENTICATED } from "../../security/auth/principal.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import type { Words } from "./command-reader.ts";
import type { Plan, ProgramPlan } from "./plans.ts";
import { problemTypeOf, statusOf } from "./refusals.ts";
import { binaryOfText, type ErrorReply, ReplyError } from "./replies.ts";

// Who is connected, what that client has chosen, and whether it may send a command.

export type ClientParts = Pick<GatewayParts, "access" | "audit" | "config" | "env">;

type Request = Parameters<ClientParts["access"]["admit"]>[0];

export class Client {
  /** The version of RESP. */
  version: 2 | 3 = 2;
  /** Null after a refused SELECT. ioredis only emits an event for that, and then sends its commands. */
  database: number | null = 0;
  /** True after a refused login. The commands that follow were not meant to run with the earlier token. */
  isLoginRefused = false;
  name: string | null = null;
  readonly number: number;
  readonly #parts: ClientParts;
  readonly #connection: Connection;
  readonly #id: string;
  #requests = 0;
  #token: string | null = null;
  #caller: Principal = UNAUTHENTICATED;
  #mustClose = false;

  /** @param idPrefix makes the ids of requests unique in the cluster */
  constructor(parts: ClientParts, connection: Connection, number: number, idPrefix: string) {
    this.#parts = parts;
    this.#connection = connection;
    this.number = number;
    this.#id = `${idPrefix}-${number.toString(36)}`;
  }

  /** Databases get the bucket names that `starling import` gives them. Throws ReplyError if none is selected. */
  get bucket(): string {
    if (this.database === null)
      throw new ReplyError("ERR no database is selected, because a SELECT or RESET was refused: send SELECT");
    const bucket = this.#parts.config.settings["redis.bucket"];
    return this.database === 0 ? bucket : `${bucket}-db${this.database}`;
  }

  /** Who has sent the command that was last admitted. */
  get caller(): Principal {
    return this.#caller;
  }

  get needsLogin(): boolean {
    return this.#token === null && this.#parts.access.requiresToken;
  }

  /** Updates the rights without a command, for a subscriber. Throws ReplyError if the token is no longer valid. */
  renew(): Principal {
    const { access } = this.#parts;
    if (this.needsLogin) throw new ReplyError("NOAUTH Authentication required.");
    if (this.#token === null || !(access.requiresToken || this.#caller.isPerson)) return this.#caller;
    const caller = access.holderOf(this.#token, this.#caller);
    if (!caller)
      throw new ReplyError("NOAUTH the token has expired or was revoked, or its rights must be loaded again");
    this.#caller = caller;
    return caller;
  }

  /** For commands that were just admitted. */
  newContext(): Context {
    return {
      caller: this.#caller,
      requestId: `${this.#id}-${(++this.#requests).toString(36)}`,
      from: this.#connection.from,
    };
  }

  reset(): void {
    [this.version, this.database, this.name, this.#token, this.#caller] = [2, 0, null, null, UNAUTHENTICATED];
    this.isLoginRefused = false;
  }

  async login(token: string): Promise<void> {
    await this.#parts.access.check(token);
    this.#admitAs(token, this.#requestOf(["auth"], null), "WRONGPASS");
    this.#token = token;
    this.isLoginRefused = false;
  }

  /** What to wait for before `admit`. */
  check(): Promise<void> | null {
    return this.#parts.access.check(this.#token);
  }

  /** Checks the token, the rate limits, and each key with the right to it. The token is checked for each command, because it may have
   *  expired or been revoked. */
  admit(words: Words, plan: Plan | Pick<ProgramPlan, "keys" | "isWrite"> | null): void {
    const { access, config, env } = this.#parts;
    const request = this.#requestOf(words, plan);
    if (this.needsLogin) {
      access.admitUnauthenticated(request);
      throw new ReplyError("NOAUTH Authentication required.");
    }
    if (this.isLoginRefused) {
      // As after the expiry of a token, a library then logs in on a new connection.
      this.#mustClose ||= access.requiresToken;
      throw new ReplyError("NOAUTH the last login on this connection was refused");
    }
    const caller = this.#admitAs(this.#token, request, "NOAUTH");
    if (!plan) return;
    const keys = "keys" in plan ? plan.keys : plan.calls.map(({ key }) => key);
    for (const key of keys) {
      checkKey(key, config.limits.keyBytes);
      // Which rights a program needs shows only when it runs.
      if ("calls" in plan) caller.mustRecord(plan.isWrite ? "write" : "read", this.bucket, key);
    }
    if (keys.length > 1) caller.meter?.countMore(request, keys.length - 1, env.clock.monotonicMs());
  }

  /** Counts the calls that a program has made beyond the keys that `admit` has counted. */
  countCalls(plan: ProgramPlan, calls: number): void {
    const more = calls - Math.max(1, plan.keys.length);
    if (more > 0) this.#caller.meter?.countMore(this.#requestOf([], plan), more, this.#parts.env.clock.monotonicMs());
  }

  /** Writes a refusal to the audit log, whichever node has made it. Returns false if the connection must be closed: it is over its caller's
   *  limit, or its token is no longer valid. Libraries log in again only on a new connection. */
  staysAfter(reply: ErrorReply, method: string): boolean {
    if (![401, 403, 429].includes(statusOf(reply))) return true;
    const why = problemTypeOf(reply.error);
    const by = why === "unauthorized" || this.#caller === UNAUTHENTICATED ? null : this.#caller.name;
    this.#parts.audit.refused({ request: this.#id, by, from: this.#connection.from, method, path: "redis", why });
    return !this.#mustClose;
  }

  #requestOf(words: Words, plan: Pick<Plan, "isWrite"> | null): Request {
    const connection = this.#connection;
    const body = { length: words.reduce((sum, { length }) => sum + length, 0) };
    const method = plan?.isWrite ? "POST" : "GET";
    return { method, body, connection, from: connection.from, id: this.#id, caller: this.#caller };
  }

  /** @param code of the error for a token that isn't valid */
  #admitAs(token: string | null, request: Request, code: "NOAUTH" | "WRONGPASS"): Principal {
    try {
      this.#caller = this.#parts.access.admit(request, token);
      return this.#caller;
    } catch (error) {
      if (!(error instanceof ProblemError)) throw error;
      const isInvalid = error.slug === "unauthorized";
      this.#mustClose ||= error.headers.connection === "close" || (isInvalid && code === "NOAUTH");
      throw isInvalid ? new ReplyError(binaryOfText(`${code} ${error.message}`)) : error;
    }
  }
}
