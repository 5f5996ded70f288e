import { ProblemError } from "../../core/kernel/problem-error.ts";
import type { OpenSetFeed, SetFeed } from "../../security/auth/memberships.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { problemOf } from "../problems.ts";
import type { Router } from "../router/router.ts";
import { OWN } from "../rows/routed-rows.ts";
import { BucketMirror } from "./bucket-mirror.ts";

/** Feeds the index of the sets that roles name from a mirror of their prefix. */
export function openSetFeed(router: Router, ...[bucket, prefix, take]: Parameters<OpenSetFeed>): SetFeed {
  const { everywhere } = router;
  // In a cut the index keeps what it knows.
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
    get trouble(): string | null {
      return mirror.trouble;
    },
    async whole(): Promise<void> {
      // Old data lacks who has joined or left while this node was down. Holders of a home check that themselves.
      if (!mirror.hasHome) await mustBeReadable(everywhere);
      await mirror.whole();
    },
    catchUp: (keys, session) => mirror.catchUp(keys, session),
    meetTerms: (terms) => mirror.meetTerms({ ...OWN, ...terms, caller: OWN.caller }),
    stop: () => mirror.stop(),
  };
}
