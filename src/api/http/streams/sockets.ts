import { type Caller, CLOSE, checkBucket } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { areSame } from "../../../kernel/key-ranges.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { MessageSocket, SocketHandler } from "../../../runtime/env/env.ts";
import type { Access, Credential, RecheckResult } from "../../../security/auth/access.ts";
import type { Principal } from "../../../security/auth/principal.ts";
import type { Meter } from "../../../security/auth/rate-limiter.ts";
import {
  charsOf,
  EDITOR_BYTES,
  mustFitCaller,
  reserveForCaller,
  type StreamReservation,
} from "../../../security/auth/stream-budget.ts";
import type { RowKey } from "../../../storage/store.ts";
import { afterChecks } from "../../editors/auth-queue.ts";
import { automergeKeyOf, type Editors, hocuspocusKeyOf } from "../../editors/editors.ts";
import { tokenIn } from "../../editors/hocuspocus.ts";
import type { HostGuard } from "../../listener/host-guard.ts";
import { clientOriginOf } from "../../listener/proxies.ts";
import { type HttpRequest, openBufferedCall, parseQuery } from "../../listener/request.ts";
import { type Api, problemAnswer } from "../handler/api.ts";
import { keyOf, targetOf } from "../request/target.ts";
import { type makeStreamSockets, STREAM_SOCKET } from "./stream-socket.ts";

// The WebSocket endpoints. Each editor's socket has a bounded outbox, so that the fan-out of one edit doesn't block the event loop.

/** Messages that may queue for one socket. One more flushes the queue, so that a sender that outpaces the event loop can't fill memory. */
const WAITING_MAX = 16;

/** The send queue of one socket. One edit may go to thousands of sockets, so sending is spread over several turns of the event loop. */
class Outbox {
  readonly #socket: MessageSocket;
  readonly #inTurn: (job: () => void) => void;
  readonly #maySend: () => boolean;
  #waiting: Uint8Array[] = [];

  /** @param maySend called just before messages are sent. If it returns false, they are dropped */
  constructor(socket: MessageSocket, inTurn: (job: () => void) => void, maySend: () => boolean) {
    this.#socket = socket;
    this.#inTurn = inTurn;
    this.#maySend = maySend;
  }

  get queuedBytes(): number {
    return this.#waiting.reduce((sum, { length }) => sum + length, this.#socket.queuedBytes);
  }

  send(message: Uint8Array): void {
    const count = this.#waiting.push(message);
    if (count === 1) this.#inTurn(this.flush);
    else if (count > WAITING_MAX) this.flush();
  }

  readonly flush = (): void => {
    const messages = this.#waiting;
    this.#waiting = [];
    if (messages.length > 0 && this.#maySend()) for (const message of messages) this.#socket.send(message);
  };
}

const Y_WEBSOCKET = "/v1/yjs";
const HOCUSPOCUS = "/v1/hocuspocus";
const AUTOMERGE = "/v1/automerge";
/** The WebSocket paths for editors. Unknown paths are refused. */
const PATHS = [`${Y_WEBSOCKET}/{bucket}/{key}`, `${HOCUSPOCUS}/{bucket}`, `${AUTOMERGE}/{bucket}`];

/** Accepts WebSockets from pages that watch records, and from editors, whose URL names the document. All pass the same guard as HTTP
 *  requests. */
export function makeSockets(api: Api, guard: HostGuard, streams: ReturnType<typeof makeStreamSockets>): SocketHandler {
  const { config, access, editors: editorsOf } = api;
  let count = 0;
  return async (request, connection) => {
    count += 1;
    const id = `ws-${api.startedMs.toString(36)}-${count.toString(36)}`;
    const call = openBufferedCall(request, id, clientOriginOf(config.client.proxies, request.headers, connection));
    try {
      // Browsers let any page open a WebSocket and use it. If clients need no token, the page must be one that may write.
      guard(call, !access.requiresToken);
      if (call.path === STREAM_SOCKET) return streams(call);
      if (!PATHS.some((path) => call.path.startsWith(path.slice(0, path.indexOf("{")))))
        throw new ProblemError("not-found", `WebSockets are at ${[STREAM_SOCKET, ...PATHS].join(", ")}`);
      // A page can't add headers to the request for a WebSocket.
      const token = parseQuery(call.search).get("access_token") ?? api.credentials.shownBy(call);
      await access.check(token);
      if (call.path.startsWith(`${Y_WEBSOCKET}/`)) {
        const { key } = keyOf(call, Y_WEBSOCKET, config.limits.keyBytes);
        const rights = new EditorRights(api, key.bucket, call);
        const caller = rights.of(access.admit(call, token), token, key.key);
        const editors = editorsOf(call, key.bucket);
        return (socket) => editors.yWebsocket(key, caller, rights.over(socket));
      }
      if (call.path.startsWith(`${HOCUSPOCUS}/`)) {
        const { bucket } = targetOf(call, HOCUSPOCUS);
        const bucketName = checkBucket(bucket ?? "");
        const rights = new EditorRights(api, bucketName, call);
        const options = {
          keyOf: hocuspocusKeyOf(config, bucketName),
          // These clients send a token for each document, and any text if no token is needed.
          authorize: ({ key }: RowKey, presented: string) => {
            const documentToken = presented === "" ? token : presented;
            return rights.of(access.admit(call, documentToken), documentToken, key);
          },
        };
        const isAuthenticated =
          !access.requiresToken || (token !== null && access.holderOf(token)?.mayAnyRecord("read", bucketName));
        const editors = isAuthenticated
          ? editorsOf(call, bucketName)
          : forUnauthenticated(() => editorsOf(call, bucketName));
        return (socket) =>
          editors.hocuspocus(
            options,
            afterChecks(rights.over(socket), api.db.documents.sockets, (message) => access.check(tokenIn(message))),
          );
      }
      const { bucket } = targetOf(call, AUTOMERGE);
      const bucketName = checkBucket(bucket ?? "");
      const rights = new EditorRights(api, bucketName, call);
      const principal = access.admit(call, token);
      const keyOfId = automergeKeyOf(config, bucketName);
      const options = {
        peerId: `starling-${api.replica.actor()}`,
        storageId: `starling-${api.replica.node}`,
        keyOf: (documentId: string) => {
          const key = keyOfId(documentId);
          principal.mustRecord("read", bucketName, key.key);
          return key;
        },
        caller: rights.of(principal, token, null),
        writes: principal.keyRanges("write", bucketName),
      };
      const editors = editorsOf(call, bucketName);
      return (socket) => editors.automergeRepo(options, rights.over(socket));
    } catch (error) {
      return problemAnswer(api, call, error);
    }
  };
}

/** Hides the names of homes, regions and nodes from a client that hasn't presented a token yet. */
function forUnauthenticated(find: () => Editors): Editors {
  try {
    return find();
  } catch (error) {
    if (!(error instanceof ProblemError && error.slug === "lives-elsewhere")) throw error;
    throw new ProblemError(error.slug, "only nodes in the regions of this bucket's home serve it", { status: 421 });
  }
}

/** The maximum number of tokens that one connection may present. */
const TOKENS_MAX = 256;

/** The rights that one connection's tokens give it in its bucket. If these rights change, no further message passes in either
 *  direction: the connection is closed, and the client must connect again. */
class EditorRights {
  readonly #access: Access;
  readonly #memory: Api["streamMemory"];
  readonly #bucket: string;
  readonly #requestId: string;
  /** The meter of the first caller: the connection counts as one of its streams. */
  #meter: Meter | null = null;
  #close: (() => void) | null = null;
  #isOpen = false;
  #isAuthenticated = false;
  /** True if a caller got all rights because the node required no token. */
  #reliesOnOpenNode = false;
  /** The credentials presented so far, with the principal of each. Each has a reservation (`seat`) while the socket is open. */
  readonly #credentials = new Map<Credential, { holder: Principal; seat: StreamReservation | null }>();

  constructor({ access, streamMemory }: Api, bucket: string, { id }: Pick<HttpRequest, "id">) {
    this.#access = access;
    this.#memory = streamMemory;
    this.#bucket = bucket;
    this.#requestId = id;
  }

  /** Admits a caller. Throws 403 if the caller may not even read.
   *  @param key null if the client names its documents later */
  of(principal: Principal, credential: Credential | null, key: string | null): Caller {
    if (key === null) principal.mustAnyRecord("read", this.#bucket);
    else principal.mustRecord("read", this.#bucket, key);
    this.#meter ??= principal.meter;
    // Some clients send their token only after they have connected.
    if (this.#isOpen) this.#count();
    else this.#meter?.mayOpen();
    const mayWrite =
      key === null ? principal.mayAnyRecord("write", this.#bucket) : principal.mayRecord("write", this.#bucket, key);
    if (
      (this.#access.requiresToken || principal.isPerson) &&
      credential !== null &&
      !this.#credentials.has(credential)
    ) {
      if (this.#credentials.size >= TOKENS_MAX)
        throw new InputError("too-many", `one connection shows at most ${TOKENS_MAX} tokens`);
      mustFitCaller(this.#memory, principal, charsOf(credential), EDITOR_BYTES);
      const seat = this.#isOpen ? this.#reserve(principal, credential) : null;
      this.#credentials.set(credential, { holder: principal, seat });
    }
    this.#isAuthenticated = true;
    this.#reliesOnOpenNode ||= !this.#access.requiresToken && !principal.isPerson;
    return { editor: { author: principal.name, requestId: this.#requestId }, mayWrite };
  }

  over(socket: MessageSocket): MessageSocket {
    let checks = 0;
    let isClosed = false;
    const renew = (): RecheckResult => {
      if (isClosed) return { compared: 0, hasEnded: false };
      const result = this.#renew();
      isClosed = result.hasEnded;
      if (isClosed) socket.close(CLOSE.tryAgainLater, "your rights have changed: connect again");
      return result;
    };
    const mayContinue = (): boolean => !renew().hasEnded && !isClosed;
    const outbox = new Outbox(socket, (job) => this.#access.inTurn(job), mayContinue);
    const recheck = (): RecheckResult => {
      checks += 1;
      const result = renew();
      if (this.#access.requiresToken && !this.#isAuthenticated && checks > 1)
        socket.close(CLOSE.tryAgainLater, "no token came in time: connect again");
      return result;
    };
    const holders = (): Principal[] => [...this.#credentials.values()].map(({ holder }) => holder);
    const stop = this.#access.mayRefuse ? this.#access.watch(recheck, holders) : null;
    return {
      open: ({ onMessage, onClose }) => {
        socket.open({
          onMessage: (message) => {
            if (mayContinue()) onMessage(message);
          },
          onClose: () => {
            isClosed = true;
            stop?.();
            this.#close?.();
            this.#isOpen = false;
            for (const { seat } of this.#credentials.values()) seat?.leave();
            onClose();
          },
        });
        this.#isOpen = true;
        try {
          this.#count();
          for (const [credential, entry] of this.#credentials) entry.seat ??= this.#reserve(entry.holder, credential);
        } catch (error) {
          if (!(error instanceof ProblemError)) throw error;
          socket.close(CLOSE.tryAgainLater, "too many streams are open: close one");
        }
      },
      send: (message) => outbox.send(message),
      get queuedBytes() {
        return outbox.queuedBytes;
      },
      close: (code, reason) => {
        outbox.flush();
        socket.close(code, reason);
      },
    };
  }

  /** Throws 503. */
  #reserve(principal: Principal, credential: Credential): StreamReservation {
    return reserveForCaller(this.#memory, principal, charsOf(credential), EDITOR_BYTES);
  }

  /** Counts the connection as a stream. Throws 429. */
  #count(): void {
    this.#close ??= this.#meter?.open() ?? null;
  }

  /** Adopts the current rights of each credential, as long as they cover the same keys and fit the reservation. */
  #renew(): RecheckResult {
    let compared = 0;
    if (this.#reliesOnOpenNode && this.#access.requiresToken) return { hasEnded: true, compared };
    for (const [credential, entry] of this.#credentials) {
      const current = this.#access.holderOf(credential, entry.holder);
      if (current === entry.holder) continue;
      compared += entry.holder.ruleCount;
      if (!current || !this.#haveSameKeys(entry.holder, current) || entry.seat?.change(current) === false)
        return { hasEnded: true, compared };
      entry.holder = current;
    }
    return { hasEnded: false, compared };
  }

  #haveSameKeys(a: Principal, b: Principal): boolean {
    const verbs = ["read", "write"] as const;
    return verbs.every((verb) => areSame(a.keyRanges(verb, this.#bucket), b.keyRanges(verb, this.#bucket)));
  }
}
