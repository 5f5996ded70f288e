import { takeOver } from "../runtime/config/reload.ts";
import type { Values } from "../runtime/config/settings.ts";
import type { Changed, Config, Reloaded } from "../runtime/config/types.ts";
import type { Log } from "../runtime/env/env.ts";
import type { AuditLog } from "../security/audit/log.ts";

// Hot reload of the configuration, without a restart.

/** Who asked for a reload. */
export interface ReloadRequester {
  readonly by: string;
  readonly from?: string;
  readonly request?: string;
}

export interface ReloadParts {
  readonly config: Config;
  /** Reads and checks the settings again. Without it there is nothing new. */
  readonly reread: (() => Values) | undefined;
  readonly audit: Pick<AuditLog, "note">;
  readonly log: Log;
}

/** Returns the function that reads a node's settings again and takes over what can change while it runs. It throws InputError `bad-config`
 *  and changes nothing if a value is wrong. */
export function reloadOf({ config, reread, audit, log }: ReloadParts): (asking: ReloadRequester) => Reloaded {
  return (asking) => {
    const reloaded = takeOver(config, reread?.() ?? config.settings);
    const said = { changed: reloaded.changed.map(lineOf), waiting: reloaded.waiting.map(lineOf) };
    log.info("node.reloaded", said);
    audit.note({ what: "settings.reload", ...asking, ...said });
    return reloaded;
  };
}

function lineOf({ name, before, after }: Changed): string {
  return `${name}: ${before || "none"} → ${after || "none"}`;
}
