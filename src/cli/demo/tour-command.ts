import { Command } from "commander";
import { positive } from "../framework/arguments.ts";
import { contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import type { ReachableNode } from "../framework/node-discovery.ts";
import { listOwners } from "../framework/node-discovery.ts";
import { withCleanup } from "../framework/signals.ts";
import { formatCount, formatSpan } from "../output/format.ts";
import { orPartial } from "../output/unfinished.ts";
import { REGIONS_MIN } from "./dev-regions.ts";
import { Narrator } from "./narrator.ts";
import { SITES } from "./sites.ts";
import type { TourStage } from "./tour-cities.ts";
import { importRealCities } from "./tour-cities.ts";
import { cutAndWrite, healAndCompare, prepareRecords, settleConflict } from "./tour-conflict.ts";
import { TourNetwork } from "./tour-network.ts";

// `starling tour`: a guided run through a dev cluster, which checks each of its claims.

export function tourCommand(): Command {
  const command = new Command("tour")
    .description(
      "show in a minute what Starling does, on the running dev cluster: real data, a network partition, a conflict",
    )
    .option("--limit <n>", "how many places to import (default: as many as the time allows)")
    .action(async (options: { limit?: string }, self: Command) => {
      const { out, client } = contextOf(self);
      const limit = options.limit === undefined ? null : positive(options.limit, "--limit", 1_000_000);
      const stage = await openStage(client, new Narrator(out));
      const { narrator } = stage;
      narrator.say(
        "Each step names the command that does the same by hand (starling is `npx starling` in the repository).",
      );
      const playing = withCleanup(
        () => play(stage, limit),
        () => restoreNetwork(stage),
      );
      await orPartial(out, { ok: false, claims: narrator.claims }, playing);
      out.result({ ok: true, tookMs: narrator.tookMs, claims: narrator.claims }, () =>
        out.lines([
          "",
          `All ${formatCount(narrator.claims.length)} claims held, in ${formatSpan(narrator.tookMs)}. The records stay: starling kv buckets, starling kv ls tour`,
        ]),
      );
    });
  return withExamples(
    command,
    ["in another terminal than `starling dev`", "tour"],
    ["a short one", "tour --limit 1000"],
  );
}

async function play(stage: TourStage, limit: number | null): Promise<void> {
  await importRealCities(stage, limit);
  await prepareRecords(stage);
  await cutAndWrite(stage);
  await healAndCompare(stage);
  await settleConflict(stage);
}

async function restoreNetwork({ network, narrator }: TourStage): Promise<void> {
  const message = await network.leave();
  if (message !== null) narrator.out.note(message);
}

/** Returns the nodes of the dev cluster. The last region is the one that is cut off. */
async function openStage(client: NodeClient, narrator: Narrator): Promise<TourStage> {
  const rules = await client.request("GET", "/v1/dev/network", { allow: [404] });
  await rules.arrayBuffer();
  const nodes = await listOwners(client);
  const [home, near, far] = ["eu", "us", "ap"].map((region) => nodes.find((node) => node.region === region));
  if (rules.status === 404 || !home || !near || !far)
    throw new CliError(
      EXIT.failed,
      `${client.url} belongs to no dev cluster with eu, us and ap: start one with \`starling dev\``,
    );
  const planned = nodes.filter(({ id }) => SITES.some(({ region }) => region === id));
  if (planned.length > REGIONS_MIN)
    throw new CliError(
      EXIT.failed,
      `this dev cluster has ${planned.length} regions, so writes would go round the tour's cut: run the tour on one that was started without --regions`,
    );
  const stage = [home, near, far] satisfies ReachableNode[];
  const urls = stage.map(({ url }) => url);
  // A leftover cut would make every claim fail for the wrong reason.
  const network = new TourNetwork(client, urls);
  const { notInDevMode } = await network.heal();
  if (notInDevMode.length > 0)
    throw new CliError(
      EXIT.failed,
      `the tour cuts ${far.id} off, and ${notInDevMode.join(", ")} is not in dev mode: run the tour on a separate dev cluster`,
    );
  return { narrator, home, near, far, nodes: stage, urls, network };
}
