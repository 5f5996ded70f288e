// Assertions and the two kinds of failure (I13): bad input is refused, and a broken invariant stops the node.

/** An impossible internal state. No code catches this error to go on: the node stops before the fault can spread (I13). */
export class InternalError extends Error {
  override name = "InternalError";
}

/** Input from outside that we refuse, having changed nothing. `slug` is a stable name, and `message` says what to do. */
export class InputError extends Error {
  override name = "InputError";
  readonly slug: string;
  constructor(slug: string, message: string) {
    super(message);
    this.slug = slug;
  }
}

/** Throws InternalError if the condition is false. A message that must be put together is passed as a function, because making it each
 *  time could cost more than the check. */
export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new InternalError(typeof message === "string" ? message : message());
}

/** Ends an exhaustive switch. */
export function assertNever(value: never): never {
  throw new InternalError(`impossible case: ${JSON.stringify(value)}`);
}

/** Returns a value that must be there. Used instead of `!`, because it says why the value must be there. */
export function present<T>(value: T | undefined | null, why: string): T {
  if (value === undefined || value === null) throw new InternalError(why);
  return value;
}
