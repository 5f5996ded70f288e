// Access to the claims of a JWT, whose shape differs among identity providers.

/** What a token says about its holder. */
export type Claims = Readonly<Record<string, unknown>>;

/** A name with dots leads into objects, unless a claim has that very name. */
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

/** What a claim lists: the elements of a list, the names that are true in an object such as `{ red: true, blue: false }`, or else its
 *  one value. An object with other members describes one thing, so the names of its flags are no list. */
export function elementsOf(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  const members = typeof value === "object" && value !== null ? Object.entries(value) : null;
  if (!members?.every(([, flag]) => typeof flag === "boolean")) return [value];
  return members.flatMap(([name, flag]) => (flag ? [name] : []));
}
