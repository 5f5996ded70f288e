import { present } from "../../src/kernel/assert.ts";
import type { Message } from "../../src/runtime/transport/channels.ts";
import { LinkError } from "../../src/runtime/transport/link.ts";
import { SimCluster } from "../sim/cluster.ts";
import { founded, newestState, nodesIn, runningAt, setHome } from "../sim/homes.ts";
import { claim } from "./target.ts";

const [HOLDER, OTHER] = ["eu1", "us1"];
/** Virtual time that a holder gets for its first message. */
const ANSWER_MS = 300;
/** A cluster is used for this many inputs: an old one slows down. */
const INPUTS_OF_CLUSTER = 500;

/** Stands in a question for the version of the table that the holder has. */
export const PRESENT = 77;

/** Two whole nodes in virtual time. One holds the only shard of bucket `b`, and the other one says whatever it is told to. */
export class HostileHolder {
  #cluster: SimCluster | null = null;
  #inputs = 0;

  reset(): void {
    this.#cluster = null;
  }

  /** Opens a channel to the holder. True if the holder has answered with something else than an error. */
  async ask(kind: string, first: Message): Promise<boolean> {
    if (++this.#inputs % INPUTS_OF_CLUSTER === 0) this.reset();
    const c = this.#cluster ?? (await opened());
    this.#cluster = null; // a cluster that has failed is not used again
    const isAnswered = await c.kernel.run(async () => {
      const channel = await runningAt(c, OTHER).placement.links.open(HOLDER, kind, withVersions(c, first));
      const answer = await Promise.race([channel.next().catch(ended), c.kernel.sleep(ANSWER_MS)]);
      channel.close("enough");
      await c.kernel.sleep(50);
      const { status = 200 } = (answer?.head ?? {}) as { status?: number };
      claim(status !== 500, "was answered with 500");
      return answer !== undefined && status < 400;
    });
    for (const { failure } of c.members.values()) claim(failure === null, `stopped a node: ${failure}`);
    this.#cluster = c;
    return isAnswered;
  }
}

async function opened(): Promise<SimCluster> {
  const tuning = () => ({ layout: { partitionBits: 1, leafBits: 2 }, heartbeatMs: 15_000 });
  const c = new SimCluster({ seed: 1, nodes: nodesIn({ eu: 1, us: 1 }), tuning });
  await c.kernel.run(async () => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
  });
  return c;
}

function withVersions(c: SimCluster, first: Message): Message {
  if ((first.head as { mapVersion?: unknown } | null | undefined)?.mapVersion !== PRESENT) return first;
  const { mapVersion } = present(newestState(c).sharding, "there is a home");
  return { ...first, head: { ...(first.head as object), mapVersion } };
}

function ended(error: unknown): undefined {
  if (!(error instanceof LinkError)) throw error;
}
