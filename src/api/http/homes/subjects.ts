import { CONFLICTS } from "../forward/conflicts.ts";
import { BACKUPS } from "../forward/backups.ts";
import { KEYS } from "../forward/keys.ts";
import { LOOKING } from "../forward/diagnostics.ts";
import { QUERIES } from "../forward/sql.ts";
import type { Subject } from "../forward/rule.ts";

/** Each subject of the API whose calls are about data. */
export const SUBJECTS: readonly Subject[] = [KEYS, CONFLICTS, LOOKING, QUERIES, BACKUPS];
