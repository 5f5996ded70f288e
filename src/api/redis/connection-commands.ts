import type { LocalShard } from "../../db/api.ts";
import type { Principal } from "../../security/auth/principal.ts";
import { fail, integerOf, keywordOf, syntaxError, wrongArity } from "./arguments.ts";
import type { Client } from "./client.ts";
import type { Words } from "./command-reader.ts";
import type { DatabaseCommands, Scope } from "./database-commands.ts";
import type { Broker } from "./pubsub/broker.ts";
import { checkPublish } from "./pubsub/channels.ts";
import { type Hold, OK, type Reply, ReplyError } from "./replies.ts";
import type { ScriptCache } from "./scripts/cache.ts";

// The commands that name no key: those that clients send when they connect, and those about a whole database.

/** The release of Redis whose commands these are. Clients choose their commands by it. */
const REDIS_VERSION = "7.2.0";
export const DATABASES = 16;
const NAME_BYTES_MAX = 1_024;

export interface Server {
  readonly keyspace: DatabaseCommands;
  readonly broker: Broker;
  readonly scripts: ScriptCache;
  /** Starling's version. */
  readonly version: string;
  wallMs(): number;
}

export interface ConnectionCommand {
  /** As in KeyCommand. */
  readonly arity: number;
  /** True if the command may be sent before AUTH. */
  readonly isLogin?: boolean;
  /** True if no rate limit refuses the command. Redis never refuses it for load, so clients don't send it again. */
  readonly isUnmetered?: boolean;
  /** True if rate limits and metrics count the command as a write. */
  readonly isWrite?: boolean;
  /** When the command runs if it is in a transaction; if absent, it can't be in one. `at once` is for a command that
   *  neither reads nor changes a record. A command that runs `after commit` runs only if there is a commit. Scripts can
   *  call such a command, too, and get the reply 0. */
  readonly inTransaction?: "at once" | "after commit";
  /** Throws if the caller may not send this. It runs before `run`, and before the commit that `run` waits for. */
  check?(args: Words, caller: Principal, node: Pick<LocalShard, "config" | "plane">): void;
  run(args: Words, client: Client, server: Server, hold: Hold): Reply | Promise<Reply>;
}

interface InertCommand {
  readonly arity: number;
  run(args: Words, wallMs: number): Reply;
}

/** The commands that need no connection, so that a script can call them at any node. */
export const INERT_COMMANDS: ReadonlyMap<string, InertCommand> = new Map(
  Object.entries({
    ping: { arity: -1, run: (args) => (args.length > 1 ? wrongArity("ping") : (args[0] ?? { status: "PONG" })) },
    echo: { arity: 2, run: ([text = ""]) => text },
    time: { arity: 1, run: (_, wallMs) => timeOf(wallMs) },
  } satisfies Record<string, InertCommand>),
);

function inert(name: string): ConnectionCommand {
  const { arity, run } = INERT_COMMANDS.get(name) as InertCommand;
  return { arity, inTransaction: "at once", run: (args, _, server) => run(args, server.wallMs()) };
}

function publish(kind: "channel" | "shard"): ConnectionCommand {
  const run: ConnectionCommand["run"] = ([channel = "", message = ""], client, { broker }) =>
    broker.publish([kind, channel, message], client.number);
  return { arity: 3, isWrite: true, inTransaction: "after commit", check: checkPublish, run };
}

const scopeOf = (client: Client): Scope => ({ context: client.newContext(), bucket: client.bucket });

export const CONNECTION_COMMANDS: ReadonlyMap<string, ConnectionCommand> = new Map(
  Object.entries({
    // The user name is ignored: the token alone says who the client is.
    auth: {
      arity: -2,
      isLogin: true,
      run: (args, client) => (args.length > 2 ? syntaxError() : client.login(args.at(-1) ?? "").then(() => OK)),
    },
    hello: { arity: -1, isLogin: true, run: hello },
    ping: inert("ping"),
    echo: inert("echo"),
    time: inert("time"),
    info: { arity: -1, inTransaction: "at once", run: (_, __, { version }) => infoOf(version) },
    select: { arity: 2, isUnmetered: true, run: select },
    client: { arity: -2, run: aboutClient },
    publish: publish("channel"),
    spublish: publish("shard"),
    script: { arity: -2, inTransaction: "at once", run: (args, client, { scripts }) => scripts.run(args, client) },
    scan: { arity: -2, run: (args, client, { keyspace }) => keyspace.scan(scopeOf(client), args) },
    keys: {
      arity: 2,
      run: ([pattern = ""], client, { keyspace }, hold) => keyspace.keys(scopeOf(client), pattern, hold),
    },
    dbsize: { arity: 1, run: (_, client, { keyspace }) => keyspace.size(scopeOf(client)) },
    flushdb: { arity: -1, run: (args, client, { keyspace }) => keyspace.flush(scopeOf(client), args) },
  } satisfies Record<string, ConnectionCommand>),
);

async function hello([requested, ...options]: Words, client: Client): Promise<Reply> {
  const version = Number(
    integerOf(requested ?? String(client.version), "Protocol version is not an integer or out of range"),
  );
  if (version !== 2 && version !== 3) throw new ReplyError("NOPROTO unsupported protocol version");
  let [token, name]: [string | undefined, string | null] = [undefined, client.name];
  for (let at = 0; at < options.length; at++) {
    const option = keywordOf(options[at] ?? "");
    if (option === "auth" && at + 2 < options.length) {
      at += 2;
      token = options[at];
    } else if (option === "setname" && at + 1 < options.length) name = clientNameOf(options[++at] ?? "");
    else fail(`Syntax error in HELLO option '${options[at]?.slice(0, 128)}'`);
  }
  if (token !== undefined) await client.login(token);
  if (client.needsLogin) throw new ReplyError("NOAUTH HELLO needs the option AUTH with a token, or an AUTH before it");
  [client.version, client.name] = [version, name];
  const facts = {
    server: "redis",
    version: REDIS_VERSION,
    proto: version,
    id: client.number,
    mode: "standalone",
    role: "master",
  };
  return { map: [...Object.entries(facts).flat(), "modules", []] };
}

function select([index = ""]: Words, client: Client): Reply {
  const database = Number(integerOf(index));
  if (database !== (database | 0)) fail("value is out of range, value must between -2147483648 and 2147483647");
  if (database < 0 || database >= DATABASES) fail("DB index is out of range");
  client.database = database;
  return OK;
}

function aboutClient([first = "", ...args]: Words, client: Client): Reply {
  const subcommand = keywordOf(first);
  const count = new Map(Object.entries({ id: 0, getname: 0, setname: 1, setinfo: 2 })).get(subcommand);
  if (count === undefined)
    fail(`unknown subcommand '${subcommand}'. Starling supports CLIENT ID, GETNAME, SETNAME and SETINFO`);
  if (args.length !== count) wrongArity(`client|${subcommand}`);
  if (subcommand === "id") return client.number;
  if (subcommand === "getname") return client.name;
  if (subcommand === "setname") client.name = clientNameOf(args[0] ?? "");
  else checkLibrary(args);
  return OK;
}

function checkLibrary([attribute = "", value = ""]: Words): void {
  if (!/^lib-(?:name|ver)$/.test(keywordOf(attribute))) fail(`Unrecognized option '${attribute.slice(0, 128)}'`);
  if (/[^!-~]/.test(value)) fail(`${attribute} cannot contain spaces, newlines or special characters.`);
}

function clientNameOf(name: string): string | null {
  if (/[^!-~]/.test(name)) fail("Client names cannot contain spaces, newlines or special characters.");
  if (name.length > NAME_BYTES_MAX) fail(`a client's name has at most ${NAME_BYTES_MAX} bytes`);
  return name === "" ? null : name;
}

function timeOf(wallMs: number): Reply {
  return [String(Math.floor(wallMs / 1_000)), String(Math.floor((wallMs % 1_000) * 1_000))];
}

/** What clients look at before they use a server. */
function infoOf(version: string): string {
  const sections = {
    Server: [
      `redis_version:${REDIS_VERSION}`,
      "redis_mode:standalone",
      "server_name:starling",
      `starling_version:${version}`,
    ],
    Memory: ["maxmemory_policy:noeviction"],
    Persistence: ["loading:0"],
    Replication: ["role:master"],
    Cluster: ["cluster_enabled:0"],
  };
  return Object.entries(sections)
    .map(([title, lines]) => `# ${title}\r\n${lines.join("\r\n")}\r\n`)
    .join("\r\n");
}
