import { useState } from "preact/hooks";
import { hrefOf } from "../hash-route.ts";
import type { Json } from "../json.ts";
import { schemaPath, usePolled, usePolledUntilRefused } from "../node.ts";
import { Ago, Field, Listing, Name, Pager, Table, Terminal, Value, Waiting } from "../parts.tsx";
import type { ResponseOf } from "../response-types.ts";
import { allowedText, SCHEMA_ROWS_MAX, type SchemaRow, schemaRows } from "../schema-summary.ts";

type Entry = ResponseOf<"GET /v1/schemas">["schemas"][number];

/** Each schema on a page takes a request. */
const PAGE_SIZE = 10;

const placeOf = ({ bucket, prefix = "" }: Entry): string => `${bucket}/${prefix}`;

/** Lists the JSON Schemas of the buckets that the caller may read, each with its fields. */
export function Schemas() {
  return (
    <>
      <h2>Schemas</h2>
      <Listing of={usePolledUntilRefused("/v1/schemas", 4_000)} what="schemas" needs="the right to read a whole bucket">
        {({ schemas }) => <SchemaPages entries={schemas} />}
      </Listing>
      <Terminal path="/v1/schemas" command="schema ls" />
    </>
  );
}

function SchemaPages({ entries }: { entries: readonly Entry[] }) {
  const [typed, setTyped] = useState("");
  const [after, setAfter] = useState<readonly string[]>([]);
  if (entries.length === 0) return <p>No bucket that you may read has a schema.</p>;
  const found = entries.filter((entry) => placeOf(entry).includes(typed));
  const [start, end] = [after.length * PAGE_SIZE, (after.length + 1) * PAGE_SIZE];
  const filter = (text: string): void => {
    setAfter([]);
    setTyped(text);
  };
  return (
    <>
      {(entries.length > PAGE_SIZE || typed !== "") && (
        <Field label="Bucket or prefix contains" value={typed} onInput={filter} />
      )}
      {found.length === 0 && <p>No schema matches.</p>}
      {found.slice(start, end).map((entry) => (
        <Schema key={placeOf(entry)} entry={entry} />
      ))}
      <Pager after={after} next={found.length > end ? String(end) : undefined} go={setAfter} />
    </>
  );
}

function Schema({ entry }: { entry: Entry }) {
  const { bucket, prefix, version, by, reason, at } = entry;
  const { data, problem } = usePolled(schemaPath(entry));
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <h3>
        <a href={prefix === undefined ? hrefOf("data", bucket) : hrefOf("folder", bucket, prefix)}>
          <Name text={placeOf(entry)} />
        </a>
      </h3>
      <p class="quiet wraps">
        Version {version}, set by <bdi>{by}</bdi> · <Ago at={at} />
        {reason !== null && (
          <>
            {" "}
            ·{" "}
            <q>
              <bdi>{reason}</bdi>
            </q>
          </>
        )}
      </p>
      {data ? <Fields schema={data.schema} place={placeOf(entry)} /> : <Waiting problem={problem} />}
      {data && (
        <details class="source" onToggle={(event) => setOpen(event.currentTarget.open)}>
          <summary>All rules, as JSON Schema</summary>
          {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll it */}
          {isOpen && <pre tabIndex={0}>{JSON.stringify(data.schema, null, 2)}</pre>}
        </details>
      )}
    </>
  );
}

function Fields({ schema, place }: { schema: Json; place: string }) {
  const rows = schemaRows(schema);
  if (rows.length === 0)
    return (
      <p>
        Each record: <Value value={allowedText(schema, schema)} />
      </p>
    );
  return (
    <div class="declared">
      <Table heads={["field", "allows", "presence"]} label={`Fields of ${place}`}>
        {rows.slice(0, SCHEMA_ROWS_MAX).map((row) => (
          <FieldRow key={JSON.stringify([row.parents, row.name])} root={schema} row={row} />
        ))}
      </Table>
      {rows.length > SCHEMA_ROWS_MAX && <p class="quiet">These are the first {SCHEMA_ROWS_MAX} fields.</p>}
    </div>
  );
}

function FieldRow({ root, row }: { root: Json; row: SchemaRow }) {
  return (
    <tr>
      <th scope="row" class="wraps">
        {row.parents.map((parent) => (
          <span class="quiet" key={parent}>
            {parent === null ? <em>each</em> : <Name text={parent} cut={30} />} ›{" "}
          </span>
        ))}
        <Name text={row.name} cut={120} />
      </th>
      <td>
        <Value value={allowedText(root, row.schema)} cut={160} />
      </td>
      <td>
        {/* Nodes don't apply defaults, so a required field must be stored even if it has one. */}
        {row.isRequired ? (
          "required"
        ) : row.default === undefined ? (
          <span class="quiet">optional</span>
        ) : (
          <>
            default <Value value={JSON.stringify(row.default)} cut={60} />
          </>
        )}
      </td>
    </tr>
  );
}
