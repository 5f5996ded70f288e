import { KEYS, READ_IF, STRANGE_VARIABLES, VARIABLES } from "./aliases.ts";
import type { SettingName } from "./settings.ts";

// The aliases from other systems that a configuration uses (aliases.ts): what they set, and what to tell whoever wrote them.

type Environment = ReadonlyMap<string, string>;

function areRead(environment: Environment): boolean {
  return environment.get(READ_IF)?.toLowerCase() === "true";
}

/** The values that variables of other systems give our settings. Empty if the environment doesn't say that they are meant for a node. */
export function settingsElsewhere(
  environment: Environment,
): ReadonlyMap<SettingName, { readonly raw: string; readonly from: string }> {
  if (!areRead(environment)) return new Map();
  return new Map(
    Object.entries(VARIABLES).flatMap(([name, variable]) => {
      const value = environment.get(name) ?? "";
      if (value === "" || !("sets" in variable)) return [];
      return [[variable.sets, { raw: variable.as?.(value, environment) ?? value, from: name }]];
    }),
  );
}

export interface NameInUse {
  readonly name: string;
  /** The setting that it is, or what to use instead. */
  readonly here: string;
  readonly isRead: boolean;
}

/** All variables of other systems, with what each is here. */
export const VARIABLES_ELSEWHERE: readonly Omit<NameInUse, "isRead">[] = [
  ...Object.entries(VARIABLES).map(([name, it]) => ({ name, here: "sets" in it ? it.sets : it.instead })),
  ...Object.entries(STRANGE_VARIABLES).map(([name, here]) => ({ name, here })),
];

/** The variables of other systems that are set. */
export function namesInUse(environment: Environment): readonly NameInUse[] {
  const isOn = areRead(environment);
  return VARIABLES_ELSEWHERE.filter(({ name }) => environment.has(name)).map((one) => {
    const variable = VARIABLES[one.name];
    return { ...one, isRead: isOn && variable !== undefined && ("sets" in variable || one.name === READ_IF) };
  });
}

/** What to log at a node's start if some of these variables don't do what somebody may expect; null if all do. */
export function unreadWarning(environment: Environment): string | null {
  const unread = namesInUse(environment).flatMap(({ name, isRead }) => (isRead ? [] : [name]));
  // Programs in Rust have this one for themselves.
  if (unread.every((name) => name === "RUST_LOG")) return null;
  const why = areRead(environment) ? "" : ` (some would be with ${READ_IF}=true)`;
  return `not read from the environment: ${unread.join(", ")}${why}. \`starling config check\` says what to use instead`;
}

/** What a key of a configuration file is here; null if no other system that we know has it. */
export function whatKeyIs(name: string): string | null {
  return KEYS[name.slice(name.lastIndexOf(".") + 1)] ?? null;
}
