import type { StarlingError } from "../../../src/client/errors.ts";
import type { OfflineEditOptions } from "../../../src/client/offline/types.ts";
import type { Verb } from "../../../src/client/types.ts";
import type { OpJson } from "../../../src/db/api.ts";
import { BUCKET, type Clients, HOUR_MS, wallMs, withoutTtl } from "./clients.ts";

// An example of each operation of HTTP, of the Redis port and of offline edits. The tables are keyed by the product's
// own names, so an operation without an example fails the type checker or serial-order.test.ts.

export const KINDS = ["register", "counter", "number", "stock", "flag", "set", "map", "document"] as const;
/** A `number` is what Redis' `SET key 5` stores, and a `stock` is a bounded counter. */
export type Kind = (typeof KINDS)[number];

/** Resolves with null if the write was accepted or queued, and otherwise with the refusal. */
export type Send = () => Promise<string | null>;

export interface Operation {
  readonly name: string;
  readonly via: "http" | "redis" | "device";
  /** The kinds of records that it is tried on. */
  readonly kinds: readonly Kind[];
  /** True for another spelling or option of an operation that has a main example. */
  readonly isVariant: boolean;
  /** Only if it depends on the record's state, like `SET NX`: the unconditional operation that it amounts to.
   *  @param record the value and its TTL, as a trial's result has them */
  readonly decidedOn?: (record: string) => Operation;
  /** True if it names the values that its author saw, so that it stays concurrent however late it is sent. */
  readonly canWait: boolean;
  /** Does what the author does before the write is sent: reads a context, or edits the device's local store. */
  prepare(clients: Clients, key: string): Promise<Send>;
}

// ---- HTTP

interface HttpWrite {
  readonly name: string;
  readonly kinds: readonly Kind[];
  readonly method: string;
  readonly route: string;
  readonly body?: string;
  readonly query?: string;
  readonly headers?: Record<string, string>;
  readonly isVariant?: boolean;
}

const FILE = { upload: "a-file-of-3-bytes", size: 3, type: "text/plain" };
const inField = (field: string, op: OpJson): OpJson => ({ op: "update", field, ops: [op] });

function posted(kinds: readonly Kind[], ops: readonly OpJson[], name: string): HttpWrite {
  return { name, kinds, method: "POST", route: "ops", body: JSON.stringify({ ops }) };
}

const variant = <T>(example: T): T & { isVariant: true } => ({ ...example, isVariant: true });

const HTTP_OPS: Readonly<Record<OpJson["op"], readonly [HttpWrite, ...HttpWrite[]]>> = {
  assign: [variant(posted(["register"], [{ op: "assign", value: "b" }], "assign b"))],
  attach: [variant(posted(["register"], [{ op: "attach", ...FILE }], "attach"))],
  increment: [posted(["counter", "stock"], [{ op: "increment", by: 1 }], "increment 1")],
  decrement: [variant(posted(["counter", "stock"], [{ op: "decrement", by: 2 }], "decrement 2"))],
  take: [posted(["stock"], [{ op: "take", by: 3 }], "take 3")],
  giveBack: [posted(["stock"], [{ op: "giveBack", by: 4 }], "giveBack 4")],
  bound: [posted(["stock"], [{ op: "bound", value: 100, min: 0 }], "bound 100")],
  reset: [posted(["counter"], [{ op: "reset" }], "reset")],
  enable: [posted(["flag"], [{ op: "enable" }], "enable")],
  disable: [posted(["flag"], [{ op: "disable" }], "disable")],
  clear: [posted(["set"], [{ op: "clear" }], "clear")],
  add: [
    posted(["set"], [{ op: "add", elements: ["a"] }], "add a"),
    posted(["set"], [{ op: "add", elements: ["c"] }], "add c"),
  ],
  remove: [posted(["set"], [{ op: "remove", elements: ["a"] }], "remove a")],
  removeField: [posted(["map"], [{ op: "removeField", field: "n" }], "removeField n")],
  update: [
    posted(["map"], [inField("name", { op: "assign", value: "new" })], "assign name"),
    posted(["map"], [inField("n", { op: "increment", by: 1 })], "increment n"),
    variant(posted(["map"], [inField("n", { op: "reset" })], "reset n")),
    posted(["number"], [inField("$count", { op: "increment", by: 1 })], "increment $count"),
  ],
};

const TEXT = { "content-type": "text/plain" };
const patch = (kinds: readonly Kind[], change: object): HttpWrite => {
  const [body, headers] = [JSON.stringify(change), { "content-type": "application/merge-patch+json" }];
  return { name: `PATCH ${body}`, kinds, method: "PATCH", route: "kv", body, headers };
};

/** The writes that store or remove values. Each of them also exists with a TTL. */
const HTTP_VALUE_WRITES: readonly HttpWrite[] = [
  ...Object.values(HTTP_OPS).flat(),
  { name: "PUT a", kinds: ["register"], method: "PUT", route: "kv", body: '{"name":"a"}' },
  patch(["register", "map"], { city: "Oslo" }),
  patch(["register"], { name: "new" }),
  variant(patch(["register", "map"], { name: null })),
];

const withTtl = (write: HttpWrite, ttl: string): HttpWrite => ({
  ...write,
  name: `${write.name}?ttl=${ttl}`,
  query: `?ttl=${ttl}`,
});
const MAIN_WITH_TTL = ["PUT a", "increment 1", "add c", "assign name", "enable"];

const HTTP_WRITES: readonly HttpWrite[] = [
  ...HTTP_VALUE_WRITES,
  ...HTTP_VALUE_WRITES.map((write) => ({ ...withTtl(write, "2h"), isVariant: !MAIN_WITH_TTL.includes(write.name) })),
  ...["1h", "9h", "none"].map((ttl) => withTtl(posted(KINDS, [], "no ops"), ttl)),
  { name: "DELETE", kinds: KINDS, method: "DELETE", route: "kv" },
  { name: "PUT text", kinds: ["document"], method: "PUT", route: "documents", body: "old and new", headers: TEXT },
];

function overHttp(write: HttpWrite, hasContext: boolean): Operation {
  const { name, kinds, method, route, body, query = "", isVariant = false } = write;
  return {
    name: hasContext ? `${name} with context` : name,
    via: "http",
    kinds,
    isVariant: isVariant || hasContext,
    canWait: hasContext,
    async prepare({ http }, key) {
      const path = `${BUCKET}/${key}`;
      if (name.startsWith("attach")) await http("PUT", `/v1/uploads/${path}?upload=${FILE.upload}&part=0`, "abc", TEXT);
      const read = hasContext ? await http("GET", `/v1/${route === "documents" ? route : "kv"}/${path}`) : null;
      // The context of a text names the version that was edited, and an absent document has none.
      const context = route === "documents" && read?.status === 404 ? null : read?.headers.get("starling-context");
      const headers = { ...write.headers, ...(context && { "starling-context": context }) };
      return async () => {
        const { status, text } = await http(method, `/v1/${route}/${path}${query}`, body, headers);
        return status < 300 ? null : `${status} ${text}`;
      };
    },
  };
}

// ---- Redis

interface Command {
  /** Commands with `; ` between them, which are sent in this order. `K` stands for the key, and `K2` for another.
   *  `@2s` and `@2ms` stand for the time in two hours, in seconds and in milliseconds. */
  readonly line: string;
  readonly kinds: readonly Kind[];
  readonly isVariant?: boolean;
  /** For a conditional command: the line that it amounts to on this record, or false if it changes nothing. */
  readonly decide?: (record: string) => string | false;
}

const STRINGS: readonly Kind[] = ["register", "counter", "number"];
const NUMBERS: readonly Kind[] = ["counter", "number", "stock"];
const ANY: readonly Kind[] = [...STRINGS, "stock", "set", "map"];
const main = (line: string, kinds: readonly Kind[]): Command => ({ line, kinds });
const other = (line: string, kinds: readonly Kind[]): Command => ({ line, kinds, isVariant: true });
const conditional = (line: string, kinds: readonly Kind[], decide: NonNullable<Command["decide"]>): Command => ({
  ...other(line, kinds),
  decide,
});
const isAbsent = (record: string): boolean => record === "absent";
const hasTtl = (record: string): boolean => record !== withoutTtl(record);

/** By the names in `KEY_COMMANDS` and `PROGRAM_COMMANDS`. A command on several keys, such as `MSET`, runs one of these for each key. */
export const REDIS_COMMANDS: Readonly<Record<string, readonly [Command, ...Command[]]>> = {
  set: [
    main("SET K a", ["register", "number"]),
    main("SET K 100", ["counter", "number"]),
    main("SET K 200 EX 7200", ["number"]),
    other("SET K b KEEPTTL", ["register"]),
    other("SET K 300 KEEPTTL", ["counter", "number"]),
    other("MSET K a", ["register"]),
    conditional("SET K c NX", ["register"], (it) => isAbsent(it) && "SET K c"),
    conditional("SET K d XX", ["register"], (it) => !isAbsent(it) && "SET K d"),
  ],
  setnx: [conditional("SETNX K 7", ["number"], (it) => isAbsent(it) && "SET K 7")],
  getset: [other("GETSET K a", ["register"])],
  setex: [main("SETEX K 7200 b", ["register"])],
  psetex: [other("PSETEX K 7200000 200", ["counter", "number"])],
  getex: [other("GETEX K EX 3600", STRINGS), other("GETEX K PERSIST", ["register"])],
  getdel: [other("GETDEL K", STRINGS)],
  rename: [
    other("RENAME K K2", [...STRINGS, "set", "map"]),
    other("SET K2 9 EX 7200; RENAME K2 K", ["counter", "number"]),
  ],
  renamenx: [conditional("SET K2 e; RENAMENX K2 K", ["register"], (it) => isAbsent(it) && "SET K2 e; RENAME K2 K")],
  incr: [main("INCR K", NUMBERS)],
  decr: [other("DECR K", NUMBERS)],
  incrby: [other("INCRBY K 10", ["number"])],
  decrby: [other("DECRBY K 20", ["counter"])],
  del: [main("DEL K", ANY), other("UNLINK K", ["number"]), other("WATCH K; MULTI; DEL K; EXEC", ["map"])],
  expire: [
    main("EXPIRE K 3600", ANY),
    other("EXPIRE K 32400", ["number"]),
    other("EXPIRE K 0", ["counter"]),
    conditional("EXPIRE K 10800 NX", ["counter"], (it) => !hasTtl(it) && "EXPIRE K 10800"),
    conditional("EXPIRE K 10800 XX", ["counter"], (it) => hasTtl(it) && "EXPIRE K 10800"),
    // A starting record has a TTL of 5 hours, or none.
    conditional("EXPIRE K 25200 GT", ["counter"], (it) => hasTtl(it) && "EXPIRE K 25200"),
    conditional("EXPIRE K 10800 LT", ["counter"], () => "EXPIRE K 10800"),
  ],
  pexpire: [other("PEXPIRE K 32400000", ["counter", "map"])],
  expireat: [other("EXPIREAT K @1s", ["register"])],
  pexpireat: [other("PEXPIREAT K @9ms", ["set"])],
  persist: [other("PERSIST K", ANY)],
  hset: [main("HSET K name other", ["map"]), other("HSET K n 100", ["map"])],
  hmset: [other("HMSET K name new city Rome", ["map"])],
  hsetnx: [conditional("HSETNX K city Bern", ["map"], (it) => !it.includes("city") && "HSET K city Bern")],
  hdel: [main("HDEL K n", ["map"])],
  hincrby: [main("HINCRBY K n 2", ["map"])],
  sadd: [main("SADD K d", ["set"])],
  // A limiter, and a script that reads a value and writes another. They have no spaces, which separate words.
  eval: [
    conditional(
      "EVAL redis.call('set',KEYS[1],0,'ex',7200,'nx')redis.call('incrby',KEYS[1],1)return(redis.call('pttl',KEYS[1])) 1 K",
      ["counter", "number"],
      (it) =>
        isAbsent(it) ? "EVAL redis.call('set',KEYS[1],0,'ex',7200)redis.call('incrby',KEYS[1],1) 1 K" : "INCRBY K 1",
    ),
    conditional(
      "EVAL redis.call('set',KEYS[1],(redis.call('get',KEYS[1])or'')..'x') 1 K",
      ["register"],
      (it) => `SET K ${isAbsent(it) ? "" : withoutTtl(it)}x`,
    ),
  ],
  srem: [main("SREM K b", ["set"])],
};

function overRedis({ line, kinds, isVariant = false, decide }: Command): Operation {
  return {
    name: line,
    via: "redis",
    kinds,
    isVariant,
    ...(decide && { decidedOn: (record: string) => overRedis(other(decide(record) || "EXISTS K", kinds)) }),
    canWait: false,
    prepare:
      async ({ cluster, redis }, key) =>
      async () => {
        const timeOf = (_: string, hours: string, unit: string): string =>
          String(Math.round((wallMs(cluster) + Number(hours) * HOUR_MS) / (unit === "s" ? 1_000 : 1)));
        const commands = line
          .replace(/ K(2?)\b/g, (_, second) => ` ${key}${second && "-2"}`)
          .replace(/@(\d+)(m?s)/, timeOf);
        const reply = (await redis.pipeline(...commands.split("; "))).at(-1);
        return /^-[A-Z]/.test(String(reply)) ? String(reply) : null;
      },
  };
}

// ---- offline edits

/** What an edit function gets. The recorder offers each verb on every record and field. */
type Draft = Record<Verb | "drop" | "delete", (...args: unknown[]) => void> & {
  readonly name: Draft;
  readonly n: Draft;
};

interface Edit {
  readonly kinds: readonly Kind[];
  readonly change: (it: Draft) => void;
  readonly name: string;
  readonly options?: OfflineEditOptions;
  readonly isVariant?: boolean;
}

const edit = (name: string, kinds: readonly Kind[], change: Edit["change"]): Edit => ({ name, kinds, change });

const EDITS: Readonly<Record<Verb | "drop" | "delete", readonly [Edit, ...Edit[]]>> = {
  set: [edit("set(e)", ["register"], (it) => it.set("e")), edit("name.set(e)", ["map"], (it) => it.name.set("e"))],
  attach: [variant(edit("attach()", ["register"], (it) => it.attach(new Uint8Array([1, 2, 3]))))],
  keepWithin: [edit("keepWithin(100)", ["stock"], (it) => it.keepWithin({ value: 100, min: 0 }))],
  increment: [
    edit("increment(30)", ["counter"], (it) => it.increment(30)),
    variant(edit("n.increment(30)", ["map"], (it) => it.n.increment(30))),
  ],
  decrement: [variant(edit("decrement(40)", ["counter"], (it) => it.decrement(40)))],
  take: [edit("take(5)", ["stock"], (it) => it.take(5))],
  giveBack: [variant(edit("giveBack(6)", ["stock"], (it) => it.giveBack(6)))],
  reset: [edit("reset()", ["counter"], (it) => it.reset())],
  enable: [edit("enable()", ["flag"], (it) => it.enable())],
  disable: [edit("disable()", ["flag"], (it) => it.disable())],
  clear: [variant(edit("clear()", ["set"], (it) => it.clear()))],
  add: [edit("add(e)", ["set"], (it) => it.add("e"))],
  remove: [edit("remove(a)", ["set"], (it) => it.remove("a"))],
  drop: [edit("n.drop()", ["map"], (it) => it.n.drop())],
  delete: [edit("delete()", ["register", "counter", "stock", "flag", "set", "map"], (it) => it.delete())],
};

const DEVICE_EDITS: readonly Edit[] = [
  ...Object.values(EDITS).flat(),
  ...[...EDITS.set, ...EDITS.increment, ...EDITS.add, ...EDITS.enable, ...EDITS.take].map((one) =>
    variant({ ...one, name: `${one.name} with ttl 3h`, options: { ttl: "3h" } }),
  ),
  ...EDITS.increment.map((one) => variant({ ...one, name: `${one.name} with ttl none`, options: { ttl: "none" } })),
];

function onDevice({ name, kinds, change, options, isVariant = false }: Edit): Operation {
  return {
    name: `device ${name}`,
    via: "device",
    kinds,
    isVariant,
    canWait: true,
    async prepare({ phone }, key) {
      const edited = phone.copy.edit((at) => void change(at(key as "dev-title") as unknown as Draft), options);
      const refusal = await edited.then(
        () => null,
        (error: StarlingError) => `${error.slug}: ${error.message}`,
      );
      // The device sends its whole queue when it connects.
      return async () => refusal;
    },
  };
}

export const OPERATIONS: readonly Operation[] = [
  ...HTTP_WRITES.flatMap((write) => [overHttp(write, false), overHttp(write, true)]),
  ...Object.values(REDIS_COMMANDS).flat().map(overRedis),
  ...DEVICE_EDITS.map(onDevice),
];

// ---- the records before the operations

export interface Start {
  readonly name: string;
  readonly kind: Kind;
  readonly writes: readonly Operation[];
  /** The record is under a schema that requires the field `name`. */
  readonly hasSchema?: true;
}

const viaHttp = (write: HttpWrite): readonly [Operation[], Operation[]] => [
  [overHttp(write, false)],
  [overHttp(withTtl(write, "5h"), false)],
];
const expiring = (first: Operation): readonly [Operation[], Operation[]] => [
  [first],
  [first, overRedis(main("EXPIRE K 18000", ANY))],
];
const viaOps = (...ops: OpJson[]): ReturnType<typeof viaHttp> => viaHttp(posted([], ops, "create"));
const viaRedis = (line: string): ReturnType<typeof expiring> => expiring(overRedis(main(line, [])));

/** Each record without a TTL, and with one of 5 hours. HTTP gives the TTL with the value, and Redis changes it later. */
const STORED: readonly (readonly [name: string, Kind, readonly [Operation[], Operation[]]])[] = [
  ["register", "register", viaOps({ op: "assign", value: { name: "old" } })],
  ["counter", "counter", viaOps({ op: "increment", by: 5 })],
  ["bounded counter", "stock", viaOps({ op: "bound", value: 100, min: 0 })],
  ["flag", "flag", viaOps({ op: "enable" })],
  ["set", "set", viaOps({ op: "add", elements: ["a", "b"] })],
  ["map", "map", viaOps(inField("name", { op: "assign", value: "old" }), inField("n", { op: "increment", by: 5 }))],
  ["Redis text", "register", viaRedis("SET K old")],
  ["Redis number", "number", viaRedis("SET K 5")],
  ["Redis count", "counter", viaRedis("INCRBY K 5")],
  ["Redis hash", "map", viaRedis("HSET K name old n 5")],
  ["Redis set", "set", viaRedis("SADD K a b")],
  [
    "document",
    "document",
    expiring(
      overHttp({ name: "create", kinds: [], method: "PUT", route: "documents", body: "old", headers: TEXT }, false),
    ),
  ],
];

export const STARTS: readonly Start[] = [
  ...KINDS.map((kind) => ({ name: `absent ${kind}`, kind, writes: [] })),
  ...STORED.flatMap(([name, kind, [plain, withEnd]]) => [
    { name, kind, writes: plain },
    { name: `${name} for 5 h`, kind, writes: withEnd },
  ]),
  ...STORED.filter(([name]) => name === "register" || name === "map").map(([name, kind, [writes]]) => ({
    name: `${name} with a required name`,
    kind,
    writes,
    hasSchema: true as const,
  })),
];
