import type { Api } from "../../http/api/api.ts";
import { isPassing } from "../../replication/api.ts";
import type { Closer } from "../../storage/closing.ts";
import type { World } from "../../world/world.ts";
import type { Answerer } from "./elsewhere.ts";
import type { Records } from "./records.ts";

/** What a gateway gets from its node. */
export interface GatewayParts {
  readonly api: Api;
  readonly world: World;
  readonly records: Records;
}

export interface Gateway {
  /** Opens the ports that the settings name, and adds what closes them. Returns what other members should know, for gossip. */
  open(closers: Closer[]): Promise<Readonly<Record<string, string>>>;
  readonly answerOthers: Answerer;
}

/** Runs work that no client waits for, and that is done again later if it fails now. */
export function inBackground({ log }: Pick<World, "log">, event: string, work: Promise<unknown>): void {
  void work.catch((error: unknown) => {
    if (!isPassing(error)) throw error;
    log.warn(event, { reason: error.message });
  });
}
