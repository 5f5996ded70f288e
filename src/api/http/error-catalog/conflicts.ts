import type { ErrorSubject } from "./types.ts";

export const CONFLICTS_ERRORS: ErrorSubject = {
  heading: "Conflicts",
  groups: [
    {
      note: "See [Conflicts](../concepts/conflicts.md). A sibling is one of the concurrent values of a record, and a dot is the id of a sibling.",
      errors: [
        {
          type: "too-many-siblings",
          status: [409],
          cause: "The record would exceed `limits.siblings`.",
          remedy: "Resolve the conflict, or write with the `Starling-Context` of a read.",
        },
        {
          type: "bad-conflict-id",
          status: [400],
          cause: "The conflict's id is malformed.",
          remedy: "Take the id from `GET /v1/conflicts`.",
        },
        {
          type: "settled",
          status: [404],
          cause: "The conflict is already resolved.",
          remedy: "Read the record to see the result.",
        },
        {
          type: "conflict-changed",
          status: [409],
          cause: "The siblings have changed since you read the conflict.",
          remedy: "Read the conflict that the member `current` names, and choose again.",
        },
        {
          type: "bad-resolve",
          status: [400],
          cause: "The resolution is malformed, or chooses twice for one field.",
          remedy: "Send one of the forms that the detail lists.",
        },
        {
          type: "bad-dot",
          status: [400],
          cause: "A dot is malformed.",
          remedy: "Copy the dot from the conflict.",
        },
        {
          type: "unknown-dot",
          status: [400],
          cause: "The dot is not a sibling of this conflict.",
          remedy: "Read the conflict again, and choose one of its dots.",
        },
        {
          type: "unknown-place",
          status: [400],
          cause: "The path names no field that you can resolve in this conflict.",
          remedy: "Use a path from the conflict.",
        },
        {
          type: "ambiguous-value",
          status: [400],
          cause: "You sent one value, but several fields are in conflict.",
          remedy: "Choose a dot or give a value for each field.",
        },
        {
          type: "contested",
          status: [409],
          cause: "A merge failed, because several sides changed the same field.",
          remedy: "Choose a value for each field in the member `contested`.",
        },
        {
          type: "no-proposal",
          status: [409],
          cause: "No merge can be proposed, because the earlier value is unknown or has another type.",
          remedy: "Choose a value yourself.",
        },
        {
          type: "not-written-there",
          status: [409],
          cause: "No sibling was written in the region that you prefer.",
          remedy: "Choose a value yourself.",
        },
        {
          type: "needs-person",
          status: [409],
          cause: "The bucket's policy picks no winner.",
          remedy: "Choose a value yourself.",
        },
        {
          type: "bad-policy",
          status: [400],
          cause: "The conflict policy is malformed.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "bad-undo",
          status: [400],
          cause: "The request to undo a resolution or an author's edits is malformed.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "not-kept",
          status: [409],
          cause: "The resolution can't be undone, because the losing values were not kept or can't be restored.",
          remedy: "Write the value again yourself.",
        },
        {
          type: "undone-already",
          status: [409],
          cause: "The losing values are already restored.",
          remedy: "Look at the record's conflict.",
        },
      ],
    },
  ],
};
