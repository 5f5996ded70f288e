/** One type of error. Its texts are Markdown, with links that start at docs/reference. */
export interface ErrorEntry {
  /** The problem document's `type`, also called the slug. */
  readonly type: string;
  /** Empty if the error is never an HTTP response. `varies` if the status is taken from another response. */
  readonly status: readonly number[] | "varies";
  readonly cause: string;
  readonly remedy: string;
}

/** One table of the manual's page. */
export interface ErrorGroup {
  /** The paragraph above the table. */
  readonly note?: string;
  readonly errors: readonly ErrorEntry[];
}

/** One section of the manual's page. */
export interface ErrorSubject {
  readonly heading: string;
  readonly groups: readonly ErrorGroup[];
}
