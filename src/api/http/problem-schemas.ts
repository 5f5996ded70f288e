import { z } from "@hono/zod-openapi";
import { ERROR_TYPES } from "./error-types.ts";

// The schemas of errors, for /openapi.json.

const knownType = z.enum(ERROR_TYPES).openapi("ErrorType", { description: "The types of errors in this release." });
/** With the list alone, a generated client would fail to parse an error that a later release adds. */
export const errorType = z
  .union([knownType, z.string()])
  .openapi({ description: "Later releases add types. Handle a type that you don't know by its status." });

export const problem = z
  .looseObject({
    type: errorType,
    title: z.string(),
    status: z.int(),
    detail: z.string(),
    instance: z.string().optional(),
    because: z.string().optional().openapi({
      description:
        "Narrows the type: `unknown-route` for `not-found`, `unknown-table` for `bad-sql`, and `has-bounds` for `wrong-type`.",
    }),
    item: z.int().optional().openapi({ description: "For an atomic batch: the index of the item that was refused." }),
    itemDetail: z.string().optional().openapi({
      description: "Why that item was refused. It is `detail` without the words about the batch.",
    }),
    missesEdits: z.boolean().optional().openapi({
      description:
        "For a device's edits: true if the node is missing earlier edits of the device, so that another node may accept the batch.",
    }),
    waitsForReplication: z.boolean().optional().openapi({
      description:
        "For `out-of-bounds`: true if a part of the counter can't be used until other nodes have received it, so that a later retry may succeed.",
    }),
  })
  .openapi("Problem", {
    description: "An error as in RFC 9457. `type` is a short name that stays the same, `detail` says what to do.",
  });
