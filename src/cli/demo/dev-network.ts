import type { ResponseOf } from "../../api/http/response-types.ts";
import { CliError, EXIT, type ExitCode } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";

// Changes the simulated network partitions (cuts), delays and losses between the regions of a dev cluster.

/** The cuts and delays that a node simulates in dev mode. `PUT /v1/dev/network` replaces all of them. */
export type NetworkRules = ResponseOf<"GET /v1/dev/network">;

export type RegionPair = readonly [string, string];

/** Returns `rules` with more pairs of regions cut off from each other. A pair has no direction. */
export function withCuts(rules: NetworkRules, pairs: readonly RegionPair[]): NetworkRules {
  const all = new Map([...rules.cut, ...pairs].map((pair) => [[...pair].sort().join("-"), pair]));
  return { ...rules, cut: [...all.values()] };
}

export interface RulesChange {
  /** The rules that apply now. */
  readonly rules: NetworkRules;
  /** Nodes that did not get the rules, because they are unreachable or unavailable. */
  readonly unreachable: readonly string[];
  /** Nodes that refused the rules, because they are not in dev mode. Any node can join a dev cluster. */
  readonly notInDevMode: readonly string[];
}

const PATH = "/v1/dev/network";

/** Gives all nodes the same new rules, derived from the rules of the first node that responds. Each node cuts its own side. */
export async function changeRules(
  client: NodeClient,
  urls: readonly string[],
  change: (rules: NetworkRules) => NetworkRules,
): Promise<RulesChange> {
  const before = await Promise.all(
    urls.map((url) => orExitCode([EXIT.unreachable, EXIT.notFound], () => client.at(url).get(PATH))),
  );
  const notInDevMode = urls.filter((_url, at) => before[at] === EXIT.notFound);
  const first = before.find((response) => typeof response === "object");
  if (!first) throw noDevNodeError(urls, notInDevMode);
  const rules = change(first);
  const others = urls.filter((url) => !notInDevMode.includes(url));
  const after = await Promise.all(
    others.map((url) =>
      orExitCode([EXIT.unreachable, EXIT.unavailable], () => client.at(url).json("PUT", PATH, rules)),
    ),
  );
  return { rules, unreachable: others.filter((_url, at) => typeof after[at] === "number"), notInDevMode };
}

function noDevNodeError(urls: readonly string[], notInDevMode: readonly string[]): CliError {
  if (notInDevMode.length === 0) return new CliError(EXIT.unreachable, `none of ${urls.join(", ")} responds`);
  return new CliError(
    EXIT.notFound,
    `no reachable node is in dev mode (${notInDevMode.join(", ")}): only nodes in dev mode, such as those of \`starling dev\`, can be cut`,
  );
}

/** Returns the response, or the exit code if the request fails with one of `codes`. */
async function orExitCode<T, Code extends ExitCode>(
  codes: readonly Code[],
  request: () => Promise<T>,
): Promise<T | Code> {
  try {
    return await request();
  } catch (error) {
    const code = error instanceof CliError ? codes.find((candidate) => candidate === error.exitCode) : undefined;
    if (code === undefined) throw error;
    return code;
  }
}
