import type { ApiToken } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { isHashOfToken } from "../../core/metadata/token-hashes.ts";
import { ownText, toHex, utf8 } from "../../kernel/bytes.ts";
import { isLoopbackHost } from "../../kernel/host-port.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { equalMacs } from "../../kernel/mac.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { Unavailable } from "../../replica/api.ts";
import { JOBS_PER_TURN, Pace } from "../../runtime/async/pace.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { ClientCertificate, Env, Timer } from "../../runtime/env/env.ts";
import { isJwt, JwtRefused } from "../oidc/jwt.ts";
import { fillIn } from "./key-rules.ts";
import { Memberships, type MembershipsDeps, type OpenSetFeed } from "./memberships.ts";
import { Meters } from "./meters.ts";
import { Persons, type PersonsDeps } from "./persons.ts";
import { ANONYMOUS, EVERYBODY, Principal } from "./principal.ts";
import type { MeteredRequest } from "./rate-limiter.ts";
import { releaseConnection } from "./rate-limiter.ts";
import { lookupsOf, SetLookups } from "./set-lookups.ts";

/** The size of the LRU cache of token holders, which saves a search of the control state. */
const KNOWN_MAX = 4_096;
/** The log gets at most one line about wrong tokens from each address in this time. */
const LOG_EVERY_MS = 60_000;
/** How often long-lived calls (streams) recheck their rights while they have nothing to send. */
const RECHECK_EVERY_MS = 5_000;
/** After a set changes, the long-lived calls of its members recheck at once. The search for those calls runs at most this often. */
const SEARCH_EVERY_MS = 100;
/** The budget for rechecks in one event loop turn, the cost of one recheck, and the cost of ending a call. The unit is the time that
 *  it takes to build one rule. */
const RECHECKS_BUDGET = 3_000;
const RECHECK_COST = 16;
const END_COST = 100;
/** Addresses whose last line in the log is remembered. */
const ADDRESSES_MAX = 4_096;

/** What a caller presents to authenticate: a token, or its connection's certificate. */
export type Credential = string | ClientCertificate;

/** A token: an id, and a secret that only its holder knows. */
const TOKEN = /^[\w-]{4,32}\.[\w-]{16,128}$/;
const DISK_ID = "disk";

/** The parts of a call that a login needs. */
interface Caller extends Partial<Pick<MeteredRequest, "connection">> {
  /** The client's address. */
  readonly from: string;
  readonly id: string;
}

/** A request of any protocol. Admission sets its caller. */
interface Admitted extends MeteredRequest, Pick<Caller, "from" | "id"> {
  caller: Principal;
}

interface Deps extends PersonsDeps {
  readonly plane: MembershipsDeps["plane"];
  readonly env: PersonsDeps["env"] & Pick<Env, "memory" | "log">;
  /** SHA-256 of the token in the data directory. */
  readonly diskTokenHash?: () => Uint8Array;
}

/** The work that a long-lived call did to recheck its rights. */
export interface RecheckResult {
  /** The number of rules that it had to compare. */
  readonly compared: number;
  readonly hasEnded: boolean;
}

interface Holder {
  readonly expiresAtMs: number;
  readonly principal: Principal;
}

/** The text that is hashed for a certificate, in place of a token's text. It can't collide with a token, as no token has a space. */
export function textOfCertificate(name: string): string {
  return `certificate ${name}`;
}

/** Authenticates requests by their token or certificate, and applies rate limits. During a network partition, a node uses the
 *  configuration that it has; every token in that configuration still expires.
 *
 *  A valid credential is accepted whatever else has come from its address, because all clients behind a proxy share one.
 *  No lock-out is needed against guessing: nodes generate each token's secret from 256 random bits. */
export class Access {
  readonly memberships: Memberships;
  readonly #clients: Config["clients"];
  readonly #deps: Deps;
  readonly #known = new LruMap<Credential, Holder & { readonly changes: number }>(KNOWN_MAX);
  #followed: ControlState | null = null;
  /** Numbers the control states. A cache entry stores this number instead of its state, or idle entries would keep thousands alive. */
  #changes = 0;
  readonly #meters: Meters;
  readonly #persons: Persons;
  /** The control state in which anonymous callers were last found to have no limits. */
  #unlimited: ControlState | null | undefined;
  /** When a wrong token from each address was last logged. */
  readonly #loggedAtMs = new LruMap<string, number>(ADDRESSES_MAX);

  /** The recheck task of each long-lived call, with its callers. */
  readonly #rechecks = new Map<() => void, () => readonly Principal[]>();
  readonly #pace: Pace;
  readonly #sending: Pace;
  #timer: Timer | null = null;
  #isSearchDue = false;
  #searchedAtMs = Number.NEGATIVE_INFINITY;

  constructor(config: Pick<Config, "clients" | "client">, deps: Deps, openSetFeed: OpenSetFeed) {
    this.#clients = config.clients;
    this.#deps = deps;
    const isExposed = !isLoopbackHost(config.client.bind.host);
    this.#meters = new Meters(() => isExposed && this.requiresToken);
    this.memberships = new Memberships(deps, openSetFeed);
    this.memberships.onChange = () => this.#recheckMembersSoon();
    this.#persons = new Persons(deps, this.#meters, this.memberships);
    this.#pace = new Pace(deps.env, RECHECKS_BUDGET);
    this.#sending = new Pace(deps.env);
  }

  /** True if every client must present a token now. Under `auto` this changes with the configuration, so keep no copy. A node that has
   *  no configuration yet must assume that the cluster has an issuer. */
  get requiresToken(): boolean {
    return this.#clients === "auto" ? this.#deps.plane.state?.issuers.size !== 0 : this.#clients === "tokens";
  }

  /** Why this node can't tell yet whether clients need a token; undefined if it can. */
  get whyUndecided(): string | undefined {
    return this.#clients === "auto" && this.#deps.plane.state === null
      ? "this node hasn't received the cluster's configuration yet, which decides whether clients need a token"
      : undefined;
  }

  /** A caller without a token gets 503 instead of 401, because it may turn out to need none. */
  #mustBeDecided(): void {
    const why = this.whyUndecided;
    if (why !== undefined) throw new Unavailable("catching-up", `${why}: try again, or use another node`);
  }

  /** True if this credential has the right `admin` by its roles, so that it keeps that right when the node requires tokens. */
  isAdminToken(credential: Credential | null): boolean {
    if (credential === null) return false;
    if (this.requiresToken) return this.holderOf(credential)?.may("admin", "") ?? false;
    const { plane, env } = this.#deps;
    const holder = this.#lookUp(credential, plane.state, true);
    return holder !== null && holder.expiresAtMs > env.clock.wallMs() && holder.principal.may("admin", "");
  }

  /** Does the asynchronous work that `admit`, `login` and `holderOf` can't wait for: verifies a new JWT, and loads the sets that the
   *  caller's rules name. Returns null if there is nothing to wait for. Never rejects: `admit` and `login` throw the refusal. */
  check(credential: Credential | null): Promise<void> | null {
    if (this.#isUserJwt(credential) && !this.#persons.isReady(credential))
      return this.#persons.check(credential).then(() => this.#untilSetsAreKnown(credential) ?? undefined);
    return credential === null ? null : this.#untilSetsAreKnown(credential);
  }

  #untilSetsAreKnown(credential: Credential): Promise<void> | null {
    if (this.memberships.areAllKnown) return null;
    const principal = this.#find(credential);
    const unknown = (principal && lookupsOf(principal)?.unknown) ?? [];
    if (unknown.length === 0) return null;
    return Promise.all(unknown.map((sets) => this.memberships.untilKnown(sets))).then(() => {});
  }

  /** Throws 503 if this node hasn't read the sets that the caller's rules name. */
  #withAllRules(principal: Principal): Principal {
    const unknown = lookupsOf(principal)?.unknown[0];
    if (unknown) throw this.memberships.whyUnknown(unknown);
    return principal;
  }

  /** True if the credential is a JWT for us. If clients need no token and there is no issuer, a JWT is meant for a proxy or the like. */
  #isUserJwt(credential: Credential | null): credential is string & { readonly isJwt: true } {
    return typeof credential === "string" && isJwt(credential) && this.mayRefuse;
  }

  /** True if there may be callers whose rights are limited or can expire. */
  get mayRefuse(): boolean {
    return this.requiresToken || this.#deps.plane.state?.issuers.size !== 0;
  }

  /** Authenticates the caller and counts the request. Throws 401 if a token is required, and 429 over a limit. If no token is required,
   *  a cluster token only names the author of a write, but a user with a JWT still has only the rights of the user's roles. */
  admit(call: Admitted, credential: Credential | null): Principal {
    const principal =
      this.requiresToken || this.#isUserJwt(credential)
        ? this.login(call, credential)
        : ((credential === null ? null : this.holderOf(credential)) ?? this.#anonymousCaller(call));
    return this.admitAs(call, principal);
  }

  /** Counts the request of an authenticated caller. Throws 429 over a limit. */
  admitAs(call: Admitted, principal: Principal): Principal {
    call.caller = principal; // if the request is refused now, the log can say whose it was
    if (principal.meter) principal.meter.admit(call, this.#deps.env.clock.monotonicMs());
    else if (call.connection) releaseConnection(call.connection);
    return principal;
  }

  /** Counts the request of an unauthenticated caller, who gets no rights. Throws 429 over the limit of its address, and 503. */
  admitUnauthenticated(call: Admitted): void {
    this.#mustBeDecided();
    const { plane, env } = this.#deps;
    this.#meters.ofUnauthenticated(plane.state, call.from)?.admit(call, env.clock.monotonicMs());
  }

  #anonymousCaller({ from }: Admitted): Principal {
    const { state } = this.#deps.plane;
    if (state === this.#unlimited) return EVERYBODY;
    const meter = this.#meters.ofUnauthenticated(state, from);
    if (meter) return new Principal(ANONYMOUS, null, meter);
    this.#unlimited = state;
    return EVERYBODY;
  }

  /** Finds the holder of a token or certificate. Throws 401, 429, 503. */
  login(call: Caller, credential: Credential | null): Principal {
    if (credential === null) {
      this.#mustBeDecided();
      const cause = this.#clients === "auto" ? ", because its cluster has an issuer" : "";
      throw this.#refusal(
        call,
        `this node requires authentication${cause}: send a token as \`Authorization: Bearer …\`. A token has no spaces`,
      );
    }
    if (this.#isUserJwt(credential))
      return this.#withAllRules(this.#persons.holderOf(credential) ?? this.#refuseJwt(call, credential));
    const principal = this.#find(credential);
    if (principal) return this.#withAllRules(principal);
    if (this.#deps.plane.state === null)
      throw new Unavailable(
        "catching-up",
        "this node hasn't received the access configuration yet: try again, or use another node",
      );
    if (typeof credential !== "string") throw this.#refusal(call, whyCertificateRefused(credential));
    this.#logWrongToken(call);
    throw this.#refusal(call, "this token is unknown here, expired or revoked: ask an administrator for another", true);
  }

  #refuseJwt(call: Caller, token: string): never {
    const why = this.#persons.refusalOf(token);
    throw why instanceof JwtRefused ? this.#refusal(call, why.message, true) : why;
  }

  /** The refusal of a caller who has no valid token. Throws 429 if this address sends too many requests. */
  #refusal({ from, connection = null }: Caller, why: string, isWrong = false): ProblemError {
    const { plane, env } = this.#deps;
    const request = { method: "GET", body: undefined, connection };
    this.#meters.ofUnauthenticated(plane.state, from)?.admit(request, env.clock.monotonicMs());
    return unauthorized(why, isWrong);
  }

  /** The holder of a token or certificate. Null if the credential is unknown or expired, or if the holder's sets aren't loaded yet.
   *  @param previous the last result that a long-lived call got for this credential */
  holderOf(credential: Credential, previous?: Principal): Principal | null {
    const principal = this.#find(credential, previous);
    return principal && lookupsOf(principal)?.unknown.length ? null : principal;
  }

  #find(credential: Credential, previous?: Principal): Principal | null {
    const { plane, env } = this.#deps;
    if (typeof credential === "string" && isJwt(credential)) return this.#persons.holderOf(credential, previous);
    const { state } = plane;
    if (state !== this.#followed) this.#changes += 1;
    this.#followed = state;
    let holder = this.#known.get(credential);
    if (holder?.changes !== this.#changes || lookupsOf(holder.principal)?.isCurrent === false) {
      const found = this.#lookUp(credential, state, this.requiresToken);
      const next = found && { ...found, changes: this.#changes };
      if (next) this.#known.set(typeof credential === "string" ? ownText(credential) : credential, next, 1);
      else this.#known.delete(credential);
      holder = next ?? undefined;
    }
    return holder && holder.expiresAtMs > env.clock.wallMs() ? holder.principal : null;
  }

  /** The valid token with this id, for a protocol whose clients sign their requests. The caller checks the signature. */
  signerOf(id: string): { readonly token: ApiToken; readonly principal: Principal } | null {
    const { state } = this.#deps.plane;
    const token = state?.apiTokens.get(id);
    if (!state || !token || token.expiresAtMs <= this.#deps.env.clock.wallMs()) return null;
    return { token, principal: this.#holder(token, state, this.requiresToken).principal };
  }

  /** @param byRoles false: the holder may do everything, as everybody may at an open node */
  #lookUp(credential: Credential, state: ControlState | null, byRoles: boolean): Holder | null {
    return typeof credential === "string"
      ? this.#lookUpToken(credential, state, byRoles)
      : this.#lookUpCertificate(credential, state, byRoles);
  }

  #lookUpToken(token: string, state: ControlState | null, byRoles: boolean): Holder | null {
    if (!TOKEN.test(token)) return null;
    const { env, diskTokenHash } = this.#deps;
    const hash = env.sha256(utf8(token));
    const id = token.slice(0, token.indexOf("."));
    if (id === DISK_ID && diskTokenHash && equalMacs(hash, diskTokenHash()))
      return { expiresAtMs: Number.POSITIVE_INFINITY, principal: new Principal("disk", null) };
    const known = state?.apiTokens.get(id);
    return state && known && isHashOfToken(env.sha256, hash, known) ? this.#holder(known, state, byRoles) : null;
  }

  #lookUpCertificate(
    { name, untilMs, wrong }: ClientCertificate,
    state: ControlState | null,
    byRoles: boolean,
  ): Holder | null {
    if (!state || wrong !== null) return null;
    const hash = toHex(this.#deps.env.sha256(utf8(textOfCertificate(name))));
    // One certificate may have several entries: the older ones are revoked only after the newest was made.
    const [known] = [...state.apiTokens.values()]
      .filter((token) => token.hash === hash)
      .sort((a, b) => b.atMs - a.atMs);
    if (!known) return null;
    const holder = this.#holder(known, state, byRoles);
    return { ...holder, expiresAtMs: Math.min(holder.expiresAtMs, untilMs) };
  }

  #holder(known: ApiToken, state: ControlState, byRoles: boolean): Holder {
    const grants = known.roles.flatMap((role) => state.roles.get(role)?.grants ?? []);
    const meter = this.#meters.of(state, known);
    const lookups = new SetLookups(this.memberships);
    const expanded = byRoles ? fillIn(grants, { sub: known.label }, lookups.setsWith) : null;
    const principal = lookups.principal(
      known.label || known.token,
      expanded?.grants ?? null,
      meter,
      false,
      expanded?.shortfalls,
    );
    return { expiresAtMs: known.expiresAtMs, principal };
  }

  /** Updates the rights of a long-lived call. False if its caller is no longer admitted. */
  renew(call: Pick<Admitted, "caller">, credential: Credential | null): boolean {
    const principal = credential === null ? null : this.holderOf(credential, call.caller);
    if (principal) call.caller = principal;
    return principal !== null;
  }

  /** Calls `recheck` every few seconds until the returned function is called. Long-lived calls use this to recheck the rights that they
   *  checked when they began.
   *  @param callers `recheck` is also called as soon as one of these callers has joined or left a set */
  watch(recheck: () => RecheckResult, callers: () => readonly Principal[]): () => void {
    const task = (): void => {
      if (!this.#rechecks.has(task)) return;
      const rulesBefore = this.#persons.rulesMade;
      const { compared, hasEnded } = recheck();
      this.#pace.spend(
        (hasEnded ? END_COST : RECHECK_COST) + Math.max(compared, this.#persons.rulesMade - rulesBefore),
      );
    };
    this.#rechecks.set(task, callers);
    this.#timer ??= this.#scheduleRechecks();
    return () => {
      this.#rechecks.delete(task);
      if (this.#rechecks.size > 0) return;
      this.#timer?.cancel();
      this.#timer = null;
    };
  }

  /** Runs a job in which a long-lived call checks its rights and sends something: at once, or in a later event loop turn under load. */
  inTurn(job: () => void): void {
    if (this.#rechecks.size <= JOBS_PER_TURN) job();
    else this.#sending.addOrRun(job);
  }

  #scheduleRechecks(): Timer {
    return this.#deps.env.timers.after(RECHECK_EVERY_MS, () => {
      this.#timer = this.#scheduleRechecks();
      for (const task of [...this.#rechecks.keys()]) this.#pace.addOrRun(task);
    });
  }

  #recheckMembersSoon(): void {
    if (this.#isSearchDue || this.#rechecks.size === 0) return;
    this.#isSearchDue = true;
    const { clock, timers } = this.#deps.env;
    const search = (): void => {
      this.#isSearchDue = false;
      this.#searchedAtMs = clock.monotonicMs();
      for (const [task, callers] of [...this.#rechecks])
        if (callers().some((caller) => lookupsOf(caller)?.isCurrent === false)) this.#pace.addOrRun(task);
    };
    const leftMs = Math.ceil(this.#searchedAtMs + SEARCH_EVERY_MS - clock.monotonicMs());
    if (leftMs > 0) timers.after(leftMs, search);
    else timers.soon(search);
  }

  #logWrongToken({ from, id }: Caller): void {
    const { clock, log } = this.#deps.env;
    const nowMs = clock.monotonicMs();
    if (nowMs - (this.#loggedAtMs.get(from) ?? Number.NEGATIVE_INFINITY) < LOG_EVERY_MS) return;
    this.#loggedAtMs.set(from, nowMs, 1);
    log.info("http.unknown-token", { request: id, from });
  }
}

function whyCertificateRefused({ name, wrong }: ClientCertificate): string {
  if (wrong !== null) return `this node doesn't accept your certificate: ${wrong}`;
  return `certificate ${JSON.stringify(name)} has no role, or no longer has one: an administrator grants one with \`starling token create --certificate\``;
}

function unauthorized(message: string, isWrong = false): ProblemError {
  const error = isWrong ? ', error="invalid_token"' : "";
  return new ProblemError("unauthorized", message, {
    headers: { "www-authenticate": `Bearer realm="starling"${error}` },
  });
}
