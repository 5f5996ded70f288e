import type { ErrorSubject } from "./types.ts";

export const SCHEMAS_ERRORS: ErrorSubject = {
  heading: "Schemas and field rules",
  groups: [
    {
      note: "See [Schemas](../build/schemas.md) and [Rules](../build/rules.md).",
      errors: [
        {
          type: "invalid-record",
          status: [422],
          cause: "The write would make the record violate its schema.",
          remedy: "Correct the value that the detail names.",
        },
        {
          type: "forbidden-field",
          status: [422],
          cause: "A rule doesn't let you write this field, or this value.",
          remedy: "Leave out or correct the field that the member `field` names.",
        },
        {
          type: "partial-delete",
          status: [409],
          cause: "A delete or TTL would leave unseen values that break a rule.",
          remedy: "Read the record, and repeat the write if you still want it.",
        },
        {
          type: "too-costly",
          status: [413],
          cause: "Checking the records would take too many steps.",
          remedy: "Send fewer or smaller records, or resolve the record's conflict.",
        },
        {
          type: "bad-schema",
          status: [400],
          cause: "The schema, one of its patterns or its prefix is not supported.",
          remedy: "Correct the part that the detail names.",
        },
        {
          type: "no-such-schema",
          status: [404],
          cause: "The bucket or prefix has no such schema.",
          remedy: "Check the bucket, the prefix and the version.",
        },
      ],
    },
  ],
};
