import { createHash } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:net";
import { type Processes, settle, usageOf } from "./cost.ts";
import type { Figure } from "./machine.ts";
import { nth, progress } from "./plan.ts";
import { CONNECTIONS } from "./wrk.ts";

// The part of the benchmark `redis` that compares a rate limiter's script with the same commands in MULTI.

/** The calls of rate-limiter-flexible's script. */
const LIMITER = `redis.call('set', KEYS[1], 0, 'EX', ARGV[2], 'NX')
local consumed = redis.call('incrby', KEYS[1], ARGV[1])
local ttl = redis.call('pttl', KEYS[1])
if ttl == -1 then redis.call('expire', KEYS[1], ARGV[2]) ttl = 1000 * ARGV[2] end
return {consumed, ttl}`;
const SHA = createHash("sha1").update(LIMITER).digest("hex");

const command = (...words: string[]): string =>
  `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;

const LOADS: Readonly<Record<string, (user: number) => string>> = {
  "in MULTI": (user) =>
    ["MULTI", `SET m:${user} 0 EX 3600 NX`, `INCRBY m:${user} 1`, `PTTL m:${user}`, "EXEC"]
      .map((line) => command(...line.split(" ")))
      .join(""),
  "as a script": (user) => command("EVALSHA", SHA, "1", `s:${user}`, "1", "3600"),
};

/** The replies of both loads end with the count and the TTL. */
const END = /:\d+\r\n:\d+\r\n$/;

async function send(port: number, requests: number, requestOf: (at: number) => string): Promise<void> {
  let sent = 0;
  const runClient = async (): Promise<void> => {
    const socket = connect({ host: "127.0.0.1", port, noDelay: true }).setEncoding("latin1");
    while (sent < requests) {
      socket.write(requestOf(sent++));
      for (let reply = ""; !END.test(reply);) {
        reply += (await once(socket, "data"))[0];
        if (/^-/m.test(reply)) throw new Error(`a limiter's request was refused: ${reply}`);
      }
    }
    socket.destroy();
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, runClient));
}

interface Sizes {
  readonly keys: number;
  readonly requests: number;
  readonly turns: number;
  readonly settleSeconds: number;
}

/** The two loads take turns at one node. The first turn of each only warms it up. */
export async function compareLimiters(node: Processes, port: number, sizes: Sizes): Promise<Figure[]> {
  await send(port, 1, () => command("EVAL", LIMITER, "1", "s:0", "1", "3600"));
  const loads = Object.entries(LOADS).map(([name, requestOf]) => ({ name, requestOf, us: 0 }));
  for (let turn = 0; turn <= sizes.turns; turn++) {
    progress(`a limiter: ${nth("turn", turn, sizes.turns + 1)}`);
    for (const load of loads) {
      const beforeUs = usageOf(node).processorUs;
      await send(port, sizes.requests, (at) => load.requestOf(at % sizes.keys));
      await settle([node], sizes.settleSeconds);
      if (turn > 0) load.us += (usageOf(node).processorUs - beforeUs) / sizes.requests / sizes.turns;
    }
  }
  const [multiUs = 0, scriptUs = 0] = loads.map(({ us }) => us);
  return [
    ...loads.map(({ name, us }): Figure => ({ name: `a limiter ${name}: CPU time`, value: us, unit: "µs" })),
    {
      name: "a limiter as a script: CPU time relative to MULTI",
      value: scriptUs / multiUs,
      unit: "×",
      aim: { atMost: 1.5 },
    },
  ];
}
