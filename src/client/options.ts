// Rejects options that the client would ignore, because the call would then seem to have honoured them.

import { refused } from "./json.ts";
import { throwIfAborted } from "./signals.ts";

/** Prefixes of write options, here and in other databases: conditions, expiry, merging, partial updates, and dry runs. */
const WRITE_OPTIONS =
  /^(?:only|if|ttl|expir|idem|dura|merge|upsert|overw|ignoreDup|exists|lastUp|e?tag$|fields?$|dry|maxStale)/i;

/** Throws if an option's name is not among `names`, which are separated by spaces. */
export function checkNames(options: object | undefined, names: string): void {
  checkEach(options, (name) => !names.split(" ").includes(name));
}

/** Throws if an option's name is a misspelling of one of `names`, or another database's name for a consistency level. Other names pass,
 *  because programs written for 0.2.0 may pass objects with unrelated properties. */
export function checkSpelling(options: object | undefined, names: string): void {
  checkEach(options, (name) => /^(?:consistency|level|\w+Concern)$/.test(name));
  checkTypos(options, names);
}

/** Throws if an option's name is a misspelling of one of `names`. */
export function checkTypos(options: object | undefined, names: string): void {
  checkEach(options, (name) =>
    names.split(" ").some((expected) => !(expected in Object(options)) && isTypo(name, expected)),
  );
}

/** Like `checkSpelling`, but also rejects a level, staleness bound or TTL. For calls that open a client, a local store or a stream. */
export function checkPlainOptions(options: object, names: string): void {
  checkEach(options, (name) => /^(?:r|w|durable|maxStaleness|ttl)$/.test(name));
  checkSpelling(options, names);
}

export function checkConnectOptions(options: object): void {
  checkPlainOptions(options, "nodes timeoutMs evenIfOlder session token headers fetch");
}

/** Like `checkSpelling`, but also rejects a level. A read that takes `level` checks only its other options. */
export function checkReadOptions(options: object): void {
  checkEach(options, (name) => /^(?:r|w|durable)$/.test(name));
  checkSpelling(options, "evenIfOlder maxStaleness");
}

/** Like `checkSpelling`, but also rejects the write options of other databases. */
export function checkWriteOptions(options: object): void {
  // A write in flight can't be cancelled, but a write whose signal is already aborted must not start.
  throwIfAborted((options as { readonly signal?: AbortSignal }).signal);
  checkEach(options, (name) => WRITE_OPTIONS.test(name) && !/^(?:onlyIf|ttl|idempotencyKey|durable)$/.test(name));
  checkSpelling(options, "onlyIf idempotencyKey durable reason");
}

/** Like `checkSpelling`, but also rejects all write options except `reason`. */
export function checkImportOptions(options: object): void {
  checkEach(options, (name) => /^(?:w|bucket|prefix)$/.test(name) || WRITE_OPTIONS.test(name));
  checkSpelling(options, "name reason");
}

/** Throws for what `send` would ignore: the options of a write, and other libraries' names for a body or a query. Also for an object as the
 *  body, which `fetch` sends as the text "[object Object]". */
export function checkBody(request: { readonly body?: unknown }): void {
  // A raw request carries its options in its path and headers.
  checkEach(request, (name) => /^(?:data|json|query|params|searchParams|r|w)$/.test(name) || WRITE_OPTIONS.test(name));
  if (Array.isArray(request.body) || (request.body && Object.getPrototypeOf(request.body) === Object.prototype))
    throw refused("a body must be a text: pass JSON.stringify(value)", "bad-option");
}

/** Throws if a call has more arguments than it takes: the options of a write, or a second part of a key. */
export function checkNoMore([first, second]: readonly unknown[]): void {
  // `keys.map(bucket.at)` also passes an index and the array.
  if (first !== undefined && !Array.isArray(second))
    throw refused(
      "this call takes no more arguments: a key is one text, and options belong to the write",
      "bad-option",
    );
}

/** Like `checkWriteOptions`, for places where the options that apply to a whole request would have no effect. */
export function checkNoTerms(options: object, advice: string): void {
  checkWriteOptions(options);
  // An order number that is used as the idempotency key may be 0.
  const name = ["durable", "w", "idempotencyKey", "reason"].find(
    (option) => Reflect.get(options, option) || (option === "idempotencyKey" && Reflect.get(options, option) === 0),
  );
  if (name) throw refused(`${name} ${advice}`, "bad-option");
}

/** Throws for the listing options of other databases, such as `limit` or `sort`. */
export function checkListOptions(options: object | undefined): void {
  checkEach(options, (name) => /^(?:limit|offset|where|filter|sort|order|desc|reverse|after|start)/.test(name));
}

/** Converted to a string, `{ prefix }` would match no key. */
export function checkPrefix(prefix: unknown): void {
  if (typeof prefix === "object") throw refused("a prefix must be a string", "bad-option");
}

/** Call this before destructuring options: a second function passed to an edit would otherwise vanish without an error. */
export function checkObject<T>(options: T): T {
  // Catches a number, as in `set("field", 1)`, and a string, even after it was spread.
  if ((options && typeof options !== "object") || "0" in Object(options))
    throw refused("options must be an object", "bad-option");
  return options;
}

function checkEach(options: object | undefined, isWrong: (name: string) => boolean): void {
  for (const [name, value] of Object.entries(checkObject(options) ?? {}))
    if (value !== undefined && isWrong(name)) throw refused(`there is no option ${name}`, "bad-option");
}

/** True if the names differ only in case, in one letter, or by two swapped letters. */
function isTypo(name: string, expected: string): boolean {
  const [a, b] = [name.toLowerCase(), expected.toLowerCase()];
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  const isSameFrom = (inA: number, inB: number): boolean => a.slice(at + inA) === b.slice(at + inB);
  const isSwapped = a[at] === b[at + 1] && a[at + 1] === b[at] && isSameFrom(2, 2);
  return isSameFrom(1, 1) || isSameFrom(0, 1) || isSameFrom(1, 0) || isSwapped;
}
