// The features that a local store needs from the JavaScript runtime. Without one of them, the local store would just
// appear to be offline.

import { StarlingError } from "../../errors.ts";
import type { Options } from "../../transport.ts";

const NEEDS: Readonly<Record<string, () => unknown>> = {
  "crypto.getRandomValues": () => crypto.getRandomValues(new Uint8Array(1)),
  // The reason distinguishes a refused token from a lost connection.
  "AbortController with signal.reason": () => {
    const end = new AbortController();
    end.abort("why");
    return end.signal.reason === "why";
  },
  "TextDecoder with the option stream": () => new TextDecoder().decode(Uint8Array.of(0xc3), { stream: true }) === "",
  TextEncoder: () => new TextEncoder().encode("é").length === 2,
  ReadableStream: () => new ReadableStream().getReader(),
  URLSearchParams: () => `${new URLSearchParams({ a: "&" })}` === "a=%26",
  atob: () => atob("YQ") === "a",
  "Array.prototype.findLast": () => [1].findLast(Boolean),
};

/** Throws `unsupported`, with the names of all missing features. */
export function checkRuntime({ fetch: send = globalThis.fetch }: Pick<Options, "fetch"> = {}): void {
  const missing = Object.entries(NEEDS).flatMap(([name, probe]) => (works(probe) ? [] : [name]));
  // React Native's own fetch is whatwg-fetch, which has this property. It resolves only at the end of a body, and a feed never ends.
  if (!send || Reflect.get(send, "polyfill"))
    missing.push("a fetch with streamed bodies (give `connect` one, such as that of expo/fetch)");
  if (missing.length > 0)
    throw new StarlingError("unsupported", `a copy needs what this JavaScript lacks: ${missing.join(", ")}`, 0);
}

function works(probe: () => unknown): boolean {
  try {
    return Boolean(probe());
  } catch {
    return false;
  }
}
