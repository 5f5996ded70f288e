import { ACCESS_ERRORS } from "./access.ts";
import { BACKUP_ERRORS } from "./backup.ts";
import { BOUNDED_COUNTERS_ERRORS } from "./bounded-counters.ts";
import { BUCKETS_ERRORS } from "./buckets.ts";
import { CERTIFICATES_ERRORS } from "./certificates.ts";
import { CHANGE_FEED_ERRORS } from "./change-feed.ts";
import { CLIENT_LIBRARY_ERRORS } from "./client-library.ts";
import { CONDITIONS_ERRORS } from "./conditions.ts";
import { CONFIGURATION_ERRORS } from "./configuration.ts";
import { CONFLICTS_ERRORS } from "./conflicts.ts";
import { CONSISTENCY_ERRORS } from "./consistency.ts";
import { DOCUMENTS_ERRORS } from "./documents.ts";
import { FILES_ERRORS } from "./files.ts";
import { IMPORT_ERRORS } from "./import.ts";
import { MEMBERSHIP_ERRORS } from "./membership.ts";
import { RECORDS_ERRORS } from "./records.ts";
import { REQUESTS_ERRORS } from "./requests.ts";
import { SCHEMAS_ERRORS } from "./schemas.ts";
import { SERVICES_ERRORS } from "./services.ts";
import { SIZES_ERRORS } from "./sizes.ts";
import { SQL_ERRORS } from "./sql.ts";
import { STARTUP_ERRORS } from "./startup.ts";
import type { ErrorEntry, ErrorSubject } from "./types.ts";
import { UNAVAILABLE_NODES_ERRORS } from "./unavailable-nodes.ts";

// Each type of error, with its status, cause and remedy. `npm run reference` writes docs/reference/errors.md from this
// catalog, and the list of types in ../error-types.ts. The product imports only that list, so no bundle has these texts.

export { INTERNAL_TYPES } from "./internal.ts";

/** The errors of nodes and commands, in the order of the manual. */
export const NODE_SUBJECTS: readonly ErrorSubject[] = [
  REQUESTS_ERRORS,
  RECORDS_ERRORS,
  SIZES_ERRORS,
  CONDITIONS_ERRORS,
  CONSISTENCY_ERRORS,
  BOUNDED_COUNTERS_ERRORS,
  CONFLICTS_ERRORS,
  SCHEMAS_ERRORS,
  CHANGE_FEED_ERRORS,
  FILES_ERRORS,
  DOCUMENTS_ERRORS,
  IMPORT_ERRORS,
  SQL_ERRORS,
  SERVICES_ERRORS,
  ACCESS_ERRORS,
  CERTIFICATES_ERRORS,
  BUCKETS_ERRORS,
  MEMBERSHIP_ERRORS,
  CONFIGURATION_ERRORS,
  UNAVAILABLE_NODES_ERRORS,
  BACKUP_ERRORS,
  STARTUP_ERRORS,
];

export const SUBJECTS: readonly ErrorSubject[] = [...NODE_SUBJECTS, CLIENT_LIBRARY_ERRORS];

export function errorsOf(subjects: readonly ErrorSubject[]): ErrorEntry[] {
  return subjects.flatMap(({ groups }) => groups.flatMap(({ errors }) => errors));
}
