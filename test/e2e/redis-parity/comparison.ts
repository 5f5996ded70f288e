import { isDeepStrictEqual } from "node:util";
import type { Value } from "../../api/redis/resp.ts";
import { type Command, FIXED_TIMES, TTL_STEP_SECONDS } from "./random-commands.ts";
import type { Client } from "./servers.ts";

// Sends the same commands to Valkey and to a node, and compares the replies in all that the protocol determines.

export interface Difference {
  readonly command: Command;
  readonly valkey: Value;
  readonly starling: Value;
}

export class Comparison {
  readonly differences: Difference[] = [];
  /** How often Valkey has accepted each command. */
  readonly accepted = new Map<string, number>();
  readonly errors: string[] = [];
  commands = 0;

  async run([valkey, starling]: readonly [Client, Client], commands: readonly Command[]): Promise<void> {
    const [expected, actual] = await Promise.all([valkey.pipeline(...commands), starling.pipeline(...commands)]);
    this.commands += commands.length;
    let queued: Command[] = [];
    for (const [at, command] of commands.entries()) {
      const [wanted = null, got = null] = [expected[at], actual[at]];
      if (nameOf(command) === "multi" && wanted === "+OK") queued = [];
      if (wanted === "+QUEUED") queued.push(command);
      if (nameOf(command) === "exec" && Array.isArray(wanted) && Array.isArray(got) && wanted.length === got.length)
        for (const [i, inner] of queued.entries()) this.#compare(inner, wanted[i] ?? null, got[i] ?? null);
      else this.#compare(command, wanted, got);
      if (Array.isArray(wanted) && nameOf(command) === "exec") this.#count("exec");
    }
  }

  /** Iterates to the end at both servers, because their pages differ. */
  async scan(clients: readonly [Client, Client], options: Command): Promise<void> {
    const [valkey = [], starling = []] = await Promise.all(clients.map((client) => scanAll(client, options)));
    // Valkey may return a key twice.
    this.#compare(["scan", "0", ...options], [...new Set(valkey)].sort(), starling.sort());
  }

  #compare(command: Command, valkey: Value, starling: Value): void {
    const name = nameOf(command);
    if (typeof valkey === "string" && /^-[A-Z]+ /.test(valkey)) this.errors.push(valkey);
    else if (valkey !== "+QUEUED") this.#count(name);
    const isSame = isDeepStrictEqual(normalized(command, valkey), normalized(command, starling));
    if (!isSame && !isNear(name, valkey, starling)) this.differences.push({ command, valkey, starling });
  }

  #count(name: string): void {
    this.accepted.set(name, (this.accepted.get(name) ?? 0) + 1);
  }
}

const nameOf = ([name = ""]: Command): string => name.toLowerCase();

async function scanAll(client: Client, options: Command): Promise<Value[]> {
  const keys: Value[] = [];
  let cursor = "0";
  do {
    const [next, page] = (await client.send(["scan", cursor, ...options])) as [string, Value[]];
    keys.push(...page);
    cursor = next;
  } while (cursor !== "0");
  return keys;
}

const UNORDERED = ["keys", "hkeys", "hvals", "smembers", "sunion", "sinter", "sdiff"];

function pairsOf(items: readonly Value[]): string[] {
  return items.flatMap((item, at) => (at % 2 === 0 ? [JSON.stringify([item, items[at + 1]])] : [])).sort();
}

/** Sets and maps of RESP 3 are compared without their order anyway. */
function normalized(command: Command, reply: Value): unknown {
  const name = nameOf(command);
  if (name === "hello" && typeof reply === "object" && reply !== null) {
    const items = reply instanceof Map ? [...reply].flat() : [...reply];
    const isOfServer = (at: number): boolean => ["server", "version", "id", "modules"].includes(String(items[at - 1]));
    return [reply instanceof Map, items.filter((_, at) => !isOfServer(at))];
  }
  // Redis has this sentence, and Valkey doesn't.
  if (typeof reply === "string") return reply.replace(/^(-NOSCRIPT .*) Please use EVAL\.$/, "$1");
  if (!Array.isArray(reply)) return reply;
  if (UNORDERED.includes(name)) return reply.toSorted();
  if (name === "hgetall") return pairsOf(reply);
  if (name === "hscan" && !command.includes("novalues")) return [reply[0], pairsOf(reply[1] as Value[])];
  if (name === "hscan" || name === "sscan") return [reply[0], (reply[1] as Value[]).toSorted()];
  return reply;
}

const UNITS_MS: Readonly<Record<string, number>> = { ttl: 1_000, pttl: 1, expiretime: 1_000, pexpiretime: 1 };

/** The servers run a command at different moments. A time that the client has named must come back exactly. */
function isNear(name: string, valkey: Value, starling: Value): boolean {
  if (name === "time" && Array.isArray(valkey) && Array.isArray(starling))
    return starling.length === 2 && isNear("ttl", Number(valkey[0]), Number(starling[0]));
  const unitMs = UNITS_MS[name];
  if (!unitMs || typeof valkey !== "number" || typeof starling !== "number" || valkey < 0 || starling < 0) return false;
  if (FIXED_TIMES.some((ms) => Math.abs(ms - valkey * unitMs) <= 1_000)) return false;
  return Math.abs(valkey - starling) * unitMs < (TTL_STEP_SECONDS * 1_000) / 10;
}
