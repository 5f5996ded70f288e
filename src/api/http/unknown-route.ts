import { ProblemError } from "../../kernel/problem-error.ts";

/** The error for a path without a route. */
export function unknownRoute(): ProblemError {
  const members = { because: "unknown-route" };
  return new ProblemError("not-found", "there is no such call: see /openapi.json", { members });
}
