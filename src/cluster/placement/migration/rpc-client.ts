import type { ControlState } from "../../../core/metadata/state.ts";
import type { NodeId } from "../../../kernel/ids.ts";
import { Unavailable } from "../../../replica/api.ts";
import { isTransient } from "../../../replica/types/transient-errors.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { ChannelRefused } from "../../../runtime/transport/channels.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import { RpcService, type RpcServiceOptions, type ServiceHandlers } from "../../../runtime/transport/rpc.ts";
import { CALLS, type Kind, type MigrationRequest, type MigrationResponse } from "./rpc-messages.ts";

// The client side of the migration RPC.

/** How long the called node waits for the caller's newer state. */
const LEARN_MS = 1_000;
/** For calls that read or write a page of records. */
const PAGE_MS = 20_000;
/** For calls to which a healthy node responds at once. */
export const SHORT_MS = 2_500;

export type MigrationRpcHandlers = ServiceHandlers<typeof CALLS>;

export interface MigrationRpcClientOptions
  extends Pick<RpcServiceOptions<typeof CALLS>, "self" | "links" | "handlers"> {
  readonly env: Env;
  readonly isAlive: (node: NodeId) => boolean;
  readonly plane: { readonly state: ControlState | null; learnFrom(node: string): Promise<boolean> };
}

/** Calls any node, this one included, about a move. The node responds by a state that is at least as new as this node's. */
export class MigrationRpcClient {
  readonly #service: RpcService<typeof CALLS>;
  readonly #isAlive: MigrationRpcClientOptions["isAlive"];

  constructor(options: MigrationRpcClientOptions) {
    const { env, plane } = options;
    this.#isAlive = options.isAlive;
    const own = (): number => plane.state?.version ?? 0;
    const reach = async (wanted: number, from: string): Promise<void> => {
      if (own() < wanted) await within(env, LEARN_MS, plane.learnFrom(from));
      if (own() < wanted) throw new Unavailable("move-waits", "it lacks the newest configuration");
    };
    const version = { own, reach };
    this.#service = new RpcService({ ...options, channel: "move", calls: CALLS, isRefusal: isTransient, version });
  }

  /** Rejects with Unavailable, whose message names the node. */
  call<K extends Kind>(
    node: string,
    kind: K,
    request: MigrationRequest<K>,
    timeoutMs: number = PAGE_MS,
  ): Promise<MigrationResponse<K>> {
    return this.#service.call(node, kind, request, timeoutMs).catch((error: unknown) => {
      if (!isTransient(error)) throw error;
      // A node that is alive may be late because it waits for a third one.
      const failed =
        !(error instanceof ChannelRefused) && this.#isAlive(node as NodeId)
          ? "doesn't respond in time"
          : "can't be reached";
      throw new Unavailable(
        "move-waits",
        error instanceof LinkError ? `${node} ${failed}` : `${node}: ${error.message}`,
      );
    });
  }
}

/** Like `Promise.all`, but it lets all work finish first, and its error names the first few nodes that failed. */
export async function allOf<T>(work: readonly Promise<T>[]): Promise<T[]> {
  const results = await Promise.allSettled(work);
  const errors: unknown[] = results.flatMap((result) => (result.status === "rejected" ? [result.reason] : []));
  if (errors.length === 0) return results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  const other = errors.find((error) => !(error instanceof Unavailable));
  if (other) throw other;
  const reasons = new Set(errors.map((error) => (error as Unavailable).message));
  throw new Unavailable("move-waits", [...reasons].slice(0, 3).join("; "));
}
