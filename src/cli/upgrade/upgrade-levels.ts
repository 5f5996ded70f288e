import type { ResponseOf } from "../../api/http/response-types.ts";
import type { NodeClient } from "../framework/http-client.ts";

// The feature levels that members support, and what follows from them for `starling upgrade finalize`.

/** The answer of `GET /cluster/upgrade`. */
export type UpgradeAnswer = ResponseOf<"GET /cluster/upgrade">;

type Levels = Pick<UpgradeAnswer, "featureLevel" | "knownToAll" | "obstacles">;

export function levelsAt(client: NodeClient): Promise<UpgradeAnswer> {
  return client.get("/cluster/upgrade");
}

export function mayFinalize({ featureLevel, knownToAll }: Levels): boolean {
  return knownToAll > featureLevel;
}

/** One sentence that says whether `starling upgrade finalize` will work. */
export function levelsText(levels: Levels): string {
  const next = mayFinalize(levels)
    ? `all members support level ${levels.knownToAll}: \`starling upgrade finalize\` raises the cluster to it, which can't be undone`
    : levels.obstacles.length === 0
      ? "no member supports a higher level: nothing to finalize"
      : "it stays at this level until all members support a higher one, so `starling upgrade finalize` would be refused";
  return `the cluster is at feature level ${levels.featureLevel}; ${next}`;
}
