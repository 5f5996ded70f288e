import { isPassing } from "../../replica/api.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Closer } from "../../storage/close-all.ts";
import type { Api } from "../http/handler/api.ts";
import type { Records } from "./records.ts";
import type { Answerer } from "./rpc.ts";

/** What a gateway gets from its node. */
export interface GatewayParts {
  readonly api: Api;
  readonly env: Env;
  readonly records: Records;
}

export interface Gateway {
  /** Opens the ports that the settings name, and adds what closes them. Returns what other members should know, for gossip. */
  open(closers: Closer[]): Promise<Readonly<Record<string, string>>>;
  readonly answerOthers: Answerer;
}

/** Runs work that no client waits for, and that is done again later if it fails now. */
export function inBackground({ log }: Pick<Env, "log">, event: string, work: Promise<unknown>): void {
  void work.catch((error: unknown) => {
    if (!isPassing(error)) throw error;
    log.warn(event, { reason: error.message });
  });
}
