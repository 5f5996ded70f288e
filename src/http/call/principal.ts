import type { z } from "@hono/zod-openapi";
import { grantSchema } from "../../control/schemas.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Meter } from "./meter.ts";
import { ProblemError } from "./problem.ts";

export type Grant = z.infer<typeof grantSchema>;
export type Verb = Grant["verb"];

/** The author of writes whose client needs no token. */
export const ANONYMOUS = "anonymous";

/** The caller of a request, and what it may do. */
export class Principal {
  /** The author of what the caller writes. */
  readonly name: string;
  /** The caller's rights. Null: it may do everything. */
  readonly grants: readonly Grant[] | null;
  /** Counts what the caller asks. Null: it has no limits. */
  readonly meter: Meter | null;

  constructor(name: string, grants: readonly Grant[] | null, meter: Meter | null = null) {
    this.name = name;
    this.grants = grants;
    this.meter = meter;
  }

  /** @param bucket "" stands for all buckets */
  may(verb: Verb, bucket: string): boolean {
    return this.grants?.some((grant) => grant.verb === verb && bucket.startsWith(grant.bucketPrefix)) ?? true;
  }

  /** True if the caller has this right on at least one bucket. */
  maySome(verb: Verb): boolean {
    return this.grants?.some((grant) => grant.verb === verb) ?? true;
  }

  /** Throws 403 if the caller lacks this right. The message names the token's owner and the missing right. */
  must(verb: Verb, bucket: string): void {
    if (!this.may(verb, bucket)) throw this.lacks(verb, bucket === "" ? "all buckets" : `bucket ${bucket}`);
  }

  lacks(verb: Verb, where: string): ProblemError {
    const message = `${JSON.stringify(this.name)} lacks the right to ${verb} on ${where}: an administrator gives it by a role`;
    return new ProblemError("forbidden", message, { members: { verb } });
  }
}

/** The caller where clients need no token. */
export const EVERYBODY: Principal = new Principal(ANONYMOUS, null);
/** The caller before the node has checked who it is. */
export const STRANGER: Principal = new Principal(ANONYMOUS, []);

/** Tells another node what a client may read. Earlier versions don't send this header, because all their clients may do
 *  everything. */
export const GRANTS_HEADER = "starling-grants";

export function grantsText({ grants }: Principal): string | null {
  return grants?.map(({ verb, bucketPrefix }) => `${verb}:${bucketPrefix}`).join(" ") ?? null;
}

/** Throws InputError if the text names a right that this version doesn't know. */
export function grantsFrom(text: string | undefined): Grant[] | null {
  if (text === undefined) return null;
  const all = text === "" ? [] : text.split(" ");
  return all.map((one) => {
    const [verb, bucketPrefix] = one.split(":");
    const { data } = grantSchema.safeParse({ verb, bucketPrefix });
    if (!data) throw new InputError("bad-frame", "another node has named a right that this node doesn't know");
    return data;
  });
}
