import type { Right, Route } from "../../../src/api/http/handler/route.ts";
import { makeNode } from "./harness.ts";
import { openApp } from "./open-app.ts";

/** The declaration of each call of the API, by method and path. */
export const DECLARED: Readonly<Record<string, Route>> = Object.fromEntries(
  openApp(makeNode().deps)
    .routes.filter(({ isPage }) => !isPage)
    .map((route) => [`${route.method} ${route.path}`, route]),
);

export const RIGHTS: Readonly<Record<string, Right>> = Object.fromEntries(
  Object.entries(DECLARED).map(([name, { right }]) => [name, right]),
);
