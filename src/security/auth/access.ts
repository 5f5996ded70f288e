import { fromHex, ownText, toHex, utf8 } from "../../core/kernel/bytes.ts";
import { isLoopbackHost } from "../../core/kernel/host-port.ts";
import { LruMap } from "../../core/kernel/lru-map.ts";
import { equalMacs } from "../../core/kernel/mac.ts";
import { ProblemError } from "../../core/kernel/problem-error.ts";
import type { ApiToken } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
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
import { letGo } from "./rate-limiter.ts";
import { lookupsOf, SetLookups } from "./set-lookups.ts";
import { StreamBudget } from "./stream-budget.ts";

/** Tokens whose holders are cached, so that the agreed state needn't be searched; the least used are forgotten. */
const KNOWN_MAX = 4_096;
/** Wrong tokens that one address may send in a minute. After that, the node accepts from this address only tokens that it already
 *  knows. */
const FAILURES_MAX = 20;
const FAILURES_MS = 60_000;
/** How often lasting calls check their rights while they have nothing to send. */
const LOOK_EVERY_MS = 5_000;
/** After a change of a set, the lasting calls of its members check at once. They are searched for at most this often. */
const SEARCH_EVERY_MS = 100;
/** What the checks of lasting calls may cost in one turn of the event loop, what one costs, and what the end of a call costs. All are
 *  counted in rules that could be made in that time. */
const LOOKS_BUDGET = 3_000;
const LOOK_COST = 16;
const END_COST = 100;
/** Addresses whose failures are remembered. */
const ADDRESSES_MAX = 4_096;

/** What a caller shows to say who it is: a token, or its connection's certificate. */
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
  readonly env: PersonsDeps["env"] & Pick<Env, "heapBytes" | "log">;
  /** SHA-256 of the token in the data directory. */
  readonly diskTokenHash?: () => Uint8Array;
}

/** What a lasting call has done to check its rights. */
export interface RecheckResult {
  /** The number of rules that it had to compare. */
  readonly compared: number;
  readonly hasEnded: boolean;
}

interface Failures {
  /** Counts distinct wrong tokens: a client that repeats one expired token locks nobody out. */
  count: number;
  last: string;
  readonly untilMs: number;
}

interface Holder {
  readonly expiresAtMs: number;
  readonly principal: Principal;
}

/** The text that is hashed for a certificate, where a token's own text is hashed. No token contains a space. */
export function textOfCertificate(name: string): string {
  return `certificate ${name}`;
}

/** Finds the caller of a request from the token or certificate that it shows. A node that is cut off from the others uses the
 *  configuration that it has; every token there expires. */
export class Access {
  /** True if every client must show a token. */
  readonly asks: boolean;
  readonly room: StreamBudget;
  readonly memberships: Memberships;
  readonly #deps: Deps;
  readonly #known = new LruMap<Credential, Holder & { readonly changes: number }>(KNOWN_MAX);
  #followed: ControlState | null = null;
  /** Counts the states. An entry holds for one of them, and names it by this number: idle entries would keep thousands in memory. */
  #changes = 0;
  readonly #meters: Meters;
  readonly #persons: Persons;
  /** In this configuration callers without a token have no limits. */
  #unlimited: ControlState | null | undefined;
  readonly #failures = new LruMap<string, Failures>(ADDRESSES_MAX);

  /** The check of each lasting call, with its callers. */
  readonly #looks = new Map<() => void, () => readonly Principal[]>();
  readonly #pace: Pace;
  readonly #sending: Pace;
  #timer: Timer | null = null;
  #isSearchDue = false;
  #searchedAtMs = Number.NEGATIVE_INFINITY;

  constructor(config: Pick<Config, "clients" | "client">, deps: Deps, openSetFeed: OpenSetFeed) {
    this.asks = config.clients === "tokens";
    this.#deps = deps;
    this.#meters = new Meters(this.asks && !isLoopbackHost(config.client.bind.host));
    this.memberships = new Memberships(deps, openSetFeed);
    this.memberships.onChange = () => this.#lookAtMembersSoon();
    this.#persons = new Persons(deps, this.#meters, this.memberships);
    this.#pace = new Pace(deps.env, LOOKS_BUDGET);
    this.#sending = new Pace(deps.env);
    this.room = new StreamBudget(deps.env.heapBytes);
  }

  /** Checks a JWT that this node doesn't know yet, and reads the sets that the caller's rules name, as `admit`, `login` and `holderOf` can't
   *  wait for that. Returns null if there is nothing to wait for. Never rejects: `admit` and `login` throw the refusal. */
  check(shown: Credential | null): Promise<void> | null {
    if (this.#isOfPerson(shown) && !this.#persons.isReady(shown))
      return this.#persons.check(shown).then(() => this.#untilSetsAreKnown(shown) ?? undefined);
    return shown === null ? null : this.#untilSetsAreKnown(shown);
  }

  #untilSetsAreKnown(shown: Credential): Promise<void> | null {
    if (this.memberships.areAllKnown) return null;
    const wasKnown = this.#known.has(shown);
    const principal = this.#find(shown);
    // Only `login` makes a token known, because an address that has sent many wrong ones may try no other.
    if (!wasKnown) this.#known.delete(shown);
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

  /** True if a JWT is shown. Where clients need no token and no issuer is named, it is meant for somebody else, such as a proxy. */
  #isOfPerson(shown: Credential | null): shown is string & { readonly isJwt: true } {
    return typeof shown === "string" && isJwt(shown) && this.mayRefuse;
  }

  /** True if there may be callers whose rights are limited, or end. */
  get mayRefuse(): boolean {
    return this.asks || this.#deps.plane.state?.issuers.size !== 0;
  }

  /** Finds the caller and counts the request. Throws 401 if clients must show a token, and 429 over a limit. If they needn't, a
   *  token of the cluster only says who the author of a write is; a person has the rights of the person's roles all the same. */
  admit(call: Admitted, shown: Credential | null): Principal {
    const principal =
      this.asks || this.#isOfPerson(shown)
        ? this.login(call, shown)
        : ((shown === null ? null : this.holderOf(shown)) ?? this.#anybody(call));
    return this.admitAs(call, principal);
  }

  /** Counts the request of a caller that has proved who it is. Throws 429 over a limit. */
  admitAs(call: Admitted, principal: Principal): Principal {
    call.caller = principal; // if the request is refused now, the log can say whose it was
    if (principal.meter) principal.meter.admit(call, this.#deps.env.clock.monotonicMs());
    else if (call.connection) letGo(call.connection);
    return principal;
  }

  /** Counts the request of a caller who shows nothing, and stays without rights. Throws 429 over the limit of its address. */
  admitStranger(call: Admitted): void {
    const { plane, env } = this.#deps;
    this.#meters.ofStranger(plane.state, call.from)?.admit(call, env.clock.monotonicMs());
  }

  #anybody({ from }: Admitted): Principal {
    const { state } = this.#deps.plane;
    if (state === this.#unlimited) return EVERYBODY;
    const meter = this.#meters.ofStranger(state, from);
    if (meter) return new Principal(ANONYMOUS, null, meter);
    this.#unlimited = state;
    return EVERYBODY;
  }

  /** Finds the holder of a token or certificate. Throws 401, 429, 503. */
  login(call: Caller, shown: Credential | null): Principal {
    const { from, id } = call;
    if (shown === null)
      throw this.#refusal(
        call,
        "this node asks who you are: send a token as `Authorization: Bearer …`. A token is one text without spaces",
      );
    if (this.#isOfPerson(shown))
      return this.#withAllRules(this.#persons.holderOf(shown) ?? this.#refuseJwt(call, shown));
    const isToken = typeof shown === "string";
    if (isToken && !this.#known.has(shown)) this.#mayTry(from);
    const principal = this.#find(shown);
    if (principal) return this.#withAllRules(principal);
    if (this.#deps.plane.state === null)
      throw new Unavailable("catching-up", "this node hasn't heard yet who may ask it: try again, or another one");
    if (!isToken) throw this.#refusal(call, whyNobody(shown));
    if (this.#noteFailure(from, shown)) this.#deps.env.log.info("http.unknown-token", { request: id, from });
    throw unauthorized("this token is unknown here, expired or revoked: ask an administrator for another", true);
  }

  /** Nobody can guess a JWT, and many persons share an address. So a refused one doesn't count as a wrong token of its address. */
  #refuseJwt(call: Caller, token: string): never {
    const why = this.#persons.refusalOf(token);
    throw why instanceof JwtRefused ? this.#refusal(call, why.message, true) : why;
  }

  /** The refusal of a caller who has no valid token. Throws 429 if this address asks too often. */
  #refusal({ from, connection = null }: Caller, why: string, isWrong = false): ProblemError {
    const { plane, env } = this.#deps;
    const asked = { method: "GET", body: undefined, connection };
    this.#meters.ofStranger(plane.state, from)?.admit(asked, env.clock.monotonicMs());
    return unauthorized(why, isWrong);
  }

  /** The holder of a token or certificate. Null if this cluster doesn't know it, or no longer does, and while its rules aren't known.
   *  @param before what a lasting call got for it the last time */
  holderOf(shown: Credential, before?: Principal): Principal | null {
    const principal = this.#find(shown, before);
    return principal && lookupsOf(principal)?.unknown.length ? null : principal;
  }

  #find(shown: Credential, before?: Principal): Principal | null {
    const { plane, env } = this.#deps;
    if (typeof shown === "string" && isJwt(shown)) return this.#persons.holderOf(shown, before);
    const { state } = plane;
    if (state !== this.#followed) this.#changes += 1;
    this.#followed = state;
    let holder = this.#known.get(shown);
    if (holder?.changes !== this.#changes || lookupsOf(holder.principal)?.isCurrent === false) {
      const found = typeof shown === "string" ? this.#look(shown, state) : this.#lookFor(shown, state);
      const next = found && { ...found, changes: this.#changes };
      if (next) this.#known.set(typeof shown === "string" ? ownText(shown) : shown, next, 1);
      else this.#known.delete(shown);
      holder = next ?? undefined;
    }
    return holder && holder.expiresAtMs > env.clock.wallMs() ? holder.principal : null;
  }

  /** The valid token with this id, for a protocol whose clients sign their requests. The caller checks the signature. */
  signerOf(id: string): { readonly token: ApiToken; readonly principal: Principal } | null {
    const { state } = this.#deps.plane;
    const token = state?.apiTokens.get(id);
    if (!state || !token || token.expiresAtMs <= this.#deps.env.clock.wallMs()) return null;
    return { token, principal: this.#holder(token, state).principal };
  }

  #look(token: string, state: ControlState | null): Holder | null {
    if (!TOKEN.test(token)) return null;
    const { env, diskTokenHash } = this.#deps;
    const hash = env.sha256(utf8(token));
    const id = token.slice(0, token.indexOf("."));
    if (id === DISK_ID && diskTokenHash && equalMacs(hash, diskTokenHash()))
      return { expiresAtMs: Number.POSITIVE_INFINITY, principal: new Principal("disk", null) };
    const known = state?.apiTokens.get(id);
    return state && known && equalMacs(hash, fromHex(known.hash)) ? this.#holder(known, state) : null;
  }

  #lookFor({ name, untilMs, wrong }: ClientCertificate, state: ControlState | null): Holder | null {
    if (!state || wrong !== null) return null;
    const hash = toHex(this.#deps.env.sha256(utf8(textOfCertificate(name))));
    // One certificate may have several entries: the older ones are revoked only after the newest was made.
    const [known] = [...state.apiTokens.values()]
      .filter((token) => token.hash === hash)
      .sort((a, b) => b.atMs - a.atMs);
    if (!known) return null;
    const holder = this.#holder(known, state);
    return { ...holder, expiresAtMs: Math.min(holder.expiresAtMs, untilMs) };
  }

  #holder(known: ApiToken, state: ControlState): Holder {
    const grants = known.roles.flatMap((role) => state.roles.get(role)?.grants ?? []);
    const meter = this.#meters.of(state, known);
    const lookups = new SetLookups(this.memberships);
    const own = this.asks ? fillIn(grants, { sub: known.label }, lookups.setsWith) : null;
    const principal = lookups.principal(known.label || known.token, own?.grants ?? null, meter, false, own?.shortfalls);
    return { expiresAtMs: known.expiresAtMs, principal };
  }

  /** Updates the rights of a call that lasts. False if its caller is no longer admitted. */
  renew(call: Pick<Admitted, "caller">, shown: Credential | null): boolean {
    const principal = shown === null ? null : this.holderOf(shown, call.caller);
    if (principal) call.caller = principal;
    return principal !== null;
  }

  /** Calls `look` every few seconds until the returned function is called. Lasting calls use it to check again a right that they
   *  checked when they began.
   *  @param callers `look` is also called as soon as one of them has joined or left a set */
  watch(look: () => RecheckResult, callers: () => readonly Principal[]): () => void {
    const task = (): void => {
      if (!this.#looks.has(task)) return;
      const before = this.#persons.rulesMade;
      const { compared, hasEnded } = look();
      this.#pace.spend((hasEnded ? END_COST : LOOK_COST) + Math.max(compared, this.#persons.rulesMade - before));
    };
    this.#looks.set(task, callers);
    this.#timer ??= this.#lookAgain();
    return () => {
      this.#looks.delete(task);
      if (this.#looks.size > 0) return;
      this.#timer?.cancel();
      this.#timer = null;
    };
  }

  /** Runs a job in which a lasting call checks its rights and sends something: at once, or in a later turn of the event loop if many do. */
  inTurn(job: () => void): void {
    if (this.#looks.size <= JOBS_PER_TURN) job();
    else this.#sending.addOrRun(job);
  }

  #lookAgain(): Timer {
    return this.#deps.env.timers.after(LOOK_EVERY_MS, () => {
      this.#timer = this.#lookAgain();
      for (const task of [...this.#looks.keys()]) this.#pace.addOrRun(task);
    });
  }

  #lookAtMembersSoon(): void {
    if (this.#isSearchDue || this.#looks.size === 0) return;
    this.#isSearchDue = true;
    const { clock, timers } = this.#deps.env;
    const search = (): void => {
      this.#isSearchDue = false;
      this.#searchedAtMs = clock.monotonicMs();
      for (const [task, callers] of [...this.#looks])
        if (callers().some((caller) => lookupsOf(caller)?.isCurrent === false)) this.#pace.addOrRun(task);
    };
    const leftMs = Math.ceil(this.#searchedAtMs + SEARCH_EVERY_MS - clock.monotonicMs());
    if (leftMs > 0) timers.after(leftMs, search);
    else timers.soon(search);
  }

  #mayTry(from: string): void {
    const failures = this.#failures.get(from);
    const leftMs = (failures?.untilMs ?? 0) - this.#deps.env.clock.monotonicMs();
    if (!failures || failures.count < FAILURES_MAX || leftMs <= 0) return;
    throw new ProblemError("too-many-logins", "too many wrong tokens came from this address: try again later", {
      headers: { "retry-after": String(Math.ceil(leftMs / 1_000)) },
    });
  }

  /** Counts a wrong token. False if it had been counted already. */
  #noteFailure(from: string, token: string): boolean {
    const nowMs = this.#deps.env.clock.monotonicMs();
    const failures = this.#failures.get(from);
    const last = TOKEN.test(token) ? ownText(token) : "";
    if (!failures || failures.untilMs <= nowMs)
      this.#failures.set(from, { count: 1, last, untilMs: nowMs + FAILURES_MS }, 1);
    else if (last !== "" && last === failures.last) return false;
    else {
      failures.count += 1;
      failures.last = last;
    }
    return true;
  }
}

function whyNobody({ name, wrong }: ClientCertificate): string {
  if (wrong !== null) return `your certificate doesn't say here who you are: ${wrong}`;
  return `no role is given to certificate ${JSON.stringify(name)}, or not any more: an administrator gives one, as \`starling token create --certificate\``;
}

function unauthorized(message: string, isWrong = false): ProblemError {
  const error = isWrong ? ', error="invalid_token"' : "";
  return new ProblemError("unauthorized", message, {
    headers: { "www-authenticate": `Bearer realm="starling"${error}` },
  });
}
