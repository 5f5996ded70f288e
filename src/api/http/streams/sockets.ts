import { InputError } from "../../../core/kernel/assert.ts";
import { areSame } from "../../../core/kernel/key-ranges.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { type Caller, CLOSE, checkBucket } from "../../../db/api.ts";
import type { MessageSocket, SocketHandler } from "../../../runtime/env/env.ts";
import type { Access, Credential, RecheckResult } from "../../../security/auth/access.ts";
import type { Principal } from "../../../security/auth/principal.ts";
import type { Meter } from "../../../security/auth/rate-limiter.ts";
import { charsOf, type StreamReservation } from "../../../security/auth/stream-budget.ts";
import type { RowKey } from "../../../storage/store.ts";
import { afterChecks } from "../../editors/auth-queue.ts";
import { automergeKeyOf, type Editors, hocuspocusKeyOf } from "../../editors/editors.ts";
import { tokenIn } from "../../editors/hocuspocus.ts";
import type { HostGuard } from "../../listener/host-guard.ts";
import { wayOf } from "../../listener/proxies.ts";
import { type HttpRequest, openWhole, parseQuery } from "../../listener/request.ts";
import { type Api, problemAnswer } from "../handler/api.ts";
import { keyOf, targetOf } from "../request/target.ts";
import { type makeStreamSockets, STREAM_SOCKET } from "./stream-socket.ts";

// The WebSocket endpoints. Each editor's socket has a bounded outbox, so that the fan-out of one edit doesn't block the event loop.

/** Messages that wait for one socket. With one more, all are sent at once: a sender that is faster than the turns must not fill the memory. */
const WAITING_MAX = 16;

/** What a socket is about to be sent. One edit may be for thousands of sockets, which then get it over several turns of the event loop. */
class Outbox {
  readonly #socket: MessageSocket;
  readonly #inTurn: (job: () => void) => void;
  readonly #maySend: () => boolean;
  #waiting: Uint8Array[] = [];

  /** @param maySend is asked just before messages leave. If it says no, they are dropped */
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
/** The paths of editors. All others are refused. */
const PATHS = [`${Y_WEBSOCKET}/{bucket}/{key}`, `${HOCUSPOCUS}/{bucket}`, `${AUTOMERGE}/{bucket}`];

/** Accepts WebSockets: of pages that follow records, and of editors, whose URL names the document. All pass the same guard as
 *  requests. */
export function makeSockets(api: Api, guard: HostGuard, streams: ReturnType<typeof makeStreamSockets>): SocketHandler {
  const { config, access, editors: editorsOf } = api;
  let count = 0;
  return async (request, by) => {
    count += 1;
    const id = `ws-${api.startedMs.toString(36)}-${count.toString(36)}`;
    const call = openWhole(request, id, wayOf(config.client.proxies, request.headers, by));
    try {
      // Browsers let any page open a WebSocket and use it. If clients need no token, the page must be one that may write.
      guard(call, !access.asks);
      if (call.path === STREAM_SOCKET) return streams(call);
      if (!PATHS.some((path) => call.path.startsWith(path.slice(0, path.indexOf("{")))))
        throw new ProblemError("not-found", `WebSockets are at ${[STREAM_SOCKET, ...PATHS].join(", ")}`);
      // A page can't add headers to the request for a WebSocket.
      const token = parseQuery(call.search).get("access_token") ?? api.credentials.shownBy(call);
      await access.check(token);
      if (call.path.startsWith(`${Y_WEBSOCKET}/`)) {
        const { key } = keyOf(call, Y_WEBSOCKET, config.limits.keyBytes);
        const rights = new EditorRights(access, key.bucket, call);
        const caller = rights.of(access.admit(call, token), token, key.key);
        const editors = editorsOf(call, key.bucket);
        return (socket) => editors.yWebsocket(key, caller, rights.over(socket));
      }
      if (call.path.startsWith(`${HOCUSPOCUS}/`)) {
        const { bucket } = targetOf(call, HOCUSPOCUS);
        const named = checkBucket(bucket ?? "");
        const rights = new EditorRights(access, named, call);
        const options = {
          keyOf: hocuspocusKeyOf(config, named),
          // These clients send a token for each document, and any text if no token is needed.
          authorize: ({ key }: RowKey, shown: string) => {
            const own = shown === "" ? token : shown;
            return rights.of(access.admit(call, own), own, key);
          },
        };
        const isKnown = !access.asks || (token !== null && access.holderOf(token)?.mayAnyRecord("read", named));
        const editors = isKnown ? editorsOf(call, named) : forStranger(() => editorsOf(call, named));
        return (socket) =>
          editors.hocuspocus(
            options,
            afterChecks(rights.over(socket), (message) => access.check(tokenIn(message))),
          );
      }
      const { bucket } = targetOf(call, AUTOMERGE);
      const named = checkBucket(bucket ?? "");
      const rights = new EditorRights(access, named, call);
      const principal = access.admit(call, token);
      const keyOfId = automergeKeyOf(config, named);
      const options = {
        peerId: `starling-${api.replica.actor()}`,
        storageId: `starling-${api.replica.node}`,
        keyOf: (documentId: string) => {
          const key = keyOfId(documentId);
          principal.mustRecord("read", named, key.key);
          return key;
        },
        caller: rights.of(principal, token, null),
        writes: principal.keyRanges("write", named),
      };
      const editors = editorsOf(call, named);
      return (socket) => editors.automergeRepo(options, rights.over(socket));
    } catch (error) {
      return problemAnswer(api, call, error);
    }
  };
}

/** A client that has shown no token yet is told no names of homes, regions or nodes. */
function forStranger(find: () => Editors): Editors {
  try {
    return find();
  } catch (error) {
    if (!(error instanceof ProblemError && error.slug === "lives-elsewhere")) throw error;
    throw new ProblemError(error.slug, "only nodes in the regions of this bucket's home serve it", { status: 421 });
  }
}

/** Tokens that one connection may show. */
const TOKENS_MAX = 256;

/** The rights that one connection's tokens give it in its bucket. If these rights change, no further message passes in either
 *  direction: the connection is closed, and the client must connect again. */
class EditorRights {
  readonly #access: Access;
  readonly #bucket: string;
  readonly #requestId: string;
  /** The meter of the first caller: the connection counts as one of its streams. */
  #meter: Meter | null = null;
  #close: (() => void) | null = null;
  #isOpen = false;
  #isKnown = false;
  /** The credentials shown so far, and the holder of each. They have seats while the socket is open. */
  readonly #shown = new Map<Credential, { holder: Principal; seat: StreamReservation | null }>();

  constructor(access: Access, bucket: string, { id }: Pick<HttpRequest, "id">) {
    this.#access = access;
    this.#bucket = bucket;
    this.#requestId = id;
  }

  /** Admits a caller. Throws 403 if the caller may not even read.
   *  @param key null if the client names its documents later */
  of(principal: Principal, shown: Credential | null, key: string | null): Caller {
    if (key === null) principal.mustAnyRecord("read", this.#bucket);
    else principal.mustRecord("read", this.#bucket, key);
    this.#meter ??= principal.meter;
    // Some clients send their token only after they have connected.
    if (this.#isOpen) this.#count();
    else this.#meter?.mayOpen();
    const mayWrite =
      key === null ? principal.mayAnyRecord("write", this.#bucket) : principal.mayRecord("write", this.#bucket, key);
    if ((this.#access.asks || principal.isPerson) && shown !== null && !this.#shown.has(shown)) {
      if (this.#shown.size >= TOKENS_MAX)
        throw new InputError("too-many", `one connection shows at most ${TOKENS_MAX} tokens`);
      const { room } = this.#access;
      room.mustFit(principal, charsOf(shown));
      const seat = this.#isOpen ? room.take(principal, charsOf(shown)) : null;
      this.#shown.set(shown, { holder: principal, seat });
    }
    this.#isKnown = true;
    return { editor: { author: principal.name, requestId: this.#requestId }, mayWrite };
  }

  over(socket: MessageSocket): MessageSocket {
    let looks = 0;
    let isOver = false;
    const renew = (): RecheckResult => {
      if (isOver) return { compared: 0, hasEnded: false };
      const looked = this.#renew();
      isOver = looked.hasEnded;
      if (isOver) socket.close(CLOSE.tryAgainLater, "your rights have changed: connect again");
      return looked;
    };
    const goesOn = (): boolean => !renew().hasEnded && !isOver;
    const outbox = new Outbox(socket, (job) => this.#access.inTurn(job), goesOn);
    const look = (): RecheckResult => {
      looks += 1;
      const looked = renew();
      if (this.#access.asks && !this.#isKnown && looks > 1)
        socket.close(CLOSE.tryAgainLater, "no token came in time: connect again");
      return looked;
    };
    const holders = (): Principal[] => [...this.#shown.values()].map(({ holder }) => holder);
    const stop = this.#access.mayRefuse ? this.#access.watch(look, holders) : null;
    return {
      open: ({ onMessage, onClose }) => {
        socket.open({
          onMessage: (message) => {
            if (goesOn()) onMessage(message);
          },
          onClose: () => {
            isOver = true;
            stop?.();
            this.#close?.();
            this.#isOpen = false;
            for (const { seat } of this.#shown.values()) seat?.leave();
            onClose();
          },
        });
        this.#isOpen = true;
        try {
          this.#count();
          for (const [shown, one] of this.#shown) one.seat ??= this.#access.room.take(one.holder, charsOf(shown));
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

  /** Counts the connection as a stream. Throws 429. */
  #count(): void {
    this.#close ??= this.#meter?.open() ?? null;
  }

  /** Takes up the present rights of each credential, as long as they cover the same keys and have room. */
  #renew(): RecheckResult {
    let compared = 0;
    for (const [shown, one] of this.#shown) {
      const now = this.#access.holderOf(shown, one.holder);
      if (now === one.holder) continue;
      compared += one.holder.ruleCount;
      if (!now || !this.#haveSameKeys(one.holder, now) || one.seat?.change(now) === false)
        return { hasEnded: true, compared };
      one.holder = now;
    }
    return { hasEnded: false, compared };
  }

  #haveSameKeys(a: Principal, b: Principal): boolean {
    const verbs = ["read", "write"] as const;
    return verbs.every((verb) => areSame(a.keyRanges(verb, this.#bucket), b.keyRanges(verb, this.#bucket)));
  }
}
