import type { Shown } from "../../core/conflicts/projection.ts";
import { presentSchema, type RecordSchema } from "../../core/metadata/record-schemas.ts";
import { type ControlState, placeOfPolicy } from "../../core/metadata/state.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { RowKey } from "../../storage/store.ts";
import { type MayLack, type RecordCheck, recordCheckOf } from "./record-check.ts";
import { violationText } from "./violation.ts";

// Finds the schema of a key: the one with the longest prefix.

/** Throws a ProblemError `invalid-record`.
 *  @param isNew the write would create the record */
export type Validator = (shown: Shown, isNew?: boolean, mayLack?: MayLack) => void;

/** A schema that applies now. */
export interface ActiveSchema {
  /** `BUCKET` or `BUCKET/PREFIX`. */
  readonly place: string;
  readonly prefix: string;
  readonly version: number;
  /** Both are undefined if the schema allows everything. */
  readonly check: RecordCheck | undefined;
  readonly validate: Validator | undefined;
}

/** The check of a client's write to this key; undefined if no schema applies. */
export function validatorOf(state: ControlState | null, key: RowKey): Validator | undefined {
  if (state === null || state.schemas.size === 0) return undefined;
  for (const schema of schemasOf(state, key.bucket)) if (key.key.startsWith(schema.prefix)) return schema.validate;
  return undefined;
}

const NONE: readonly ActiveSchema[] = [];
const tables = new WeakMap<ControlState["schemas"], ReadonlyMap<string, readonly ActiveSchema[]>>();

/** The schemas of a bucket, the longest prefix first. */
export function schemasOf({ schemas }: ControlState, bucket: string): readonly ActiveSchema[] {
  let table = tables.get(schemas);
  if (!table) {
    table = tableOf(schemas);
    tables.set(schemas, table);
  }
  return table.get(bucket) ?? NONE;
}

/** The checks of the most recently built table, by schema text. A node that receives each new state in full, as a follower does, would
 *  otherwise compile all schemas again after each change of the configuration. */
let lastChecks = new Map<string, RecordCheck | undefined>();

function tableOf(schemas: ReadonlyMap<string, RecordSchema>): ReadonlyMap<string, readonly ActiveSchema[]> {
  const table = new Map<string, ActiveSchema[]>();
  const checks = new Map<string, RecordCheck | undefined>();
  for (const schema of schemas.values()) {
    const present = presentSchema(schema);
    if (!present) continue;
    const { bucket, prefix = "", version, text } = present;
    const check = checks.get(text) ?? lastChecks.get(text) ?? recordCheckOf(text);
    checks.set(text, check);
    const place = placeOfPolicy(present);
    const active = { place, prefix, version, check, validate: check && refusing(check, place, version) };
    table.set(bucket, [...(table.get(bucket) ?? []), active]);
  }
  for (const list of table.values()) list.sort((a, b) => b.prefix.length - a.prefix.length);
  lastChecks = checks;
  return table;
}

function refusing(check: RecordCheck, place: string, version: number): Validator {
  return (shown, isNew, mayLack) => {
    const violation = check(shown, mayLack);
    if (violation === null) return;
    const message = `${violationText(violation, isNew)} (schema ${place}, version ${version})`;
    throw new ProblemError("invalid-record", message, {
      status: 422,
      members: { field: violation.field, schema: place, schemaVersion: version },
    });
  };
}
