import { errorsOf, INTERNAL_TYPES, NODE_SUBJECTS, SUBJECTS } from "../../../src/api/http/error-catalog/catalog.ts";
import type { ErrorEntry, ErrorGroup } from "../../../src/api/http/error-catalog/types.ts";
import { table } from "./markdown.ts";

const INTRODUCTION = `# Errors

Use this page to look up an error that you got from the HTTP API, the [client library](client.md) or a command. Search the page for the error's type.

\`npm run reference\` writes this page from the catalog in \`src/api/http/error-catalog\`.

## Problem documents

A node reports an error as a problem document (RFC 9457), with the content type \`application/problem+json\`:

\`\`\`console
$ curl http://127.0.0.1:7001/v1/kv/demo/nothing
{"type":"unknown","title":"unknown","status":404,"detail":"there is no record demo/nothing at this node","instance":"01ea26d9-3a"}
\`\`\`

| member | meaning |
|---|---|
| \`type\` | The stable name of the error, also called its slug. Your program should test this member. |
| \`title\` | The type with spaces instead of hyphens. |
| \`status\` | The HTTP status. |
| \`detail\` | An explanation for people. Don't let your program depend on its wording, which can change between releases. |
| \`instance\` | The id of the request, as in the header \`Starling-Request-Id\`. |

Some errors have further members, by which a program can decide:

| member | in | meaning |
|---|---|---|
| \`value\`, \`min\`, \`max\` | \`out-of-bounds\` | The counter's value and its bounds. |
| \`waitsForReplication\` | \`out-of-bounds\` | True if a part of the counter can't be used until other nodes have received it. A later retry may succeed. |
| \`item\`, \`itemDetail\` | a refused atomic batch | The index of the refused item, and the reason without the words about the batch. |
| \`missesEdits\` | a refusal of [a device's edits](sync-protocol.md) | The node is missing earlier edits of the device. Another node may accept the batch. |
| \`because\` | \`not-found\`, \`bad-sql\`, \`wrong-type\` | Narrows the type to \`unknown-route\`, \`unknown-table\` or \`has-bounds\`. |

As a rule, a 4xx status means that you must change the request or the data first. A 503 means that the same request may succeed at another node, or after the
seconds in \`Retry-After\`. Before you retry a write, read [Retries](../build/retries.md): after some errors, the write may already be stored.

An error can reach you in other forms, too:

- The client library throws a [\`StarlingError\`](client.md), whose \`slug\` is the type.
- A command prints the detail. It exits with 3 after a 404, with 4 after another 4xx, with 5 if no node responds, and with 6 after a 5xx.
- A batch reports a \`problem\` for each item that failed. An import lists the \`slug\` of each line that it refused.
- The [Redis port](../protocols/redis.md) puts a code of Redis before the type, as in \`NOPERM forbidden: …\`.
- The [object store](../protocols/object-store.md) uses the error codes of S3, which this page doesn't list.

In the tables, a dash as the status marks an error that doesn't come as an HTTP response. [Limits](limits.md) has the values of the limits, and the
[glossary](../concepts/glossary.md) explains terms such as home, holder and hold.
`;

const INTERNAL = `## Internal types

Nodes use these types among themselves or inside one process, so you should meet them only in logs.
`;

const code = (text: string): string => `\`${text}\``;

function rowOf({ type, status, cause, remedy }: ErrorEntry): string[] {
  return [code(type), status === "varies" ? status : status.join(", ") || "–", cause, remedy];
}

function groupText({ note, errors }: ErrorGroup): string {
  return `${note ? `${note}\n\n` : ""}${table(["type", "status", "when it happens", "what to do"], errors.map(rowOf))}`;
}

/** The text of docs/reference/errors.md. */
export function errorsPage(): string {
  const sections = SUBJECTS.flatMap(({ heading, groups }) => [`## ${heading}\n`, ...groups.map(groupText)]);
  const kinds = Object.entries(INTERNAL_TYPES).map(([kind, types]) => `- ${kind}: ${types.map(code).join(", ")}.\n`);
  return [INTRODUCTION, ...sections, INTERNAL, kinds.join("")].join("\n");
}

/** The text of src/api/http/error-types.ts, the list for /openapi.json. */
export function errorTypes(): string {
  const types = errorsOf(NODE_SUBJECTS)
    .filter(({ status }) => status === "varies" || status.length > 0)
    .map(({ type }) => type)
    .sort();
  return `// Generated from error-catalog/ by \`npm run reference\`, so that a node doesn't load the catalog's texts. Don't edit it.

/** The types of the errors that a node sends over HTTP. */
export const ERROR_TYPES: readonly string[] = [
${types.map((type) => `  "${type}",\n`).join("")}];
`;
}
