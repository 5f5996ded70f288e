// What the client reads in a token. It verifies nothing: nodes do that.

/** Claims that differ between two tokens with the same rights. */
const OF_ONE_TOKEN = /^(?:exp|iat|nbf|jti|uti|aio|rh|fva|nonce|at_hash)$/;

export interface Claims {
  readonly sub?: string;
  readonly iss?: string;
}

/** Returns undefined for a token that is no JWT. */
export function claimsOf(token = ""): Claims | undefined {
  try {
    const bytes = atob((token.split(".")[1] as string).replaceAll("-", "+").replaceAll("_", "/"));
    return JSON.parse(new TextDecoder().decode(Uint8Array.from(bytes, (char) => char.charCodeAt(0))));
  } catch {
    return undefined;
  }
}

/** False if a stream that was opened with one token may show other records than a stream with the other one. */
export function haveSameRights(one: string | undefined, other: string | undefined): boolean {
  const rightsOf = (token = ""): string =>
    JSON.stringify(claimsOf(token) ?? token, (name, value: unknown) => (OF_ONE_TOKEN.test(name) ? undefined : value));
  return one === other || rightsOf(one) === rightsOf(other);
}

/** False if nodes take these tokens for different persons. Other tokens don't say whose they are. */
export function areOfOnePerson(one: string | undefined, other: string | undefined): boolean {
  const [a, b] = [claimsOf(one), claimsOf(other)];
  return a?.sub === b?.sub && a?.iss === b?.iss;
}
