import { clientAddressOf, type KeyPage, urlOf } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromBase64 } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import { nextTurn } from "../../runtime/async/sleep.ts";
import type { Cryptography } from "../../runtime/env/cryptography.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { ANONYMOUS, Principal } from "../../security/auth/principal.ts";
import type { Closer } from "../../storage/close-all.ts";
import { Mutex } from "../../storage/mutex.ts";
import { type Gateway, type GatewayParts, inBackground, logTransient } from "../gateway/gateway.ts";
import { GatewayRpc, type RpcHandler } from "../gateway/rpc.ts";
import { openPort, textAnswer } from "../listener/gateway-port.ts";
import { mustNameThisNode } from "../listener/host-guard.ts";
import { type HttpRequest, parseQuery } from "../listener/request.ts";
import { noteAct } from "../listener/responses.ts";
import { packetBytesIn, SIGNATURE } from "./bodies.ts";
import { Keyring } from "./keyring.ts";
import { BUCKET } from "./layout.ts";
import { type Lookup, Lookups, lookupOf } from "./lookups.ts";
import { malformed, packetsOf, TAG } from "./packets.ts";
import { searchOf } from "./search.ts";
import { Throttle } from "./throttle.ts";
import { Uploads } from "./uploads.ts";
import { unlessMalformed } from "./validation.ts";

const NAME = "hkp";
/** Marks a request that another node has redirected here, to prevent redirect loops. */
const REDIRECTED = "redirected";

/** How often a node scans homes for remnants of forgotten certificates. It has to poll, because it doesn't see the commits of homes. */
export const SWEEP_EVERY_MS = 600_000;

/** An OpenPGP key server, for gpg and other clients of HKP (docs/protocols/key-server.md). */
export class KeyServer implements Gateway {
  readonly #parts: GatewayParts;
  readonly #throttle: Throttle;
  readonly #keyring: Keyring;
  readonly #lookups: Lookups;
  readonly #uploads: Uploads;
  readonly #rpc: GatewayRpc;
  #isOpen = false;

  constructor(parts: GatewayParts) {
    const { db, env } = parts;
    this.#parts = parts;
    // Verify one signature at a time: the store needs the other threads.
    const verifyMutex = new Mutex();
    const cryptography: Cryptography = {
      ...env.cryptography,
      verify: (signed) => verifyMutex.run(() => env.cryptography.verify(signed)),
    };
    this.#throttle = new Throttle(() => nextTurn(env.timers));
    this.#keyring = new Keyring(db.rows, { cryptography, pace: this.#throttle });
    this.#lookups = new Lookups(env, this.#keyring, this.#throttle);
    this.#uploads = new Uploads(parts, this.#keyring, this.#throttle);
    this.#rpc = new GatewayRpc(parts, NAME);
  }

  async open(closers: Closer[]): Promise<Record<string, string>> {
    const { config, db, env } = this.#parts;
    const bind = config.settings["hkp.bind"];
    if (!bind) return {};
    const port = await openPort(this.#parts, bind, {
      name: NAME,
      answer: (call) => this.#handle(call),
      refusal: ({ status, detail }) => textAnswer(status, `${detail}\n`),
      // Only the certificates in a body are stored, so no envelope can become part of a value.
      ownBodyHeaders: ["content-type"],
    });
    this.#isOpen = true;
    const unfollow = db.rows.everywhere.follow(({ bucket, key }, row) => {
      const mayHaveRemnants = row.cells.size > 0 && (bucket === BUCKET.certificates || bucket === BUCKET.forgotten);
      if (mayHaveRemnants) inBackground(env, "hkp.not-erased", this.#keyring.erase(key));
    });
    inBackground(env, "hkp.not-erased", this.#eraseAll());
    const sweeps = new PeriodicTask(env, async () => {
      if (this.#hasHome) await this.#eraseAll().catch(logTransient(env, "hkp.not-erased"));
      return SWEEP_EVERY_MS;
    });
    sweeps.within(SWEEP_EVERY_MS);
    closers.push(() => {
      this.#isOpen = false;
      unfollow();
      sweeps.stop();
      return port.close();
    });
    return { [NAME]: String(port.local.port) };
  }

  /** Erases all forgotten certificates. A node may have stopped between flagging a certificate and deleting it. */
  async #eraseAll(): Promise<void> {
    for (let after: string | null | undefined; after !== null;) {
      const { keys, next }: KeyPage = await this.#parts.db.rows.keys(BUCKET.forgotten, "", after);
      for (const key of keys) {
        if (!this.#isOpen) return;
        await this.#keyring.erase(key);
      }
      after = next;
    }
  }

  get #hasHome(): boolean {
    const { rows } = this.#parts.db;
    return !Object.values(BUCKET).every((bucket) => rows.everywhere.livesHere(bucket));
  }

  readonly answerOthers: RpcHandler = (request) => this.#lookups.answer(JSON.parse(request) as Lookup);

  async #handle(call: HttpRequest): Promise<BufferedResponse> {
    const { method, path } = call;
    const hasToken = await this.#admit(call);
    if (method === "POST" && (path === "/pks/add" || path === "/pks/v2/certs")) {
      this.#authorize(call, "write");
      return this.#uploads.take(call, !hasToken);
    }
    if (method === "POST" && path === "/pks/forget") return this.#forget(call, hasToken);
    const isRead = method === "GET" || method === "HEAD";
    const lookup = isRead && lookupOf(call, this.#parts.config.settings["hkp.show_names"]);
    if (!lookup) throw new InputError("not-found", "this is an OpenPGP key server: GET /pks/lookup, or POST /pks/add");
    this.#authorize(call, "read");
    return this.#lookUp(call, lookup);
  }

  /** Authenticates the caller. The token may be the password of HTTP's Basic scheme. Returns false if the client sends no token. */
  async #admit(call: HttpRequest): Promise<boolean> {
    const { access, config, credentials } = this.#parts;
    const basic = /^Basic +(\S+)$/i.exec(call.headers.get("authorization") ?? "")?.[1];
    const pair = basic === undefined ? null : unlessMalformed(() => new TextDecoder().decode(fromBase64(basic)));
    const token = pair?.slice(pair.indexOf(":") + 1) ?? credentials.shownBy(call);
    await access.check(token);
    if (token !== null || !access.requiresToken) return access.admit(call, token).name !== ANONYMOUS;
    mustNameThisNode(config.client, call);
    const verbs = { nothing: [], read: ["read"], add: ["read", "write"] } as const;
    const allowed = verbs[config.settings["hkp.without_token"]];
    call.caller = new Principal(
      ANONYMOUS,
      allowed.map((verb) => ({ verb, bucketPrefix: BUCKET.certificates })),
    );
    return false;
  }

  #authorize({ caller }: HttpRequest, verb: "read" | "write"): void {
    if (caller.name === ANONYMOUS && !caller.may(verb, BUCKET.certificates))
      throw new ProblemError(
        "unauthorized",
        "this needs a token, which gpg can't send: use `starling pgp import`, or curl with `Authorization: Bearer …`",
        {
          headers: { "www-authenticate": 'Basic realm="starling"' },
        },
      );
    caller.must(verb, BUCKET.certificates);
  }

  /** gpg treats every error as "no such key". So a lagging node tries every alternative before it fails, including its own stale data. */
  async #lookUp(call: HttpRequest, lookup: Lookup): Promise<BufferedResponse> {
    const lookUpLocally = (): Promise<BufferedResponse> => this.#lookups.answer(lookup);
    try {
      return (await this.#rpc.whileBehind(JSON.stringify(lookup))) ?? (await lookUpLocally());
    } catch (error) {
      if (!(error instanceof InputError && error.slug === "catching-up")) throw error;
      const localResponse = await lookUpLocally();
      if (localResponse.status === 200) return localResponse;
      const location = this.#anotherServer(call);
      if (location === null) throw error;
      return textAnswer(307, `this node is catching up: ask ${location}\n`, { location });
    }
  }

  #anotherServer(call: HttpRequest): string | null {
    const { replica } = this.#parts;
    if (parseQuery(call.search).has(REDIRECTED)) return null;
    const others = this.#parts
      .members()
      .filter(({ id, meta, state }) => id !== replica.node && meta.has(NAME) && state !== "left");
    const other = others.find(({ state }) => state === "alive") ?? others[0];
    const host = other && clientAddressOf(this.#parts, other.id)?.host;
    if (!other || !host) return null;
    const url = urlOf(this.#parts, { host, port: Number(other.meta.get(NAME)) }, call);
    return `${url}${call.path}?${call.search}&${REDIRECTED}`;
  }

  /** The signature authorizes the request, so a key's owner needs no token with write permission. */
  async #forget(call: HttpRequest, hasToken: boolean): Promise<BufferedResponse> {
    this.#authorize(call, "read");
    if (!hasToken) this.#uploads.count(call);
    const search = searchOf(parseQuery(call.search).get("search") ?? "");
    if (search.by !== "fingerprint")
      throw new InputError("bad-parameter", "name the key by its fingerprint: ?search=0x…");
    const [signature] = packetsOf(await packetBytesIn(call, "keysig", SIGNATURE, this.#throttle));
    if (signature?.tag !== TAG.signature) throw malformed("send a detached signature: gpg --detach-sign");
    await this.#keyring.forget(call, search.text, signature);
    if (this.#hasHome) inBackground(this.#parts.env, "hkp.not-erased", this.#keyring.erase(search.text));
    noteAct(this.#parts, call, "hkp.forget", { fingerprint: search.text });
    return textAnswer(200, `${search.text} is forgotten\n`);
  }
}
