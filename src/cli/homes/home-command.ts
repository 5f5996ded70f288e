import { Command, Option } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { NONE } from "../framework/stored-options.ts";
import { requireConsent } from "../output/consent.ts";
import { formatBytes, formatCount } from "../output/format.ts";
import { awaitBegun } from "../output/unfinished.ts";
import { writeHeaders } from "../records/write-options.ts";
import { type ConfirmOptions, type Consequences, confirm, showConsequences, YES } from "./home-confirm.ts";
import { isNewShard, mustHaveShards, reshardingText, untilResharded } from "./resharding.ts";

type ShardView = HomeView["holders"][number];

type HomeView = ResponseOf<"GET /cluster/homes/{id}">;

type MovedAway = Pick<HomeView, "home" | "movedAway">;

interface SetOptions extends ConfirmOptions {
  readonly regions?: string;
  readonly buckets?: string;
  readonly shards?: string;
  readonly outside?: string;
  readonly together?: string;
  readonly segment?: string;
  readonly wait?: boolean;
  readonly reason?: string;
}

const REASON = ["--reason <text>", "the reason for the change, which is stored with it"] as const;
const DRY_RUN = ["--dry-run", "only check the change, and print which data would leave a region"] as const;
/** Holders create a folder for each shard before the node responds. */
export const SET_MS = 20_000;

/** `starling home`: manages homes, which set the regions that store a bucket and the number of replicas. */
export function homeCommand(): Command {
  return new Command("home")
    .description("keep buckets in some regions, or spread them over more nodes than one disk allows")
    .addCommand(listCommand())
    .addCommand(setCommand())
    .addCommand(removeCommand())
    .addCommand(loadCommand());
}

const pathOf = (home: string): `/cluster/homes/${string}` => `/cluster/homes/${encodeURIComponent(home)}`;

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the homes; for one home, list its shards with their holders")
    .argument("[home]")
    .action(async (home: string | undefined, _options, self: Command) => {
      const context = contextOf(self);
      const { out, client } = context;
      if (home !== undefined) {
        const view = await client.get(pathOf(home));
        out.result(view, () => {
          showShards(context, view);
          showResharding(context, view);
          noteMovedAway(context, view);
          for (const line of view.advice ?? []) out.note(line);
        });
        return;
      }
      const response = await client.get("/cluster/homes");
      out.result(response, () => {
        showHomes(context, response.homes);
        for (const view of response.homes) showResharding(context, view);
        for (const view of response.homes) noteMovedAway(context, view);
        for (const line of response.advice) out.note(line);
      });
    });
  return withExamples(command, ["all of them", "home ls"], ["shard by shard", "home ls eu"]);
}

function showResharding({ out }: Context, view: HomeView): void {
  const text = reshardingText(view);
  if (text !== null) out.line(text);
}

/** A move outlives its bucket and overrides all prefixes. So a later bucket with that name is not in the home that its prefix suggests. */
function noteMovedAway({ out }: Context, { home, movedAway = [] }: MovedAway): void {
  if (movedAway.length === 0) return;
  out.note(
    `these buckets were moved elsewhere, and are not in home ${home}, although they match its prefixes: ${movedAway.join(", ")}. \`starling move BUCKET --to ${home}\` moves one back`,
  );
}

function regionsText({ regions = {} }: HomeView): string {
  return Object.entries(regions)
    .map(([region, copies]) => `${region}=${copies}`)
    .join(",");
}

function bucketsText({ buckets = [], moved }: HomeView): string {
  return [...buckets.map((prefix) => `${prefix}*`), ...moved].join(" ") || "none";
}

function showHomes({ out }: Context, homes: readonly HomeView[]): void {
  out.table(
    ["home", "buckets", "copies", "shards", "outside", "records", "one copy", "state"],
    homes.map((home) => {
      const states = new Set([
        ...(home.resharding ? ["resharding"] : []),
        ...home.holders.map((shardView) => stateText(home, shardView)),
      ]);
      const state = states.size > 1 ? [...states].filter((label) => label !== "equal") : [...states];
      const isCounted = home.holders.every(({ ready }) => ready.length > 0);
      const figures = isCounted ? [formatCount(home.records), formatBytes(home.bytes)] : [null, null];
      return [home.home, bucketsText(home), regionsText(home), home.shards, home.outside, ...figures, state.join(", ")];
    }),
  );
}

function stateText(home: HomeView, { shard, ready, wanted, converged, change }: ShardView): string {
  if (ready.length < wanted && isNewShard(home, shard)) return "new shards are opening";
  if (ready.length === 0) return "no holder is ready";
  if (change) return "holders change";
  if (ready.length < wanted) return "short of copies";
  return converged ? "equal" : "changes are under way";
}

function showShards({ out }: Context, home: HomeView): void {
  const { holders } = home;
  out.table(
    ["shard", "holders", "records", "size", "state"],
    holders.map((shardView) => {
      const { shard, holds, ready, records, bytes, change } = shardView;
      const nodes = holds.map((node) => (ready.includes(node) ? node : `(${node})`)).join(" ");
      const changing = change && `${change.node} is ${change.kind}${change.waits ? `: ${change.waits}` : ""}`;
      return [shard, nodes, formatCount(records), formatBytes(bytes), changing ?? stateText(home, shardView)];
    }),
  );
  if (holders.some(({ holds, ready }) => ready.length < holds.length))
    out.note("Holders in brackets have not recently reported that they are ready.");
}

function setCommand(): Command {
  const command = new Command("set")
    .description("create or change a home; options that you omit keep their values")
    .argument("<home>", "the name of the home")
    .option("--regions <list>", "the number of replicas in each region: eu=3,us=2, or eu=all for every node there")
    .option("--buckets <list>", "the name prefixes of its buckets: eu-,invoices, or none")
    .option(
      "--shards <n>",
      "a power of two, about twice the nodes that a region will ever have; 16 by default for a new home. Changing it reshards the home online",
    )
    .addOption(
      new Option("--outside <how>", "what nodes of other regions do with a request").choices(["send-on", "refuse"]),
    )
    .option("--together <text>", "keys that are equal up to this text share a shard, such as /. It can't change")
    .option(
      "--segment <n>",
      "with --together as the separator, keys share a shard if this segment is equal; 1 by default. It can't change",
    )
    .option(...DRY_RUN)
    .option(...YES)
    .option("--no-wait", "return as soon as a resharding has begun")
    .option(...REASON)
    .action((home: string, options: SetOptions, self: Command) => setHome(contextOf(self), home, options));
  return withExamples(
    command,
    ["keep buckets in the EU", "home set eu --regions eu=3 --buckets eu- --outside refuse"],
    ["more data than fits on one disk", "home set large --regions eu=2,us=2 --buckets events --shards 64"],
    ["keep each tenant in one shard", "home set app --regions eu=3 --buckets app --together / --segment 2"],
    ["more shards for a home that has grown", "home set eu --shards 64"],
    ["preview adding a region", "home set eu --regions eu=3,us=1 --dry-run"],
  );
}

async function setHome(context: Context, home: string, options: SetOptions): Promise<void> {
  const { out, client } = context;
  const [path, request] = [`${pathOf(home)}?timeoutMs=${SET_MS}` as const, requestOf(options)];
  const requestOptions = { headers: writeHeaders(options), stallTimeoutMs: 2 * SET_MS };
  const trial = client.json("PUT", `${path}&dryRun`, request, requestOptions);
  if (options.dryRun) {
    const preview = await trial;
    const what = preview.fromShards ? `go from ${preview.fromShards} to ${options.shards} shards` : "be set so";
    return showTrial(context, `home ${home} can ${what}`, preview);
  }
  await confirm(context, trial, options);
  // Apart from a resharding, a node warns only of backup targets that are shared with other regions.
  const { fromShards, regionChanges, warnings } = await trial;
  if (options.regions !== undefined && !fromShards && regionChanges.length === 0 && warnings.length > 0)
    await requireConsent(options, `backups may take the records of home ${home} out of its regions`);
  const set = await client.json("PUT", path, request, requestOptions);
  if (options.shards !== undefined) mustHaveShards(set, Number(options.shards));
  const waits = set.resharding && options.shards !== undefined && options.wait;
  const resharded =
    waits && (await awaitBegun(out, set, `the resharding of home ${home}`, untilResharded(context, set)));
  const view = resharded ? { ...resharded, warnings: set.warnings, waitingFor: [] } : set;
  const print = (): void => {
    out.line(
      reshardingText(view) ??
        `home ${view.home} has the buckets ${bucketsText(view)}, in ${view.shards} shards with copies ${regionsText(view)}`,
    );
    noteMovedAway(context, view);
  };
  const notReady = view.waitingFor.length > 0 ? `not ready yet: ${view.waitingFor.join(", ")}` : null;
  if (notReady && !view.resharding) out.partial(view, [`home ${home} is set, but these nodes are ${notReady}`], print);
  out.result(view, print);
  if (notReady) out.note(notReady);
}

function showTrial(context: Context, verdict: string, trial: Consequences & MovedAway): void {
  context.out.result(trial, () => {
    context.out.line(`${verdict}; nothing was changed`);
    showConsequences(context, trial);
    noteMovedAway(context, trial);
  });
}

function requestOf({ regions, buckets, shards, outside, together, segment }: SetOptions): object {
  const splitList = (text: string): string[] => text.split(",").flatMap((item) => item.trim() || []);
  if (shards !== undefined && !/^\d{1,6}$/.test(shards))
    throw new CliError(EXIT.usage, "--shards must be a number, such as 16");
  if (segment !== undefined && !/^\d{1,6}$/.test(segment))
    throw new CliError(EXIT.usage, "--segment must be a number, such as 2");
  return {
    ...(regions !== undefined && { regions: copiesOf(splitList(regions)) }),
    // `home ls` prints a star after each prefix.
    ...(buckets !== undefined && {
      buckets: splitList(buckets === NONE ? "" : buckets).map((prefix) => prefix.replace(/\*$/, "")),
    }),
    ...(shards !== undefined && { shards: Number(shards) }),
    ...(outside !== undefined && { outside }),
    ...(together !== undefined && { together: together === NONE ? null : together }),
    ...(segment !== undefined && { segment: Number(segment) }),
  };
}

/** Parses pairs such as `eu=3`. @param option what the user calls the list */
export function copiesOf(pairs: readonly string[], option = "--regions"): Record<string, number | string> {
  const copies = new Map<string, number | string>();
  for (const pair of pairs) {
    const [, region, count] = /^([^=]+)=(\d{1,3}|all)$/.exec(pair) ?? [];
    if (region === undefined || count === undefined)
      throw new CliError(EXIT.usage, `${option} takes a region with its copies, such as eu=3 or eu=all, not ${pair}`);
    if (copies.has(region)) throw new CliError(EXIT.usage, `${option} names ${region} twice`);
    copies.set(region, count === "all" ? count : Number(count));
  }
  return Object.fromEntries(copies);
}

function removeCommand(): Command {
  const command = new Command("rm")
    .description("remove a home that has no records")
    .argument("<home>")
    .option(...DRY_RUN)
    .option(...YES)
    .option(...REASON)
    .action(async (home: string, options: SetOptions, self: Command) => {
      const context = contextOf(self);
      const { out, client } = context;
      const requestOptions = { headers: writeHeaders(options) };
      const trial = client.json("DELETE", `${pathOf(home)}?dryRun`, undefined, requestOptions);
      if (options.dryRun) return showTrial(context, `home ${home} can be removed`, await trial);
      await confirm(context, trial, options);
      await client.request("DELETE", pathOf(home), requestOptions);
      out.result({ home, removed: true }, () => out.line(`home ${home} is removed`));
    });
  return withExamples(command, ["once its buckets are empty", "home rm eu"]);
}

function loadCommand(): Command {
  const command = new Command("load")
    .description("list the busiest shards and keys of the last seconds")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const { shards = [], hotKeys = [] } = await client.get("/cluster/load");
      out.result({ shards, hotKeys }, () => {
        out.table(
          ["shard", "holders", "reads/s", "writes/s", "size"],
          shards.map((load) => [
            load.shard,
            load.holds.join(" "),
            formatCount(load.readsPerSecond ?? 0),
            formatCount(load.writesPerSecond ?? 0),
            formatBytes(load.bytes ?? 0),
          ]),
        );
        if (hotKeys.length === 0) return;
        out.line();
        out.table(
          ["key", "shard", "requests/s, at least"],
          hotKeys.map(({ path, shard, requestsPerSecond }) => [path, shard, formatCount(requestsPerSecond ?? 0)]),
        );
      });
    });
  return withExamples(command, ["where the load is", "home load"]);
}
