import { InputError } from "./assert.ts";

/** An InputError with more to send than its slug and message: members of the problem, and headers. */
export class ProblemError extends InputError {
  readonly members: Readonly<Record<string, unknown>>;
  readonly headers: Readonly<Record<string, string>>;
  /** The status, if the refusal has its own; else null, and the table in src/db/problems.ts gives it. */
  readonly status: number | null;
  constructor(
    slug: string,
    message: string,
    more: { members?: Record<string, unknown>; headers?: Record<string, string>; status?: number } = {},
  ) {
    super(slug, message);
    this.members = more.members ?? {};
    this.headers = more.headers ?? {};
    this.status = more.status ?? null;
  }
}
