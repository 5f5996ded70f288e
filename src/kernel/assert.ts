// Assertions and the two kinds of failure (I13): bad input is refused, and a broken invariant stops the node.

/** An impossible internal state. No code catches this error and continues: the node stops before the fault can spread (I13). */
export class InternalError extends Error {
  override name = "InternalError";
}

/** External input that was refused without changing anything. `slug` is a stable name, and `message` says what to do. */
export class InputError extends Error {
  override name = "InputError";
  readonly slug: string;
  constructor(slug: string, message: string) {
    super(message);
    this.slug = slug;
  }
}

/** Throws InternalError if the condition is false. Pass a computed message as a function, because building it on each call could cost
 *  more than the check. */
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
