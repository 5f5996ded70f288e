/** A randomized test that the hunt can run for any seed. */
export interface Campaign {
  readonly name: string;
  /** Campaigns get CPU time in proportion to their weights. */
  readonly weight: number;
  /** The shell command that repeats this seed. */
  command(seed: number): string;
  /** Runs in a worker. An error that it throws counts as a failure of the seed. */
  run(seed: number): Promise<Outcome>;
}

export interface Outcome {
  readonly failures: readonly Failure[];
  /** The test files that ran, if the summary should count each of them separately. */
  readonly files?: readonly string[];
  /** How often the checkers excused a result, by the kind of excuse. */
  readonly excuses?: Readonly<Record<string, number>>;
}

export interface Failure {
  readonly message: string;
  /** The one of the outcome's files that failed. */
  readonly file?: string;
  /** A command that repeats the failure faster than the campaign's command does. */
  readonly command?: string;
}

/** What a module must export to provide campaigns. `root` is a built checkout. */
export interface CampaignModule {
  campaignsIn(root: string): readonly Campaign[];
}
