import type { AuditEvent } from "../security/audit/line.ts";
import type { Context } from "./context.ts";
import type { DatabaseDeps } from "./deps.ts";

/** Writes an administrative act to the audit log. */
export function noteAct(
  { audit }: Pick<DatabaseDeps, "audit">,
  { requestId, caller, from }: Context,
  what: string,
  details: Omit<AuditEvent, "what" | "by"> = {},
): void {
  audit.note({ what, by: caller.name, from, request: requestId, ...details });
}
