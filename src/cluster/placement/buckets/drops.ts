import type { Drop } from "../../../core/metadata/drops.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { OutcomeUnknown, RaftRefusal } from "../../control-plane/api.ts";
import type { ControlPlane } from "../../control-plane/control-plane.ts";
import { shardNumbered } from "../shard-map.ts";
import { CLEAR_MS } from "./purge.ts";
import type { BucketRpc } from "./rpc.ts";

// Coordinates the drop of a bucket, which is over only when no member has a record of it.

const LEFT_MS = 5_000;
const PROPOSE_MS = 5_000;
/** The pause between two rounds, in which deletions reach the other holders. */
const ROUND_MS = 500;
const IDLE_MS = 3_600_000;

export interface DropsOptions {
  readonly env: Env;
  readonly plane: Pick<ControlPlane, "state" | "status" | "propose">;
  readonly questions: BucketRpc;
  readonly onFailure: (error: unknown) => void;
}

/** What all members have of one bucket. */
export interface DropSurvey {
  /** Each shard counts with the holder that has the most. */
  readonly records: number;
  /** Why each of these members gave no answer. */
  readonly away: ReadonlyMap<string, string>;
  /** For each shard with records, a member that can delete them. */
  readonly clearers: ReadonlyMap<number, string>;
  /** Records that no deletion reaches yet: strays, and those in a copy that is being fetched or handed over. */
  readonly stuck: readonly string[];
}

/** The leader takes each drop to its end. It keeps nothing between two rounds, so the next leader goes on where this one has stopped. */
export class Drops {
  readonly #o: DropsOptions;
  readonly #looks: PeriodicTask;

  constructor(options: DropsOptions) {
    this.#o = options;
    this.#looks = new PeriodicTask(options.env, async () => {
      await Promise.all(this.#mine().map((drop) => this.#round(drop))).catch(options.onFailure);
      return this.#mine().length > 0 ? ROUND_MS : IDLE_MS;
    });
  }

  /** To be called after each change of the state or of the leader. */
  follow(): void {
    if (this.#mine().length > 0) this.#looks.within(0);
  }

  stop(): void {
    this.#looks.stop();
  }

  /** @param since names a drop: each member that answers has stopped writing to the bucket */
  async survey(state: ControlState, bucket: string, since: number | null): Promise<DropSurvey> {
    const members = [...state.members.keys()].sort();
    const ask = async (node: string) =>
      [node, await this.#o.questions.ask(node, "left", { bucket, since }, LEFT_MS)] as const;
    const [away, clearers, most] = [new Map<string, string>(), new Map<number, string>(), new Map<number, number>()];
    const stuck: string[] = [];
    for (const [node, answer] of await Promise.all(members.map(ask))) {
      if (answer instanceof Error) away.set(node, answer.message);
      else
        for (const { shard, records, mayClear } of answer) {
          most.set(shard, Math.max(records, most.get(shard) ?? 0));
          if (!mayClear) stuck.push(`${node} has records in its copy of ${shardNumbered(state, shard)?.name ?? shard}`);
          else if (!clearers.has(shard)) clearers.set(shard, node);
        }
    }
    return { records: [...most.values()].reduce((sum, one) => sum + one, 0), away, clearers, stuck };
  }

  #mine(): readonly Drop[] {
    const { plane } = this.#o;
    const drops = plane.state?.drops;
    return drops && plane.status().role === "leader" ? drops : [];
  }

  async #round({ bucket, since }: Drop): Promise<void> {
    const { plane, questions } = this.#o;
    // Members answer at different moments, and a stray record may pass from one to another between these. A second survey sees it.
    for (let clean = 0; clean < 2; clean++) {
      if (!plane.state) return;
      const { away, clearers, stuck } = await this.survey(plane.state, bucket, since);
      const clear = ([shard, node]: [number, string]): Promise<unknown> =>
        questions.ask(node, "clear", { bucket, since, shard }, 4 * CLEAR_MS);
      await Promise.all([...clearers].map(clear));
      if (away.size + clearers.size + stuck.length > 0) return;
    }
    const said = { by: "starling", reason: null, ifVersion: null };
    await plane.propose({ kind: "end-drop", bucket, since, outcome: "done", ...said }, PROPOSE_MS).catch((error) => {
      if (!(error instanceof RaftRefusal || error instanceof OutcomeUnknown)) throw error;
    });
  }
}
