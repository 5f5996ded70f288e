export type Row = readonly [limit: string, value: string, settingOrError?: string];

/** One table of the page of limits. Its texts are Markdown, with links that start at docs/reference. */
export interface Section {
  /** Other pages link to it. */
  readonly heading: string;
  /** The paragraphs above the table. */
  readonly before?: string;
  readonly rows: readonly Row[];
  /** The paragraphs below the table. */
  readonly after?: string;
}
