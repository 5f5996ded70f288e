import { StarlingError } from "../errors.ts";

let loaded: typeof import("./legacy/wire.ts") | undefined;

/** Loads the code that an ordinary start doesn't run: legacy/ and rare/. A page may be unable to fetch it, so only work that needs a
 *  connection anyway may call this. Such work must change nothing before the call, so that it can be retried as after a network error. */
export async function onDemand(): Promise<NonNullable<typeof loaded>> {
  try {
    loaded ??= await import("./legacy/wire.ts");
    return loaded;
  } catch (cause) {
    throw new StarlingError("no-answer", `a part of the library can't be loaded: ${cause}`, 0);
  }
}
