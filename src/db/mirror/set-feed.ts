import { ProblemError } from "../../kernel/problem-error.ts";
import type { OpenSetFeed, SetFeed } from "../../security/auth/memberships.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { problemOf } from "../problems.ts";
import type { Router } from "../router/router.ts";
import { OWN } from "../rows/routed-rows.ts";
import { BucketMirror } from "./bucket-mirror.ts";

/** Keeps the index of the sets that roles refer to up to date, from a mirror of their prefix. */
export function openSetFeed(router: Router, ...[bucket, prefix, take]: Parameters<OpenSetFeed>): SetFeed {
  const { everywhere } = router;
  // During a network partition the index keeps its last state.
  const mirror = new BucketMirror(router, bucket, { take, lost: () => {} }, prefix);
  return {
    get refusal(): ProblemError | null {
      try {
        mirror.mustBeServed();
        if (everywhere.replica.owners.destroyed.has(bucket)) everywhere.replica.owners.mustServe(bucket);
        return null;
      } catch (error) {
        const known = problemOf(error);
        if (!known) throw error;
        if (error instanceof ProblemError) return error;
        const { slug, message } = error as { slug: string; message: string };
        return new ProblemError(slug, message, { status: known.problem.status });
      }
    },
    get lagsBehind(): boolean {
      return mirror.hasHome;
    },
    get lastError(): string | null {
      return mirror.trouble;
    },
    async untilLoaded(): Promise<void> {
      // Old data misses membership changes from while this node was down. The holders of a home do this check themselves.
      if (!mirror.hasHome) await mustBeReadable(everywhere);
      await mirror.whole();
    },
    catchUp: (keys, session) => mirror.catchUp(keys, session),
    waitForRead: (options) => mirror.meetTerms({ ...OWN, ...options, caller: OWN.caller }),
    stop: () => mirror.stop(),
  };
}
