import { ARROWS } from "./arrows.ts";

const isUnder = (path: string, name: string): boolean => path === name || path.startsWith(`${name}/`);

/** The part a file belongs to; null for files that are in none. */
export function partOf(path: string): string | null {
  const names = Object.keys(ARROWS).filter((name) => isUnder(path, name));
  return names.sort((a, b) => b.length - a.length)[0] ?? null;
}

/** May `from` import `to`? */
export function isAllowed(from: string, to: string, typeOnly: boolean): boolean {
  const part = partOf(from);
  const target = partOf(to);
  if (part === null || target === null) return false;
  if (part === target) return true;
  const typesWillDo = typeOnly || from.endsWith(".test-kit.ts");
  const listed = (ARROWS[part] ?? [])
    .filter((entry) => typesWillDo || !entry.startsWith("type "))
    .map((entry) => entry.replace("type ", ""))
    .filter((name) => isUnder(to, name));
  // A part inside a listed folder (the real World in the World's) is listed by its own name; tests and benches reach in.
  return part === "test" || part === "bench" ? listed.length > 0 : listed.some((name) => isUnder(name, target));
}
