import { resolveSettings } from "../../../src/runtime/config/resolve.ts";
import type { SettingName, Values } from "../../../src/runtime/config/settings.ts";

/** All settings: these as on the command line, the others at their defaults. */
export function settingsOf(flags: Partial<Record<SettingName, string>> = {}): Values {
  const named = Object.entries(flags) as [SettingName, string][];
  return resolveSettings({ environment: new Map(), flags: new Map(named) }).values;
}
