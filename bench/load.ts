import { nth, progress } from "./plan.ts";

// Ways to put servers under load, whichever program generates it.

export interface Measured {
  readonly requests: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** Sends requests for so long. Each connection waits for an answer before its next request. Throws if any request fails. */
export type Load = (seconds: number) => Promise<Measured>;

const WARM_UP_STEP_SECONDS_MAX = 10;

/** Sends at least so many requests, and returns the last measurement. */
export async function warmUp(load: Load, requests: number): Promise<Measured> {
  let last = await load(1);
  for (let left = requests - last.requests; left > 0; left -= last.requests) {
    // A server gets faster while it warms up, so the last rate would make a step too long.
    const seconds = Math.min(WARM_UP_STEP_SECONDS_MAX, Math.ceil(left / last.perSecond / 2));
    last = await load(seconds);
    if (last.requests === 0) throw new Error(`no request was answered within ${seconds} s`);
  }
  return last;
}

export interface Turns {
  readonly turns: number;
  readonly turnSeconds: number;
}

/** Runs one load at a time, in short turns, so that a slow minute of the machine falls on all. Returns the turns of each load. */
export async function inTurns(
  what: string,
  loads: readonly Load[],
  { turns, turnSeconds }: Turns,
): Promise<Measured[][]> {
  const all = loads.map((load) => ({ load, seen: [] as Measured[] }));
  for (let turn = 0; turn < turns; turn++) {
    progress(`${what}: ${nth("turn", turn, turns)}`);
    // Nobody is always the first.
    for (const { load, seen } of turn % 2 === 0 ? all : all.toReversed()) seen.push(await load(turnSeconds));
  }
  return all.map(({ seen }) => seen);
}

/** Warms up both servers. Returns the rate of the first beside that of the second, for each turn. */
export async function shares(of: Load, beside: Load, sizes: Turns & { readonly warmUp: number }): Promise<number[]> {
  progress(`warming up with ${sizes.warmUp} PUTs at each node`);
  await Promise.all([of, beside].map((load) => warmUp(load, sizes.warmUp)));
  const [first = [], second = []] = await inTurns("PUTs", [of, beside], sizes);
  return first.map(({ perSecond }, turn) => perSecond / (second[turn]?.perSecond ?? Number.NaN));
}

export function atOnce(loads: readonly Load[], seconds: number): Promise<Measured[]> {
  return Promise.all(loads.map((load) => load(seconds)));
}

/** Several loads at the same time, as one. Its latencies are those of the slowest. */
export function together(loads: readonly Load[]): Load {
  return async (seconds) => {
    const all = await atOnce(loads, seconds);
    return {
      requests: all.reduce((sum, { requests }) => sum + requests, 0),
      perSecond: all.reduce((sum, { perSecond }) => sum + perSecond, 0),
      p50Ms: Math.max(...all.map(({ p50Ms }) => p50Ms)),
      p99Ms: Math.max(...all.map(({ p99Ms }) => p99Ms)),
    };
  };
}
