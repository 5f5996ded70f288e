import type { QueriesApi } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { type Address, type Env, formatAddress, type Stream } from "../../runtime/env/env.ts";
import type { OpenPorts } from "../metrics/open-ports.ts";
import type { Authenticator } from "./connection.ts";

/** The maximum number of sessions at one node. */
export const SESSIONS_MAX = 100;
/** The maximum number of connections that haven't logged in. A new one replaces the oldest, so that idle connections
 *  can't lock out a client with a valid token. */
export const PENDING_MAX = 200;

/** Lets clients of Postgres read tables, if a listener is configured. Returns the function that stops it. */
export async function servePostgres(
  at: { readonly bind: Address } | undefined,
  env: Pick<Env, "network" | "clock" | "timers" | "log" | "account">,
  queries: QueriesApi | null | undefined,
  gate: Authenticator,
  ports?: OpenPorts,
): Promise<() => Promise<void>> {
  if (!at || !queries) return async () => {};
  // Only nodes with this listener load the protocol and the translation of SQL.
  const { refuseConnection, serveConnection } = await import("./connection.ts");
  const { network, clock, timers, log, account } = env;
  const sessions = new Set<Stream>();
  /** The connections that haven't logged in yet, the oldest first. */
  const pending = new Set<Stream>();
  const logRefusal = ({ remote }: Stream, reason: string): string => {
    log.warn("postgres.refused", { from: formatAddress(remote), reason });
    return reason;
  };
  const whyFull = (stream: Stream): string | null =>
    sessions.size < SESSIONS_MAX ? null : logRefusal(stream, `${SESSIONS_MAX} are connected`);
  const accept = (stream: Stream): void => {
    const reason = whyFull(stream);
    if (reason !== null) {
      refuseConnection(stream, reason);
      return;
    }
    (gate.requiresToken ? pending : sessions).add(stream);
    const [oldest] = pending;
    if (oldest && pending.size > PENDING_MAX) {
      pending.delete(oldest);
      refuseConnection(oldest, logRefusal(oldest, `${PENDING_MAX} newer connections are logging in`));
    }
    const onLogin = (): void => {
      const reason = whyFull(stream);
      if (reason !== null) throw new InputError("too-many-requests", `too many sessions: ${reason}`);
      if (pending.delete(stream)) sessions.add(stream);
    };
    const onEnd = (): void => {
      pending.delete(stream);
      sessions.delete(stream);
    };
    serveConnection(stream, { clock, timers, queries, gate, account, onLogin, onEnd });
  };
  const listener = await network.listen(at.bind, accept, "postgres");
  ports?.add("postgres", listener);
  log.info("postgres.listening", { postgres: formatAddress(listener.local) });
  return async () => {
    await listener.close();
    for (const stream of [...pending, ...sessions]) stream.close();
  };
}
