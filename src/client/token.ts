import { fromBase64 } from "./headers.ts";

// Reads and compares the claims of JWTs. The client verifies nothing: nodes do that.

/** Claims that differ between two tokens with the same rights. */
const PER_TOKEN_CLAIMS = /^(?:exp|iat|nbf|jti|uti|aio|rh|fva|nonce|at_hash)$/;

export interface Claims {
  readonly sub?: string;
  readonly iss?: string;
}

/** Returns undefined for a token that is not a JWT. */
export function claimsOf(token = ""): Claims | undefined {
  try {
    const bytes = fromBase64((token.split(".")[1] as string).replaceAll("-", "+").replaceAll("_", "/"));
    return JSON.parse(new TextDecoder().decode(bytes));
  } catch {
    return undefined;
  }
}

/** False if a stream that was opened with one token may show other records than a stream with the other one. */
export function haveSameRights(one: string | undefined, other: string | undefined): boolean {
  const rightsOf = (token = ""): string =>
    JSON.stringify(claimsOf(token) ?? token, (name, value: unknown) =>
      PER_TOKEN_CLAIMS.test(name) ? undefined : value,
    );
  return one === other || rightsOf(one) === rightsOf(other);
}

/** False if the tokens belong to different users. A token that is not a JWT doesn't reveal its user. */
export function areOfOnePerson(one: string | undefined, other: string | undefined): boolean {
  const [a, b] = [claimsOf(one), claimsOf(other)];
  return a?.sub === b?.sub && a?.iss === b?.iss;
}
