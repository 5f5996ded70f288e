import { LivesElsewhere } from "../../../db/sql/api.ts";
import { postQuery } from "../sql/query.ts";
import type { Subject, Way } from "./rule.ts";

/** Statements find their keepers below the HTTP API (src/db/sql/homes). This way adds the addresses of the nodes inside to a 421. */
const query: Way = (calls, { call }) =>
  postQuery(calls.api, call).catch((error: unknown) => {
    if (error instanceof LivesElsewhere) calls.router.mustBeAllowed(error, call);
    throw error;
  });

export const QUERIES: Subject = { ways: () => ({ "post /v1/query": query }) };
