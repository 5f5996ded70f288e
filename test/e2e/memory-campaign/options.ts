import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import type { CampaignOptions } from "./campaign.ts";
import { loadsOf } from "./plan.ts";
import { MIB } from "./values.ts";

const DEFAULTS = { profile: "256", "first-round": "1", "round-seconds": "15", "dataset-mib": "160" };

export const USAGE: string = `Runs mixes of clients and background work against three nodes with a memory limit.
The exit code is 1 if the campaign fails.
  npm run memory -- --minutes N   start rounds for N minutes
  npm run memory -- --rounds N    run N rounds
      --seed N            (default: a random one)
      --profile 256|512   each node's memory in MiB; 512 adds SQL and documents (default: ${DEFAULTS.profile})
      --loads a,b         draw only from these: ${loadsOf(512).join(", ")}
      --first-round N     leave out the rounds before this one
      --value-bytes N     make no value larger
      --clients N         give no load more clients
      --round-seconds N   how long the clients of a round run (default: ${DEFAULTS["round-seconds"]})
      --dataset-mib N     the size of a set of large records (default: ${DEFAULTS["dataset-mib"]})
      --no-cgroup         sample the nodes' memory, even if cgroups can be created`;

/** Throws if the arguments are invalid. */
export function parseOptions(args: readonly string[]): Omit<CampaignOptions, "print"> {
  const text = { type: "string" } as const;
  const options = {
    ...{ minutes: text, rounds: text, seed: text, profile: text, loads: text, "first-round": text },
    ...{ "value-bytes": text, clients: text, "round-seconds": text, "dataset-mib": text },
    "no-cgroup": { type: "boolean" },
  } as const;
  const values = { ...DEFAULTS, ...parseArgs({ args: [...args], options }).values };
  const count = (name: keyof typeof values): number | undefined => {
    const value = values[name];
    if (value === undefined) return undefined;
    if (/^[1-9]\d{0,14}$/.test(String(value))) return Number(value);
    throw new Error(`--${name} must be a positive whole number, and is "${value}"`);
  };
  const [minutes, rounds, profile] = [count("minutes"), count("rounds"), count("profile")];
  if (minutes === undefined && rounds === undefined) throw new Error("give --minutes or --rounds");
  if (profile !== 256 && profile !== 512) throw new Error(`--profile must be 256 or 512, and is "${profile}"`);
  const loads = values.loads?.split(",");
  const unknown = loads?.find((name) => !loadsOf(profile).includes(name));
  if (unknown !== undefined) throw new Error(`the profile ${profile} has no load "${unknown}"`);
  return {
    seed: count("seed") ?? randomInt(1, 100_000_000),
    profile,
    loads,
    valueBytesMax: count("value-bytes"),
    clientsMax: count("clients"),
    durationMs: 60_000 * (minutes ?? Number.POSITIVE_INFINITY),
    rounds: rounds ?? Number.POSITIVE_INFINITY,
    firstRound: Number(count("first-round")),
    roundMs: 1_000 * Number(count("round-seconds")),
    datasetBytes: MIB * Number(count("dataset-mib")),
    mayUseCgroups: !values["no-cgroup"],
  };
}
