import { InputError } from "./assert.ts";

/** An InputError that adds JSON members and headers to the problem response. */
export class ProblemError extends InputError {
  readonly members: Readonly<Record<string, unknown>>;
  readonly headers: Readonly<Record<string, string>>;
  /** The HTTP status; null to use the table in src/db/problems.ts. */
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
