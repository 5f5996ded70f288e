import type { ControlState } from "../../control/state.ts";
import { LruMap } from "../../kernel/bounded-map.ts";
import { ownText } from "../../kernel/bytes.ts";
import type { IssuerKeys } from "../../users/issuer-keys.ts";
import type { Verified } from "../../users/issuers.ts";
import { endOf, issuerOf, JwtRefused } from "../../users/jwt.ts";
import { nameOf, rolesOf } from "../../users/person.ts";
import { Principal } from "../call/principal.ts";
import { grantsFor } from "../call/rules.ts";
import type { HttpDeps } from "../deps.ts";
import type { Meters } from "./meters.ts";

/** The characters of all JWTs whose holders are cached: some 20,000 usual tokens. The least used are forgotten. A lasting call uses its
 *  token every few seconds, and ends if that was forgotten. */
const KNOWN_CHARS_MAX = 16 * 2 ** 20;
/** What a cached holder weighs besides its token. */
const HOLDER_CHARS = 256;
/** A refusal is kept from the end of a check until its caller's next step. */
const REFUSED_CHARS_MAX = 2 ** 20;

interface Person extends Verified {
  /** The configuration from which this entry was made. It holds only for that one. */
  readonly state: ControlState;
  readonly keys: IssuerKeys;
  readonly expiresAtMs: number;
  readonly principal: Principal;
}

/** The holders of JWTs. A token's signature is checked once; after that its holder is found without a wait. */
export class Persons {
  readonly #deps: Pick<HttpDeps, "plane" | "world" | "issuers">;
  readonly #meters: Meters;
  readonly #known = new LruMap<string, Person>(KNOWN_CHARS_MAX);
  readonly #refused = new LruMap<string, unknown>(REFUSED_CHARS_MAX);
  /** A page that opens sends several requests at once. They share one check. */
  readonly #checks = new Map<string, Promise<void>>();

  constructor(deps: Pick<HttpDeps, "plane" | "world" | "issuers">, meters: Meters) {
    this.#deps = deps;
    this.#meters = meters;
  }

  /** Null if the token wasn't checked, or is no longer good. */
  holderOf(token: string): Principal | null {
    const { plane, world } = this.#deps;
    let person = this.#known.get(token) ?? null;
    if (person && person.state !== plane.state) person = this.#keep(token, person);
    if (person && person.expiresAtMs > world.clock.wallMs() && person.keys.keys.includes(person.key))
      return person.principal;
    this.#known.delete(token);
    return null;
  }

  /** Checks a token. Afterwards either `holderOf` or `refusalOf` has the result. Never rejects. */
  check(shown: string): Promise<void> {
    const token = ownText(shown);
    const check =
      this.#checks.get(token) ??
      this.#deps.issuers
        .verify(token)
        .then((verified) => {
          this.#refused.delete(token);
          this.#keep(token, verified);
        })
        .catch((error: unknown) => this.#refused.set(token, error, HOLDER_CHARS + token.length))
        .finally(() => this.#checks.delete(token));
    this.#checks.set(token, check);
    return check;
  }

  refusalOf(token: string): unknown {
    return this.#refused.get(token) ?? new JwtRefused("expired", "this JWT is no longer valid: get another");
  }

  /** Gives a person the rights of the present configuration. Null if that doesn't admit the token. */
  #keep(token: string, { claims, key }: Verified): Person | null {
    const { plane, world, issuers } = this.#deps;
    const { state } = plane;
    const issuer = state && unlessRefused(() => issuerOf(claims, state.issuers));
    const keys = issuer && issuers.keys.get(issuer.issuer);
    if (!state || !issuer || !keys) return null;
    const name = nameOf(issuer, claims.sub, world.sha256);
    const roles = rolesOf(issuer, claims);
    const rules = roles.flatMap((role) => state.roles.get(role)?.grants ?? []);
    const meter = this.#meters.ofPerson(state, { name, issuer: issuer.issuer, roles });
    const principal = new Principal(name, grantsFor(rules, { ...claims, iss: issuer.issuer }), meter, true);
    const person = { claims, key, state, keys, expiresAtMs: endOf(claims, issuer), principal };
    this.#known.set(token, person, HOLDER_CHARS + token.length);
    return person;
  }
}

function unlessRefused<T>(find: () => T): T | null {
  try {
    return find();
  } catch (error) {
    if (error instanceof JwtRefused) return null;
    throw error;
  }
}
