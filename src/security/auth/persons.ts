import type { PlaneApi } from "../../cluster/control-plane/api.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { ownText } from "../../kernel/bytes.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Issuers, Verified } from "../oidc/issuers.ts";
import type { JwksCache } from "../oidc/jwks.ts";
import { endOf, issuerOf, JwtRefused, readJwt } from "../oidc/jwt.ts";
import { nameOf, rolesOf, whyNoRole } from "../oidc/person.ts";
import { fillIn } from "./key-rules.ts";
import type { Memberships } from "./memberships.ts";
import type { Meters } from "./meters.ts";
import type { Principal } from "./principal.ts";
import { lookupsOf, SetLookups } from "./set-lookups.ts";

/** A refusal is kept from the end of a check until its caller's next step. */
const REFUSED_BYTES_MAX = 2 ** 20;
/** What an entry weighs besides its token and its rules. */
const ENTRY_BYTES = 256;
/** The most rules that one event loop turn builds for users who sign in. */
const RULES_IN_TURN = 2_000;
/** This many rules aren't counted, because they cost less than the request that they are built for. */
const RULES_FREE = 32;
/** If more users than this sign in at once, one turn runs only this many steps for them. A step, with the request that continues after
 *  it, costs up to a millisecond. */
const STEPS_IN_TURN = 16;

export interface PersonsDeps {
  readonly plane: Pick<PlaneApi, "state">;
  readonly env: Pick<Env, "clock" | "timers" | "sha256" | "memory">;
  readonly issuers: Pick<Issuers, "verify" | "keys">;
}

/** A JWT whose signature was verified. */
interface Signed {
  readonly token: string;
  readonly key: Verified["key"];
}

interface Person extends Signed {
  readonly issuer: string;
  readonly roles: readonly string[];
  readonly keys: JwksCache;
  readonly expiresAtMs: number;
  readonly principal: Principal;
  /** The issuer and the roles from which the rules were made, as texts. */
  basis: readonly string[];
  /** The last value of `#changes` at which this entry was found to be current. */
  changes: number;
}

/** Authenticates users by their JWTs. A token's signature is verified once; after that its user is found synchronously. A user's rules
 *  are rebuilt only after a change of that user's issuer, roles or memberships. */
export class Persons {
  /** The rules made since the start. */
  rulesMade = 0;
  readonly #deps: PersonsDeps;
  readonly #meters: Meters;
  readonly #memberships: Memberships;
  readonly #signed: LruMap<string, Signed>;
  /** Long-lived calls keep their own rules, and are counted in the node's account. */
  readonly #known: LruMap<string, Person>;
  readonly #ofPrincipal = new WeakMap<Principal, Person>();
  readonly #refused = new LruMap<string, unknown>(REFUSED_BYTES_MAX);
  /** A page that loads sends several requests at once. They share one check. */
  readonly #checks = new Map<string, Promise<void>>();
  readonly #pace: Pace;
  #followed: ControlState | null = null;
  /** Counts the states whose issuers, roles or limits may differ from those before. */
  #changes = 0;

  constructor(deps: PersonsDeps, meters: Meters, memberships: Memberships) {
    this.#deps = deps;
    this.#signed = new LruMap(sizesOf(deps.env).tokenCacheBytes);
    this.#known = new LruMap(sizesOf(deps.env).ruleCacheBytes);
    this.#meters = meters;
    this.#memberships = memberships;
    this.#pace = new Pace(deps.env, RULES_IN_TURN);
  }

  /** True if `holderOf` finds the holder without work. */
  isReady(token: string): boolean {
    const person = this.#known.get(token);
    return person !== undefined && this.#isUpToDate(person) && this.#isValid(person);
  }

  /** Null if the token wasn't checked, or is no longer valid.
   *  @param previous the last result that a long-lived call got for this token. It works even if the caches have evicted the token */
  holderOf(token: string, previous?: Principal): Principal | null {
    const retained = previous && this.#ofPrincipal.get(previous);
    const person = retained && this.#isUpToDate(retained) ? retained : this.#find(token, retained);
    if (person && this.#isValid(person)) return person.principal;
    this.#known.delete(token);
    this.#signed.delete(token);
    return null;
  }

  /** Checks a token. Afterwards either `holderOf` or `refusalOf` has the result. Never rejects. */
  check(credential: string): Promise<void> {
    const token = ownText(credential);
    const check =
      this.#checks.get(token) ??
      this.#check(token)
        .catch((error: unknown) => this.#refused.set(token, error, ENTRY_BYTES + token.length))
        .finally(() => this.#checks.delete(token));
    this.#checks.set(token, check);
    return check;
  }

  refusalOf(token: string): unknown {
    return this.#refused.get(token) ?? new JwtRefused("expired", "this JWT is no longer valid: get another");
  }

  async #check(token: string): Promise<void> {
    const signed = this.#signed.get(token);
    if (signed && (await this.#admitInTurn(signed))) return;
    if (this.#isCrowded) await this.#pace.run(() => this.#pace.spend(RULES_IN_TURN / STEPS_IN_TURN));
    const { key } = await this.#deps.issuers.verify(token);
    this.#refused.delete(token);
    await this.#admitInTurn({ token, key });
  }

  get #isCrowded(): boolean {
    return this.#checks.size > STEPS_IN_TURN;
  }

  #admitInTurn(signed: Signed): Promise<boolean> {
    const { token } = signed;
    return new Promise((resolve) =>
      this.#pace.addOrRun(() => {
        const rulesBefore = this.rulesMade;
        this.#known.delete(token);
        this.#signed.set(token, signed, ENTRY_BYTES + token.length);
        resolve(this.holderOf(token) !== null);
        const least = this.#isCrowded ? RULES_IN_TURN / STEPS_IN_TURN : 0;
        this.#pace.spend(Math.max(least, this.rulesMade - rulesBefore - RULES_FREE));
      }),
    );
  }

  #find(token: string, retained: Signed | undefined): Person | null {
    // Looked up each time, so that the LRU cache doesn't evict a token in use.
    const signed = this.#signed.get(token);
    const known = this.#known.get(token);
    if (known && this.#isUpToDate(known)) return known;
    const from = signed ?? known ?? retained;
    return from ? this.#make(from) : null;
  }

  #isValid({ expiresAtMs, keys, key }: Person): boolean {
    return expiresAtMs > this.#deps.env.clock.wallMs() && keys.keys.includes(key);
  }

  #isUpToDate(person: Person): boolean {
    const state = this.#follow();
    if (lookupsOf(person.principal)?.isCurrent === false) return false;
    if (person.changes === this.#changes) return true;
    if (!state) return false;
    const { issuer, roles, principal } = person;
    const basis = basisOf(state, issuer, roles);
    if (basis.some((text, at) => text !== person.basis[at])) return false;
    if (this.#meters.ofPerson(state, { name: principal.name, issuer, roles }) !== principal.meter) return false;
    person.basis = basis;
    person.changes = this.#changes;
    return true;
  }

  #follow(): ControlState | null {
    const [previous, state] = [this.#followed, this.#deps.plane.state];
    if (previous?.issuers !== state?.issuers || previous?.roles !== state?.roles || previous?.limits !== state?.limits)
      this.#changes += 1;
    this.#followed = state;
    return state;
  }

  /** Builds a user's rights from the current configuration. Null if that configuration doesn't admit the token. */
  #make({ token, key }: Signed): Person | null {
    const { env, issuers } = this.#deps;
    const state = this.#follow();
    // Claims take several times the memory of their token, so they are read again.
    const { claims } = readJwt(token);
    const trust = state && unlessRefused(() => issuerOf(claims, state.issuers));
    const keys = trust && issuers.keys.get(trust.issuer);
    if (!state || !trust || !keys) return null;
    const { issuer } = trust;
    const name = nameOf(trust, claims.sub, env.sha256);
    const roles = rolesOf(trust, claims);
    const patterns = roles.flatMap((role) => state.roles.get(role)?.grants ?? []);
    const lookups = new SetLookups(this.#memberships);
    const { grants, shortfalls } = fillIn(patterns, { ...claims, iss: issuer }, lookups.setsWith);
    if (roles.length === 0) shortfalls.push({ grant: null, why: whyNoRole(trust, claims) });
    this.rulesMade += grants.length;
    const meter = this.#meters.ofPerson(state, { name, issuer, roles });
    const principal = lookups.principal(name, grants, meter, true, shortfalls);
    const [basis, expiresAtMs] = [basisOf(state, issuer, roles), endOf(claims, trust)];
    const person = { token, key, issuer, roles, keys, expiresAtMs, principal, basis, changes: this.#changes };
    this.#known.set(token, person, ENTRY_BYTES + token.length + principal.bytes);
    this.#ofPrincipal.set(principal, person);
    return person;
  }
}

/** Returns texts to compare, because a node outside the Raft group parses each state again, so equal roles may be different objects. */
function basisOf({ issuers, roles }: ControlState, issuer: string, roleNames: readonly string[]): string[] {
  return [issuers.get(issuer), ...roleNames.map((role) => roles.get(role)?.grants)].map(textOf);
}

const texts = new WeakMap<object, string>();

function textOf(value: object | undefined): string {
  if (!value) return "";
  const text = texts.get(value) ?? JSON.stringify(value);
  texts.set(value, text);
  return text;
}

function unlessRefused<T>(find: () => T): T | null {
  try {
    return find();
  } catch (error) {
    if (error instanceof JwtRefused) return null;
    throw error;
  }
}
