import { exactText, parseExact } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { TypedColumn } from "../framework/schema-fields.ts";

// Decides the defaults of the columns of `starling table set`. A node replaces a table's whole declaration, so the request must repeat the
// defaults that stay. Pure.

export interface Column extends TypedColumn {
  readonly segment?: number;
  readonly default?: unknown;
}

/** Parses the options `--default NAME=JSON`. The value null stands for no default. */
export function defaultsFrom(options: readonly string[], columns: readonly TypedColumn[]): Map<string, unknown> {
  const defaults = new Map<string, unknown>();
  for (const option of options) {
    const [name, value] = defaultFrom(option);
    if (!columns.some((column) => column.name === name))
      throw new CliError(EXIT.usage, `--default names ${name}, but there is no --column ${name}`);
    if (defaults.has(name)) throw new CliError(EXIT.usage, `--default names ${name} twice`);
    defaults.set(name, value);
  }
  return defaults;
}

function defaultFrom(option: string): [name: string, value: unknown] {
  const [, name = "", json = ""] = /^([^=]+)=(.*)$/s.exec(option) ?? [];
  try {
    return [name, parseExact(json)];
  } catch {
    throw new CliError(
      EXIT.usage,
      `${JSON.stringify(option)} is not a valid default: write name=JSON, such as done=false or 'city="Oslo"'`,
    );
  }
}

/** Gives each column the default that was named for it, or else the one that it has now. */
export function withDefaults(
  columns: readonly Column[],
  named: ReadonlyMap<string, unknown>,
  current: readonly Column[],
): Column[] {
  return columns.map((column) => {
    const value = named.has(column.name) ? named.get(column.name) : keptDefault(column, current);
    return value === null ? column : { ...column, default: value };
  });
}

function keptDefault({ name, type, path }: TypedColumn, current: readonly Column[]): unknown {
  const old = current.find((column) => column.name === name);
  if (old?.default === undefined) return null;
  if (old.type === type && JSON.stringify(old.path) === JSON.stringify(path)) return old.default;
  throw new CliError(
    EXIT.usage,
    `column ${name} has the default ${exactText(old.default)}, and would get another type or path. Add --default ${name}=JSON to set its default, or --default ${name}=null to remove it`,
  );
}
