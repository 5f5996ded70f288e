import type { ApiToken, Limits } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { ANONYMOUS } from "./principal.ts";
import { Meter } from "./rate-limiter.ts";

/** The size of the LRU cache of meters for tokens and addresses. */
const METERS_MAX = 4_096;
/** The same for users, of whom there are many more. */
const PERSONS_MAX = 65_536;
/** Limits for an address whose requests have no valid token although one is needed. Most of them are refused, but each costs
 *  the node as much as a read. */
export const UNAUTHENTICATED_LIMITS = { reads: 100, writes: 100 } satisfies Limits;

/** Finds the rate limiter (`Meter`) of each caller. The limits are cluster-wide settings, but each node counts only its own requests. */
export class Meters {
  readonly #isBounded: () => boolean;
  readonly #known = new LruMap<string, Meter>(METERS_MAX);
  readonly #persons = new LruMap<string, Meter>(PERSONS_MAX);

  /** @param isBounded whether callers without a token have limits even if none are configured */
  constructor(isBounded: () => boolean) {
    this.#isBounded = isBounded;
  }

  /** The meter of a token's holder. Limits for its label replace those of its roles. If several roles have limits, the lowest
   *  ones count. */
  of(state: ControlState, { token, label, roles }: Pick<ApiToken, "token" | "label" | "roles">): Meter | null {
    const name = label || token;
    const own = state.limits.get(name);
    const ofRoles = roles.flatMap((role) => state.limits.get(role) ?? []);
    return this.#meter(`token ${name}`, JSON.stringify(name), own ? [own] : ofRoles);
  }

  /** The meter of one user, shared by all of that user's tokens. Limits for the user's name replace those for `ISSUER:*`, which in turn
   *  replace those of the roles. */
  ofPerson(state: ControlState, person: { name: string; issuer: string; roles: readonly string[] }): Meter | null {
    const { name, issuer, roles } = person;
    const own = state.limits.get(name) ?? state.limits.get(`${issuer}:*`);
    const all = own ? [own] : roles.flatMap((role) => state.limits.get(role) ?? []);
    return this.#meter(name, JSON.stringify(name), all, this.#persons);
  }

  /** The meter of the requests of an address that have no valid token. Those with a valid token never count here. */
  ofUnauthenticated(state: ControlState | null, from: string): Meter | null {
    const limits = state?.limits.get(ANONYMOUS) ?? (this.#isBounded() ? UNAUTHENTICATED_LIMITS : null);
    return limits && this.#meter(`from ${from}`, `${from || "an address"} without a token`, [limits]);
  }

  #meter(key: string, who: string, all: readonly Limits[], meters = this.#known): Meter | null {
    if (all.length === 0) return null;
    const limits = all.reduce(least);
    const known = meters.get(key);
    if (known) {
      known.limits = limits;
      return known;
    }
    const meter = new Meter(who, limits);
    meters.set(key, meter, 1);
    return meter;
  }
}

function least(a: Limits, b: Limits): Limits {
  const names = ["reads", "writes", "streams", "bytes", "connections"] as const;
  return Object.fromEntries(
    names.flatMap((name) => {
      const set = [a[name], b[name]].filter((value) => value !== undefined);
      return set.length === 0 ? [] : [[name, Math.min(...set)]];
    }),
  );
}
