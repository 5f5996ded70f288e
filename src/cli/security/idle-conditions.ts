import { grantText, type WrittenGrant } from "../../security/auth/grant-text.ts";
import type { NodeClient } from "../framework/http-client.ts";
import { rulesOut, schemaOfKeys } from "../framework/schema-fields.ts";

// A condition on a misspelt field guards nothing. Records may have any field, so only its form or a schema can show the mistake.

/** A warning for each condition whose field no record is likely to have. */
export async function idleConditions(client: NodeClient, grants: readonly WrittenGrant[]): Promise<string[]> {
  const warnings: string[] = [];
  for (const grant of grants) {
    if (!grant.fields) continue;
    const [start = ""] = (grant.keyPattern ?? "").split("{");
    const { schema, hasExceptions } = await schemaOfKeys(client, grant.bucketPrefix, start);
    for (const { field } of grant.fields) {
      const warning = `${grantText(grant)} may not guard what you mean`;
      if (!hasExceptions && rulesOut(schema, field.split(".")))
        warnings.push(`${warning}: the schema of its keys allows no field ${field}`);
      else if (field.startsWith("/")) warnings.push(`${warning}: the slash in ${field} is part of the field's name`);
    }
  }
  return warnings;
}
