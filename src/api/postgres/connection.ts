import type { QueriesApi, Reads } from "../../db/api.ts";
import { Signal } from "../../runtime/async/signal.ts";
import { nextTurn } from "../../runtime/async/sleep.ts";
import type { Env, Stream, Timer } from "../../runtime/env/env.ts";
import { PIECE_BYTES, watchForStall } from "../listener/stalled-clients.ts";
import { failure } from "./backend-messages.ts";
import { SessionMemory } from "./memory.ts";
import { Session } from "./session.ts";

/** How long a client may take to log in. */
export const LOGIN_MS = 10_000;
/** Bytes that may be queued for a client. Above this, its session waits until it has read its responses. */
const QUEUED_MAX = PIECE_BYTES;
/** After this time, a session yields to the event loop. Commands such as COMMIT would never do so by themselves. */
const TURN_MS = 10;

/** Checks who may query, with the same tokens as over HTTP. */
export interface Authenticator {
  readonly requiresToken: boolean;
  /** What to wait for before `login`. Never rejects. */
  check(token: string): Promise<void> | null;
  /** Throws if the token gives no access; the error says why. */
  login(from: { readonly from: string; readonly id: string }, token: string | null): void;
  /** The token's principal; null for a token that has expired. */
  holderOf(token: string): Reader | null;
}

interface Reader {
  keyRanges(verb: "read", bucket: string): ReturnType<Reads>;
  readonly isPerson: boolean;
  /** Both methods throw if a limit is exceeded. */
  readonly meter: {
    open(): () => void;
    admit(request: { method: string; body: undefined; connection: null }, nowMs: number): void;
  } | null;
}

interface Parts {
  readonly clock: Env["clock"];
  readonly timers: Env["timers"];
  readonly queries: QueriesApi;
  readonly gate: Authenticator;
  readonly account: Env["account"];
  /** Called once the token is found valid. Throws if the node has no room for the session. */
  readonly onLogin: () => void;
  readonly onEnd: () => void;
}

/** Tells a client that the node has no room for its session. Without the message, a driver reports a network failure. */
export function refuseConnection(stream: Stream, reason: string): void {
  stream.write(failure("53300", `too many sessions: ${reason}`, "", "FATAL"));
  stream.close();
}

/** Runs one client's session on its stream. */
export function serveConnection(
  stream: Stream,
  { clock, timers, queries, gate, account, onLogin, onEnd }: Parts,
): void {
  let token: string | null = null;
  let isClosed = false;
  let releaseStream: (() => void) | undefined;
  const holder = (): Reader | null => (token === null ? null : gate.holderOf(token));
  // A user's session counts as a stream and each statement as a read: otherwise one user could take all sessions.
  const meter = (reader: Reader | null): Reader["meter"] => (reader?.isPerson ? reader.meter : null);
  const login = async (password: string): Promise<void> => {
    await gate.check(password);
    gate.login({ from: stream.remote.host, id: "postgres" }, password);
    if (!isClosed) releaseStream = meter(gate.holderOf(password))?.open();
    onLogin();
    token = password;
    timer.cancel();
  };
  const memory = new SessionMemory(account);
  const drained = new Signal();
  let turnEndMs = 0;
  const room = async (): Promise<boolean> => {
    while (!isClosed && stream.queuedBytes >= QUEUED_MAX) {
      const watch = watchForStall({ timers, account }, () => stream.close());
      await drained.wait();
      watch.cancel();
    }
    if (!isClosed && clock.monotonicMs() > turnEndMs) {
      await nextTurn(timers);
      turnEndMs = clock.monotonicMs() + TURN_MS;
    }
    return !isClosed;
  };
  const session = new Session({
    memory,
    room,
    queries: {
      tables: () => queries.tables(),
      async run(query) {
        if (token !== null) await gate.check(token);
        meter(holder())?.admit({ method: "GET", body: undefined, connection: null }, clock.monotonicMs());
        return queries.run(query);
      },
    },
    login: gate.requiresToken ? login : null,
    async checkLogin() {
      if (token === null && !gate.requiresToken) return;
      // A session without a token began before the node required one.
      if (token !== null) await gate.check(token);
      if (!holder()) gate.login({ from: stream.remote.host, id: "postgres" }, token);
    },
    reads(bucket) {
      const reader = holder();
      return reader ? reader.keyRanges("read", bucket) : gate.requiresToken ? [] : null;
    },
    write: (bytes) => stream.write(bytes),
    end: () => stream.close(),
  });
  const timer: Timer = timers.after(LOGIN_MS, () => gate.requiresToken && token === null && stream.close());
  let waiting: Uint8Array[] = [];
  let isBusy = false;
  const processInput = async (): Promise<void> => {
    if (isBusy) return;
    isBusy = true;
    turnEndMs = clock.monotonicMs() + TURN_MS;
    while (waiting.length > 0) {
      const [bytes = new Uint8Array(0)] = waiting.splice(0, 1);
      await session.take(bytes);
    }
    isBusy = false;
    if (isClosed) memory.release();
    else stream.pause(false);
  };
  stream.open({
    onData(bytes) {
      waiting.push(bytes);
      stream.pause(true);
      void processInput();
    },
    onDrain: () => drained.notify(),
    onClose() {
      waiting = [];
      isClosed = true;
      drained.notify();
      if (!isBusy) memory.release();
      releaseStream?.();
      timer.cancel();
      onEnd();
    },
  });
}
