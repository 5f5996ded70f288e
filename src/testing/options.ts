// Checks the arguments of tests, many of which no compiler has seen.

import type { Configuration } from "../client/app/configuration.ts";
import type { Declared, Region } from "./types.ts";

export const REGIONS: readonly Region[] = ["eu", "us", "ap"];

export function checkRegion(region: Region): void {
  if (!REGIONS.includes(region))
    throw new TypeError(`there is no region ${JSON.stringify(region)}: the regions are ${REGIONS.join(", ")}`);
}

export function checkOptions(call: string, options: object, names: readonly string[]): void {
  const known = `{ ${names.join(", ")} }`;
  if (!isObject(options)) throw new TypeError(`${call} takes its options as an object: ${known}`);
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) throw new TypeError(`${call} has no option ${unknown}: it takes ${known}`);
}

export function configurationOf(app: Declared | Configuration): Configuration {
  if (!isObject(app)) throw new TypeError("expected the result of defineApp, or a configuration");
  return "configuration" in app && typeof app.configuration === "function"
    ? app.configuration()
    : (app as Configuration);
}

export function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
