// The assertions of the checks.

/** Compares deeply. A member that is undefined equals one that is absent. */
export function same(found: unknown, wanted: unknown, where: string): void {
  if (Object.is(found, wanted)) return;
  if (kindOf(found) !== kindOf(wanted) || typeof wanted !== "object")
    throw new Error(`${where} is ${textOf(found)}, and should be ${textOf(wanted)}`);
  if (wanted instanceof Map) same([...(found as Map<unknown, unknown>)], [...wanted], where);
  if (Array.isArray(wanted)) same((found as unknown[]).length, wanted.length, `the length of ${where}`);
  const [has, wants] = [new Map(Object.entries(found as object)), new Map(Object.entries(wanted as object))];
  for (const name of new Set([...has.keys(), ...wants.keys()]))
    same(has.get(name), wants.get(name), `${where}.${name}`);
}

export async function rejects(work: () => Promise<unknown>, what: string): Promise<void> {
  try {
    await work();
  } catch {
    return;
  }
  throw new Error(`${what} succeeded, and should reject`);
}

function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

function textOf(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value.slice(0, 80));
  return typeof value === "object" ? kindOf(value) : String(value);
}
