// The values of a local store as text. It is JSON, in which `{"$": KIND, "v": …}` stands for what JSON can't hold.

type Tagged =
  | { readonly $: "undefined" }
  | { readonly $: "number"; readonly v: string }
  | { readonly $: "map" | "object"; readonly v: [string, unknown][] };

/** Throws for anything but JSON values, undefined, all numbers, and Maps. Remove `files` from an edit first. */
export function encode(value: unknown): string {
  return JSON.stringify(value, function (this: Record<string, unknown>, name: string): unknown {
    // The second argument has been through `toJSON`, which would hide a Date.
    const one = this[name];
    if (one === undefined) return { $: "undefined" };
    if (Object.is(one, -0)) return { $: "number", v: "-0" };
    if (typeof one === "number") return Number.isFinite(one) ? one : { $: "number", v: String(one) };
    if (one === null || typeof one === "string" || typeof one === "boolean" || Array.isArray(one)) return one;
    if (one instanceof Map) return { $: "map", v: [...one] };
    if (typeof one !== "object" || Object.getPrototypeOf(Object.getPrototypeOf(one) ?? one))
      throw new TypeError(`${JSON.stringify(name)} is a ${one.constructor?.name}, which a copy can't store`);
    // An application's own value may look like a tag.
    return "$" in one ? { $: "object", v: Object.entries(one) } : one;
  });
}

export function decode(text: string): unknown {
  const value: unknown = JSON.parse(text);
  // Most blocks of records have no tag, and need no second pass.
  return text.includes('{"$":') ? untagged(value) : value;
}

function untagged(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  const members = value as Record<string, unknown>;
  for (const name of Object.keys(members)) members[name] = untagged(members[name]);
  if (!("$" in value)) return value;
  const tagged = value as Tagged;
  if (tagged.$ === "undefined") return undefined;
  if (tagged.$ === "number") return Number(tagged.v);
  return tagged.$ === "map" ? new Map(tagged.v) : Object.fromEntries(tagged.v);
}
