import { z } from "zod";
import { homeOf, isInside } from "../../core/metadata/homes.ts";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import { ignoreTransient } from "../../replica/api.ts";
import { within } from "../../runtime/async/timeout.ts";
import type { Channel } from "../../runtime/transport/channels.ts";
import { decodeBody, encodeBody, parseBody } from "../../runtime/transport/frames.ts";
import type { Memberships } from "../../security/auth/memberships.ts";
import type { RowKey } from "../../storage/store.ts";
import { stateOf } from "../local-shard.ts";
import { asRefusal } from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";

// Waits until all members enforce a change to the sets that grant rights. In a home, each node checks rights against its own mirror of the
// sets, even if it doesn't hold them. So a write that is on all holders' disks takes effect only when all those mirrors have it.

const CHANNEL = "set-barrier";
const requestSchema = z.object({
  written: z.array(z.object({ bucket: z.string(), key: z.string() })),
  session: z.string().nullable(),
});

/** The members that now enforce the written sets, and those that have not confirmed it. */
export interface BarrierResult {
  readonly have: readonly string[];
  readonly missing: readonly string[];
}

export class SetBarrier {
  readonly #router: Router;
  readonly #memberships: Pick<Memberships, "confirm">;

  constructor(router: Router, memberships: Pick<Memberships, "confirm">) {
    this.#router = router;
    this.#memberships = memberships;
    router.everywhere.placement?.links.serve(CHANNEL, async (channel, { bytes = EMPTY_BYTES }) => {
      const { written, session } = parseBody(requestSchema, decodeBody(bytes));
      channel.send({ head: await this.#confirmHere(written, session), isLast: true });
    });
  }

  /** Waits until each member that serves these sets enforces what a session has written to them. */
  async reach(written: readonly RowKey[], session: string | null, timeoutMs: number): Promise<BarrierResult> {
    const { everywhere } = this.#router;
    const state = stateOf(everywhere);
    const confirmed = new Set<string>();
    const channels: Channel[] = [];
    const members = [...state.members.values()].flatMap(({ id, region }) => {
      // The name of a set must not leave a home that refuses requests from outside.
      const served = written.filter(({ bucket }) => {
        const home = homeOf(state, bucket);
        return home?.outside !== "refuse" || isInside(home, region);
      });
      return served.length > 0 ? [{ id, served }] : [];
    });
    const confirmAt = async (node: string, served: readonly RowKey[]): Promise<boolean> => {
      if (node === everywhere.replica.node) return this.#confirmHere(served, session);
      const bytes = encodeBody({ written: served, session });
      const channel = await this.#router.placement.links.open(node, CHANNEL, { bytes, isLast: true });
      channels.push(channel);
      return (await channel.next()).head === true;
    };
    const confirmations = members.map(async ({ id, served }) => {
      if (await confirmAt(id, served).catch(ignoreTransient)) confirmed.add(id);
    });
    await within(everywhere.env, timeoutMs, Promise.all(confirmations));
    for (const channel of channels) channel.close("no answer in time");
    const ids = members.map(({ id }) => id);
    return { have: ids.filter((id) => confirmed.has(id)), missing: ids.filter((id) => !confirmed.has(id)) };
  }

  async #confirmHere(written: readonly RowKey[], session: string | null): Promise<boolean> {
    return !((await this.#memberships.confirm(written, session).catch(asRefusal)) instanceof Error);
  }
}
