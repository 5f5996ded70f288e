import { CONFLICTS } from "../forward/conflicts.ts";
import { BACKUPS } from "./backups/subject.ts";
import { KEYS } from "./keys.ts";
import { LOOKING } from "./looking.ts";
import { QUERIES } from "./queries.ts";
import type { Subject } from "./way.ts";

/** Each subject of the API whose calls are about data. */
export const SUBJECTS: readonly Subject[] = [KEYS, CONFLICTS, LOOKING, QUERIES, BACKUPS];
