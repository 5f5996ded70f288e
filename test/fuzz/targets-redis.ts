import { isDeepStrictEqual } from "node:util";
import { CommandReader, type Words } from "../../src/api/redis/command-reader.ts";
import { globOf } from "../../src/api/redis/glob.ts";
import { ReplyError } from "../../src/api/redis/replies.ts";
import { type Rng, seededRng } from "../../src/kernel/rng.ts";
import type { Env } from "../../src/runtime/env/env.ts";
import { ONE_NODE } from "../api/redis/cluster.ts";
import { decodeReply, encodeCommand, type Value } from "../api/redis/resp.ts";
import { RandomCommands } from "../e2e/redis-parity/random-commands.ts";
import { settingsOf } from "../runtime/config/settings-of.ts";
import { SimCluster } from "../sim/cluster.ts";
import { founded } from "../sim/homes.ts";
import { hashBytes } from "../sim/trace.ts";
import { mutateBytes, pick } from "./mutate.ts";
import { claim, type Target } from "./target.ts";

const bytesOf = (binary: string): Uint8Array => new Uint8Array(Buffer.from(binary, "latin1"));
const encoded = (commands: readonly Words[]): Uint8Array => new Uint8Array(Buffer.concat(commands.map(encodeCommand)));

const INLINE = [
  'SET k "a \\x41\\n\\" b" EX 100\r\nGET k\n\r\nECHO \'it\\\'s\'x""\r\n',
  "HELLO 3 AUTH user token SETNAME me\r\nCLIENT SETINFO lib-name x\r\nINFO\r\nSCAN 0 MATCH [^a-c]*\\? COUNT 5 TYPE hash\r\n",
  "MULTI\r\nHINCRBY h f 5\r\nSADD s a b\r\nHGETALL h\r\nEXEC\r\n*0\r\n*-1\r\nLPUSH l a\r\nQUIT\r\nPING\r\n",
];

const someCommands = (rng: Rng): Words[] => new RandomCommands(rng, [0, 1]).some(8).slice(0, 24);
const seeds = (): Uint8Array[] => [
  ...INLINE.map(bytesOf),
  ...[1, 2, 3].map((n) => encoded(someCommands(seededRng(n)))),
];

/** Well-formed commands, some of whose words are changed. */
function withOddWords(rng: Rng): Uint8Array {
  const commands = someCommands(rng);
  const odd = (word: string): string =>
    rng.below(2) === 0 ? pick(rng, commands.flat()) : Buffer.from(mutateBytes(rng, [bytesOf(word)])).toString("latin1");
  return encoded(commands.map((words) => words.map((word) => (rng.below(8) === 0 ? odd(word) : word))));
}

/** The input in chunks of random sizes, which depend only on the input. */
function* chunksOf(input: Uint8Array): Generator<Uint8Array> {
  const rng = seededRng(hashBytes(input) >>> 0);
  const sizeMax = pick(rng, [1, 3, 20, 500]);
  for (let at = 0, end = 0; at < input.length; at = end) {
    end = at + 1 + rng.below(sizeMax);
    yield input.slice(at, end);
  }
}

function read(chunks: Iterable<Uint8Array>, bytesMax: number): { commands: Words[]; error: string | null } {
  const [reader, commands] = [new CommandReader(), [] as Words[]];
  try {
    for (const chunk of chunks) {
      reader.push(chunk);
      for (let words = reader.next(bytesMax); words; words = reader.next(bytesMax)) commands.push(words);
    }
    return { commands, error: null };
  } catch (error) {
    if (!(error instanceof ReplyError)) throw error;
    return { commands, error: error.message };
  }
}

function parseCommands(input: Uint8Array): boolean {
  const whole = read([input], 2_048);
  claim(isDeepStrictEqual(read(chunksOf(input), 2_048), whole), "is read in another way when it comes in chunks");
  const again = read([encoded(whole.commands)], Number.POSITIVE_INFINITY);
  claim(isDeepStrictEqual(again, { commands: whole.commands, error: null }), "changes when it is sent again");
  return whole.error === null;
}

function parsePattern(input: Uint8Array): boolean {
  const pattern = Buffer.from(input).toString("latin1");
  try {
    const { prefix, matches } = globOf(pattern);
    for (const key of [pattern, prefix, prefix + "a".repeat(1_024), "ab".repeat(512)])
      claim(!matches(key) || key.startsWith(prefix), "matches a key without its prefix");
    claim(globOf(pattern.replaceAll(/[*?[\\]/g, "\\$&")).matches(pattern), "doesn't match itself when it is escaped");
    return true;
  } catch (error) {
    if (error instanceof ReplyError) return false;
    throw error;
  }
}

const PORT = 6379;
let running: { readonly c: SimCluster; readonly client: Env } | null = null;

async function started(): Promise<NonNullable<typeof running>> {
  const c = new SimCluster({
    seed: 1,
    ...ONE_NODE,
    config: (base) => ({ ...base, settings: settingsOf({ "redis.bind": `${base.client.bind.host}:${PORT}` }) }),
  });
  await c.kernel.run(() => founded(c));
  return { c, client: c.kernel.makeEnv({ name: "client", region: "eu" }).env };
}

/** A whole node must send one well-formed reply for each command, and close the connection only after malformed input or QUIT. */
async function converse(input: Uint8Array): Promise<boolean> {
  running ??= await started();
  const { c, client } = running;
  const { commands, error } = read([input], c.config("eu").limits.bodyBytes);
  const endsAt = commands.findIndex(([name = ""]) => /^(?:quit|post|host:)$/i.test(name));
  const isQuit = commands[endsAt]?.[0]?.toLowerCase() === "quit";
  const expected = endsAt >= 0 ? endsAt + Number(isQuit) : commands.length + Number(error !== null);
  const mustClose = endsAt >= 0 || error !== null;
  const replies: Value[] = [];
  let [unread, isClosed] = ["", false];
  const onData = (bytes: Uint8Array): void => {
    unread += Buffer.from(bytes).toString("latin1");
    for (let reply = decodeReply(unread); reply; reply = decodeReply(unread)) {
      replies.push(reply[0]);
      unread = unread.slice(reply[1]);
    }
  };
  await c.kernel.run(async () => {
    const stream = await client.network.connect({ host: c.member("eu").host, port: PORT }, 5_000);
    const onClose = (): void => {
      isClosed = true;
    };
    stream.open({ onData, onClose });
    for (const [at, chunk] of [...chunksOf(input)].entries()) {
      stream.write(chunk);
      if (at < 16) await c.kernel.sleep(1);
    }
    await c.until(() => (mustClose ? isClosed : replies.length >= expected), 30_000, "all replies");
    claim(isClosed === mustClose, "ends the connection");
    stream.close();
  });
  claim(replies.length === expected && unread === "", `has ${replies.length} replies instead of ${expected}`);
  claim(!replies.flat().some((reply) => /^-(?:ERR internal|UNAVAILABLE)/.test(String(reply))), "makes the node fail");
  return error === null;
}

export const REDIS_TARGETS: readonly Target[] = [
  { name: "redis-commands", seeds, structured: withOddWords, parse: parseCommands },
  {
    name: "redis-pattern",
    seeds: () => ["user:*", "h[^a-c\\]]?llo\\*", `${"*a".repeat(100)}b`, `*${"[a-b]".repeat(40)}c*`].map(bytesOf),
    parse: parsePattern,
  },
  {
    name: "redis-connection",
    isAsync: true,
    inputsInTest: 250,
    // The first input starts the node.
    inputMs: 5_000,
    seeds,
    structured: withOddWords,
    parse: converse,
    reset: () => {
      running = null;
    },
  },
];
