// Access to the claims of a JWT, whose shape differs among identity providers.

/** What a token says about its holder. */
export type Claims = Readonly<Record<string, unknown>>;

/** Looks up a claim. A dotted name is a path into nested objects, unless a claim has exactly that name. */
export function claimOf(claims: Claims, name: string): unknown {
  if (Object.hasOwn(claims, name)) return claims[name];
  let value: unknown = claims;
  for (const step of name.split(".")) {
    if (typeof value !== "object" || value === null || Array.isArray(value) || !Object.hasOwn(value, step))
      return undefined;
    value = (value as Claims)[step];
  }
  return value;
}

/** Reads a claim as a list: an array's elements, the names that are true in an object such as `{ red: true, blue: false }`, or else the
 *  single value. An object with non-boolean members counts as a single value. */
export function elementsOf(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  const members = typeof value === "object" && value !== null ? Object.entries(value) : null;
  if (!members?.every(([, flag]) => typeof flag === "boolean")) return [value];
  return members.flatMap(([name, flag]) => (flag ? [name] : []));
}
