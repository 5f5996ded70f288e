import { LivesElsewhere } from "../../../db/sql/api.ts";
import { postQuery } from "../sql/query.ts";
import type { Rule, Rules } from "./rule.ts";

/** Statements find their keepers below the HTTP API (src/db/sql/homes). This rule adds the addresses of the nodes inside to a 421. */
const query: Rule = (proxy, { call }) =>
  postQuery(proxy.api, call).catch((error: unknown) => {
    if (error instanceof LivesElsewhere) proxy.router.mustBeAllowed(error, call);
    throw error;
  });

export const QUERIES: Rules = { "post /v1/query": query };
