import type { Campaign } from "./campaign.ts";
import type { JobResult } from "./worker.ts";

/** A campaign stops after so many failed seeds. It is broken, and further failures would only fill the list. */
export const FAILED_MAX = 10;

export interface Counts {
  tried: number;
  failed: number;
}

/** What one campaign has done in this hunt. */
export class Progress {
  readonly campaign: Campaign;
  readonly counts: Counts = { tried: 0, failed: 0 };
  readonly files: Map<string, Counts> = new Map();
  readonly excuses: Map<string, number> = new Map();
  /** Includes the seeds that are still running. */
  started = 0;
  cpuMs = 0;

  constructor(campaign: Campaign) {
    this.campaign = campaign;
  }

  /** The CPU time per weight that the campaign will have used halfway through one more seed. The lowest one runs next. */
  get load(): number {
    const meanMs = this.counts.tried === 0 ? 1_000 : this.cpuMs / this.counts.tried;
    return ((this.started + 0.5) * meanMs) / this.campaign.weight;
  }

  add({ outcome: { failures, files = [], excuses = {} }, cpuMs }: JobResult): void {
    this.cpuMs += cpuMs;
    this.counts.tried += 1;
    if (failures.length > 0) this.counts.failed += 1;
    for (const file of files) {
      const { tried, failed } = this.files.get(file) ?? { tried: 0, failed: 0 };
      this.files.set(file, { tried: tried + 1, failed: failed + Number(failures.some((one) => one.file === file)) });
    }
    for (const [kind, count] of Object.entries(excuses)) this.excuses.set(kind, (this.excuses.get(kind) ?? 0) + count);
  }
}
