import type { Sizes } from "../catalog.ts";
import { median, percentile } from "../machine.ts";
import { sleep } from "../member.ts";
import { progress } from "../plan.ts";
import { newKey } from "../workloads.ts";
import { CATCH_UP_MS, checkNoBypass, checkNoneMissing } from "./checks.ts";
import { type ClientOptions, has, POLL_MS, RegionalClient, type Timing } from "./client.ts";
import { type Deployment, serverIn, urlsFrom } from "./deployment.ts";
import { faultsIn } from "./faults.ts";
import { CITIES, nearestFirst, REGIONS } from "./geography.ts";
import type { DelayingProxy } from "./proxy.ts";
import type { Latency, Outcome } from "./report.ts";

// The steps that each system goes through, with a client for each of its modes in each region.

type Size = Sizes<"wan">;

export async function trial(proxy: DelayingProxy, deployment: Deployment, size: Size): Promise<Outcome[]> {
  const say = (step: string): void => progress(`${deployment.modes.map(({ name }) => name).join(" and ")}: ${step}`);
  const all = await clientsOf(proxy, deployment);
  await deployment.settle();
  say("without faults");
  const calm = await withOpened(all, (clients) => load(clients, size.perSecond, size.seconds));
  say("the time until the other regions see a write");
  const measured: Omit<Outcome, "succeeded" | "acknowledged">[] = [];
  for (const [i, options] of all.entries())
    measured.push(latenciesOf(options, calm[i] ?? [], await sightings(deployment, options, size.sightings)));
  const faults = faultsIn(size.faultRegions);
  const shares: number[][] = [];
  for (const fault of faults) {
    say(fault.name);
    const timings = await withOpened(all, async (clients) => {
      const end = await fault.begin(proxy, deployment);
      return load(clients, size.perSecond, size.faultSeconds).finally(end);
    });
    shares.push(timings.map((own) => own.filter(Boolean).length / own.length));
    await deployment.settle();
  }
  say("looking for each acknowledged write at each server");
  await checkNoneMissing(
    deployment,
    all.flatMap(({ acknowledged }) => acknowledged),
  );
  return measured.map((outcome, i) => ({
    ...outcome,
    succeeded: Object.fromEntries(faults.map(({ name }, k) => [name, shares[k]?.[i] ?? Number.NaN])),
    acknowledged: all[i]?.acknowledged.length ?? 0,
  }));
}

async function clientsOf(proxy: DelayingProxy, deployment: Deployment): Promise<ClientOptions[]> {
  const { modes, writable } = deployment;
  const clients = modes.flatMap((mode) =>
    REGIONS.map(async (region) => {
      const urls = await urlsFrom(region, proxy, deployment);
      return { region, mode, writable, urls, acknowledged: [] };
    }),
  );
  return Promise.all(clients);
}

/** Each step has new connections, so that none is left over from a server that was killed. */
async function withOpened<T>(
  all: readonly ClientOptions[],
  use: (clients: RegionalClient[]) => Promise<T>,
): Promise<T> {
  const clients = all.map((options) => new RegionalClient(options));
  try {
    await Promise.all(clients.map((client) => client.open()));
    return await use(clients);
  } finally {
    for (const client of clients) client.close();
  }
}

/** Each write starts at its time, whether the earlier ones have ended or not. The clients take turns. */
function load(
  clients: readonly RegionalClient[],
  perSecond: number,
  seconds: number,
): Promise<(Timing | undefined)[][]> {
  const loadOf = (client: RegionalClient, turn: number): Promise<(Timing | undefined)[]> =>
    Promise.all(
      Array.from({ length: perSecond * seconds }, async (_, n) => {
        await sleep((1_000 * (n + turn / clients.length)) / perSecond);
        return client.writeAndRead();
      }),
    );
  return Promise.all(clients.map(loadOf));
}

/** Returns the times from sending a write until both other regions show it. Polling is costly, so it has its own step. */
async function sightings(deployment: Deployment, options: ClientOptions, count: number): Promise<number[]> {
  const others = nearestFirst(options.region).slice(1);
  const observers = await Promise.all(others.map((region) => deployment.observe(serverIn(deployment, region).url)));
  const once = async (client: RegionalClient): Promise<number> => {
    const [key, startMs] = [newKey(), performance.now()];
    const written = client.writeAndRead(key);
    for (const observer of observers)
      while (!(await has(observer, key))) {
        if (performance.now() > startMs + CATCH_UP_MS) throw new Error(`${options.mode.name} doesn't replicate`);
        await sleep(POLL_MS);
      }
    const visibleMs = performance.now() - startMs;
    await written;
    return visibleMs;
  };
  try {
    return await withOpened([options], async ([client]) => {
      const timesMs: number[] = [];
      while (timesMs.length < count) timesMs.push(await once(client as RegionalClient));
      return timesMs;
    });
  } finally {
    for (const observer of observers) observer.close();
  }
}

function latenciesOf(
  { mode, region }: ClientOptions,
  calm: readonly (Timing | undefined)[],
  visibleMs: readonly number[],
): Omit<Outcome, "succeeded" | "acknowledged"> {
  const timings = calm.filter((timing) => timing !== undefined);
  const writesMs = timings.map(({ writeMs }) => writeMs);
  checkNoBypass(mode, region, { writesMs, visibleMs });
  const latencyOf = (timesMs: number[]): Latency => ({ p50Ms: median(timesMs), p99Ms: percentile(timesMs, 0.99) });
  return {
    system: mode.name,
    city: CITIES[region],
    write: latencyOf(writesMs),
    read: latencyOf(timings.map(({ readMs }) => readMs)),
    visibleMs: median(visibleMs),
    failedWithoutFault: calm.length - timings.length,
  };
}
