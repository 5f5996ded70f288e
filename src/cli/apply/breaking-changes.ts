import { mayCover } from "../../client/app/grants.ts";
import { coversBucket } from "../../core/metadata/bucket-rights.ts";
import { type ItemOf, ofKind, pathOf, placeOf, schemaIn } from "./items.ts";
import { type Mistake, placeText } from "./mistakes.ts";
import { kindOf, narrowings } from "./narrowings.ts";
import { changesOf, type Plan } from "./plan.ts";

// Finds the changes of a plan after which nodes refuse values that they accepted before. Old devices still send such
// values, and stored records have them. Pure.

export function breakingChanges(plan: Plan): Mistake[] {
  return [...narrowedSchemas(plan), ...abandonedRecords(plan)];
}

/** The first schema of some keys breaks nothing that was promised, so it is never listed. */
function narrowedSchemas(plan: Plan): Mistake[] {
  return changesOf(plan, "schema").flatMap((change) => {
    const [old, next] = [plan.before, plan.after].map(
      (items) => schemaIn(items, change.name, change.prefix ?? "").schema,
    );
    if (old === undefined || next === undefined) return [];
    return narrowings(old, next).map((problem) => ({ path: pathOf(change), problem }));
  });
}

/** Finds a renamed prefix: the file no longer declares its records, and takes the rights to them from a role. */
function abandonedRecords(plan: Plan): Mistake[] {
  const removed = changesOf(plan, "schema").flatMap((change) => (change.after ? [] : placeOf(change)));
  const undeclared = new Set([...plan.kept.map(placeText), ...removed]);
  return ofKind(plan.before, "schema")
    .filter((schema) => kindOf(schema.value) && undeclared.has(placeOf(schema)))
    .flatMap((schema) =>
      changesOf(plan, "role")
        .filter(({ before, after }) => after && hasRightTo(before, schema) && !hasRightTo(after, schema))
        .map((role) => ({
          path: pathOf(role),
          problem: `this role loses its rights to ${schema.name}/${schema.prefix}, whose records are no longer declared. A prefix can't be renamed: keep the old one`,
        })),
    );
}

function hasRightTo(role: ItemOf<"role"> | undefined, { name, prefix = "" }: ItemOf<"schema">): boolean {
  return (role?.value ?? []).some((grant) => {
    if (grant.keyPattern === undefined) return coversBucket(grant, name);
    return grant.bucketPrefix === name && mayCover(grant.keyPattern, prefix);
  });
}
