import { INTERNAL, problemOf } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Words } from "./command-reader.ts";
import { binaryOfText, type ErrorReply, ReplyError } from "./replies.ts";

// The errors for commands that Starling doesn't serve, and for the database's refusals.

const REFUSED: readonly (readonly [names: RegExp, reason: string])[] = [
  [/^b[lrz]\w*(?:pop|move)\w*$/, "blocking calls need one node that orders all clients"],
  [/^wait(?:aof)?$/, "the bucket's consistency level says how many nodes have a write before its reply"],
  [
    /^(?:[lr](?:push|pop)x?|rpoplpush|l(?:index|insert|len|move|mpop|pos|range|rem|set|trim))$/,
    "lists have one order, and concurrent pops in two regions would take the same item",
  ],
  [
    /^(?:z(?:add|card|count|diff|incrby|inter|lexcount|mpop|mscore|pop|rand|range|rank|rem|rev|scan|score|union)|geo)\w*$/,
    "sorted sets have no data type here",
  ],
  [
    /^x(?:ack|add|autoclaim|claim|del|group|info|len|pending|range|read|revrange|setid|trim)\w*$/,
    "streams have one order, which regions that write concurrently can't agree on; see the change feed",
  ],
  [/^(?:fcall(?:_ro)?|function)$/, "nodes store no functions: use EVAL"],
  [/^delifeq$/, "a node can't check for writes that other regions have already accepted"],
  [/^monitor$/, "no node sees all commands; see the change feed"],
  [/^(?:hgetdel|spop|smove)$/, "two regions could take the same value"],
  [/^(?:append|setrange)$/, "concurrent changes inside a string can't be merged"],
  [/^(?:[gs]etbit|bit\w+|pf\w+)$/, "bitmaps and HyperLogLogs have no data type here"],
  [/^h?incrbyfloat$/, "counters hold only integers"],
  [
    /^(?:copy|move|swapdb|msetnx|s(?:inter|union|diff)store)$/,
    "only RENAME, WATCH and scripts let a write depend on another key",
  ],
  [/^h(?:p?expire(?:at|time)?|p?ttl|persist|[gs]etex)$/, "a TTL belongs to a whole key, not to a field"],
  [
    /^(?:randomkey|srandmember|hrandfield|sintercard|lcs|object|memory|dump|restore|migrate|sort(?:_ro)?|command|lolwut)$/,
    "it has no counterpart here",
  ],
  [/^msetex$/, "use a SET for each key, between MULTI and EXEC"],
  [/^flushall$/, "each database is a bucket of its own: use FLUSHDB in each"],
  [
    /^(?:acl|(?:restore-)?asking|bgrewriteaof|bgsave|cluster(?:scan)?|commandlog|config|debug|failover|lastsave|latency|module|p?sync|readonly|readwrite|replconf|replicaof|role|save|sentinel|shutdown|slaveof|slowlog)$/,
    "a cluster is operated with the command starling, and clients connect as to a single server",
  ],
];

/** @param name in lower case */
export function unsupported(name: string, [typed = "", ...args]: Words): ReplyError {
  const reason = REFUSED.find(([names]) => names.test(name))?.[1];
  if (reason) return new ReplyError(`ERR Starling doesn't support ${name.toUpperCase()}: ${reason}`);
  let quoted = "";
  for (const arg of args) if (quoted.length < 128) quoted += `'${arg.slice(0, 128 - quoted.length)}' `;
  return new ReplyError(`ERR unknown command '${typed.slice(0, 128)}', with args beginning with: ${quoted}`);
}

/** A majority decides on one key, and can't hold back the rest of a transaction. */
export function setNxNotAlone(): InputError {
  return new InputError(
    "bad-ops",
    "with redis.set_nx = majority, SET NX can't be in a transaction with other commands",
  );
}

/** The code for a refusal that has written nothing, and that a later attempt may not get. No client knows this code,
 *  and that is intended. After TRYAGAIN, LOADING, READONLY, CLUSTERDOWN, MASTERDOWN or NOREPLICAS as the first reply,
 *  go-redis sends a whole pipeline again, including its later commands that were applied. */
export const UNAVAILABLE = "UNAVAILABLE";

/** The codes that clients know, by the type of the problem. */
const CODES: Readonly<Record<string, string>> = {
  forbidden: "NOPERM",
  "wrong-type": "WRONGTYPE",
  "quota-exceeded": "OOM",
  "disk-full": "OOM",
  apart: "CROSSSLOT",
  // The write may be stored.
  "storage-failed": "ERR",
};

/** The reply for an error. It names the problem's type, as the HTTP API does. An internal error is logged, and the client gets no details. */
export function errorReply(error: unknown, { log }: Pick<Env, "log">): ErrorReply {
  if (error instanceof ReplyError) return { error: error.message };
  const problem = problemOf(error)?.problem ?? INTERNAL;
  if (problem === INTERNAL)
    log.error("http.failed", {
      path: "redis",
      failure: error instanceof Error ? (error.stack ?? error.message) : String(error),
    });
  const code = CODES[problem.type] ?? (problem.status === 503 ? UNAVAILABLE : "ERR");
  return { error: binaryOfText(`${code} ${problem.type}: ${problem.detail}`) };
}

/** The type of the problem in an error reply. Empty if it is one of Redis' own errors. */
export function problemTypeOf(error: string): string {
  return /^(?:NOAUTH|WRONGPASS) /.test(error) ? "unauthorized" : (/^[A-Z]+ ([a-z-]+): /.exec(error)?.[1] ?? "");
}

const STATUSES: ReadonlyMap<string, number> = new Map(
  Object.entries({
    unauthorized: 401,
    forbidden: 403,
    "too-many-requests": 429,
    internal: 500,
    "disk-full": 503,
    "storage-failed": 503,
    "level-not-met": 504,
    "outcome-unknown": 504,
    "quota-exceeded": 507,
  }),
);

/** The status of the same error over HTTP, so that alarms and the audit log cover this port, too. Other errors of clients count as 400. */
export function statusOf({ error, isScriptText }: ErrorReply): number {
  if (isScriptText) return 400;
  return error.startsWith(UNAVAILABLE) ? 503 : (STATUSES.get(problemTypeOf(error)) ?? 400);
}
