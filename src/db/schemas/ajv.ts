import type { Ajv, CodeKeywordDefinition, _ as code } from "ajv";
import type { FormatsPlugin } from "ajv-formats";
// bin/bundle.mjs removes the next line, so that the bundler follows the calls of `require`.
import { requireAjv as require } from "../../package.ts";

// Loads Ajv when the first schema is compiled, so that a program without schemas never does. `import()` would not do, because a write is
// checked inside its transaction, which can't wait.

export type Draft = "draft-07" | "2020-12";

export interface AjvLibrary {
  readonly classes: Readonly<Record<Draft, typeof Ajv>>;
  readonly code: typeof code;
  readonly formats: FormatsPlugin;
}

export type { ErrorObject, Options, ValidateFunction } from "ajv";
export type { FormatName } from "ajv-formats";
export type { Ajv, CodeKeywordDefinition };

export function loadAjv(): AjvLibrary {
  const { Ajv, _ } = require("ajv");
  const { Ajv2020 } = require("ajv/dist/2020.js");
  return { classes: { "draft-07": Ajv, "2020-12": Ajv2020 }, code: _, formats: require("ajv-formats") };
}
