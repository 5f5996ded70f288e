import { InputError } from "../../kernel/assert.ts";
import { configOfNode } from "./config.ts";
import { badConfig } from "./resolve.ts";
import type { Setting } from "./settings.ts";
import { redactedValue, SETTING_NAMES, SETTINGS, type SettingName, type Values } from "./settings.ts";
import type { Changed, Config, Reloaded } from "./types.ts";

// Applies a hot reload: all changed live settings, or none.

/** The members of a configuration that contain live settings. */
const LIVE_MEMBERS = ["settings", "client", "replication", "limits", "log"] as const;

/** Applies the new values of live settings to a running node. Only this function changes the node's Config, in place. Code that keeps
 *  `config`, or a member such as `config.limits`, and reads each value when it needs it, therefore sees the current value at no cost.
 *  Throws InputError `bad-config` and changes nothing if the new values conflict with settings that only a restart can change. */
export function takeOver(config: Config, next: Values): Reloaded {
  const differing = SETTING_NAMES.filter((name) => textOf(config.settings[name]) !== textOf(next[name]));
  const isLive = (name: SettingName): boolean => (SETTINGS[name] as Setting<unknown>).isLive === true;
  const listed = (names: readonly SettingName[]): Changed[] =>
    names.map((name) => ({
      name,
      before: redactedValue(name, config.settings[name]),
      after: redactedValue(name, next[name]),
    }));
  const [live, others] = [differing.filter(isLive), differing.filter((name) => !isLive(name))];
  const reloaded = { changed: listed(live), waiting: listed(others) };
  if (live.length === 0) return reloaded;
  const values = { ...config.settings, ...Object.fromEntries(live.map((name) => [name, next[name]])) };
  const fresh = withRestartHint(() => configOfNode(values));
  for (const member of LIVE_MEMBERS) Object.assign(config[member], fresh[member]);
  return reloaded;
}

function withRestartHint<T>(make: () => T): T {
  try {
    return make();
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw badConfig([`restart the node to use these settings, because some of them need that: ${error.message}`]);
  }
}

/** Equal for equal values. */
function textOf(value: unknown): string {
  return JSON.stringify(value, (_, part: unknown) => (part instanceof Map ? [...part] : part));
}
