import { present } from "../../kernel/assert.ts";

// Gives the forms of a union their own names in /openapi.json, so that a generator makes a class for each. This works on the finished
// document, because the schemas that check requests are built at each start of a node, and one of them may cover several forms.

export interface Schema {
  readonly properties?: Record<string, Schema>;
  readonly enum?: readonly string[];
  readonly oneOf?: readonly Schema[];
  readonly anyOf?: readonly Schema[];
  items?: Schema;
  readonly $ref?: string;
  readonly type?: string;
  readonly discriminator?: object;
}

/** The unions, each with the member that tells its forms apart. */
const UNIONS = { Op: "op", Hold: "op", BatchItem: "action", FeedLine: "kind", FeedEvent: "event", QueryEvent: "event" };

const pathOf = (name: string): string => `#/components/schemas/${name}`;

/** A form is named after its value and its union, such as `IncrementOp`. */
export function nameForms(schemas: Record<string, Schema>): void {
  const list = present(schemas.Batch?.properties?.items, "a batch has items");
  schemas.BatchItem = present(list.items, "a list has a schema for its items");
  list.items = { $ref: pathOf("BatchItem") };
  for (const [union, propertyName] of Object.entries(UNIONS)) {
    const { oneOf = [], anyOf = [], ...rest } = present(schemas[union], "a route uses each union");
    const mapping: Record<string, string> = {};
    for (const form of [...oneOf, ...anyOf])
      for (const value of form.properties?.[propertyName]?.enum ?? []) {
        const name = value.charAt(0).toUpperCase() + value.slice(1) + union;
        schemas[name] = {
          ...form,
          properties: { ...form.properties, [propertyName]: { type: "string", enum: [value] } },
        };
        mapping[value] = pathOf(name);
      }
    const forms = Object.values(mapping).map(($ref) => ({ $ref }));
    schemas[union] = { ...rest, oneOf: forms, discriminator: { propertyName, mapping } };
  }
}
