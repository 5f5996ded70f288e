import type { ValueParser } from "./value-parsers.ts";

// The declaration of a setting, shared by the tables of settings.

/** One key of the configuration. `fallback` is written as a user would write it. It is null if the value is derived from others
 *  (`derived` says how). */
export interface Setting<T> {
  readonly kind: ValueParser<T>;
  readonly fallback: string | null;
  readonly about: string;
  readonly derived?: string;
  /** A running node takes over a new value (src/runtime/config/reload.ts). All other settings need a restart. */
  readonly isLive?: true;
}

export function setting<T>(kind: ValueParser<T>, fallback: string, about: string): Setting<T> {
  return { kind, fallback, about };
}

/** Only for settings that every part of a node reads each time it needs them. */
export function live<T>(kind: ValueParser<T>, fallback: string, about: string): Setting<T> {
  return { kind, fallback, about, isLive: true };
}

export function optional<T>(kind: ValueParser<T>, about: string, derived: string): Setting<T | null> {
  const { parse, show } = kind;
  return { kind: { parse, show: (value) => (value === null ? "" : show(value)) }, fallback: null, about, derived };
}
