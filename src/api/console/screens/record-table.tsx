import { hrefOf } from "../hash-route.ts";
import { isNumber, type Json, ownField } from "../json.ts";
import { schemaPath, usePolled, usePolledUntilRefused } from "../node.ts";
import { grouped, Name, Table, Waiting } from "../parts.tsx";
import { FIELD_COLUMNS_MAX, fieldColumns, fieldNamesOf } from "../record-fields.ts";
import type { ResponseOf } from "../response-types.ts";
import { type DeclaredField, declaredFields } from "../schema-summary.ts";
import { FieldValue } from "./field-value.tsx";

type Item = ResponseOf<"GET /v1/kv/{bucket}">["items"][number];
type Schemas = ResponseOf<"GET /v1/schemas">["schemas"];

const SCHEMAS_MS = 10_000;

interface RecordTableProps {
  readonly bucket: string;
  /** The beginning of all keys, which the rows leave out. */
  readonly within: string;
  readonly folders: readonly string[];
  readonly items: readonly Item[];
  readonly schema: PageSchema;
}

export interface PageSchema {
  readonly isLoading: boolean;
  readonly fields: readonly DeclaredField[];
  appliesTo(key: string): boolean;
}

/** The schema of the first record that has one. A caller who may not read schemas gets none, and still sees the records. */
export function usePageSchema(bucket: string, items: readonly Item[]): PageSchema {
  const list = usePolledUntilRefused("/v1/schemas", SCHEMAS_MS);
  const ofBucket: Schemas = (list.data?.schemas ?? [])
    .filter((entry) => entry.bucket === bucket)
    .sort((a, b) => (b.prefix?.length ?? 0) - (a.prefix?.length ?? 0));
  const entryOf = (key: string) => ofBucket.find(({ prefix = "" }) => key.startsWith(prefix));
  const entry = items.map(({ key }) => entryOf(key)).find((found) => found !== undefined);
  const one = usePolled(entry ? schemaPath(entry) : null);
  return {
    isLoading: [list, ...(entry ? [one] : [])].some(({ data, problem }) => !data && !problem),
    fields: one.data ? declaredFields(one.data.schema) : [],
    appliesTo: (key) => entryOf(key) === entry,
  };
}

/** A page of folders and records, with a column for each of the records' top-level fields. */
export function RecordTable({ bucket, within, folders, items, schema }: RecordTableProps) {
  // The columns would otherwise change their order when the schema arrives.
  if (schema.isLoading) return <Waiting />;
  const values = items.map(({ value }) => value);
  const { names, leftOut } = fieldColumns(values, schema.fields);
  const defaults = new Map(schema.fields.map((field) => [field.name, field.default]));
  const columns = names.map((name): Column => {
    const present = values.map((value) => ownField(value, name) ?? null).filter((value) => value !== null);
    return { name, default: defaults.get(name), isNumeric: present.length > 0 && present.every(isNumber) };
  });
  const hasValueColumn = names.length === 0 || values.some((value) => fieldNamesOf(value).length === 0);
  const fieldHeads = columns.map(({ name, isNumeric }) => (
    <th scope="col" key={`field ${name}`} class={isNumeric ? "field number" : "field"}>
      <Name text={name} cut={30} />
    </th>
  ));
  const heads = ["key", ...(hasValueColumn ? ["value"] : []), ...fieldHeads, "data type", "bytes"];
  return (
    <div class="records">
      <Table heads={heads} numbers={["bytes"]} label={`Records of ${bucket}`}>
        {folders.map((folder) => (
          <tr key={folder}>
            <th scope="row" class="record">
              <a href={hrefOf("folder", bucket, folder)}>
                <bdi>{folder.slice(within.length)}</bdi>
              </a>
            </th>
            <td class="quiet" colSpan={heads.length - 1}>
              folder
            </td>
          </tr>
        ))}
        {items.map(({ key, type, sizeBytes, conflict, value }) => {
          const hasFields = fieldNamesOf(value).length > 0;
          return (
            <tr key={key}>
              <th scope="row" class="record">
                <a href={hrefOf("data", bucket, key)}>
                  <bdi>{key.slice(within.length) || key}</bdi>
                </a>
                {conflict !== undefined && (
                  <a class="unsure aside" href={hrefOf("conflicts", conflict)}>
                    in conflict
                  </a>
                )}
              </th>
              {hasValueColumn && (hasFields ? <td /> : <Cell value={value} />)}
              {columns.map((column) =>
                hasFields ? (
                  <Cell
                    key={column.name}
                    value={ownField(value, column.name)}
                    otherwise={schema.appliesTo(key) ? column.default : undefined}
                    isNumeric={column.isNumeric}
                  />
                ) : (
                  <td key={column.name} />
                ),
              )}
              <td class="quiet">{type}</td>
              <td class="number quiet">{sizeBytes === undefined ? "" : grouped(sizeBytes)}</td>
            </tr>
          );
        })}
      </Table>
      {leftOut > 0 && (
        <p class="quiet">
          The table shows {FIELD_COLUMNS_MAX} of {grouped(FIELD_COLUMNS_MAX + leftOut)} fields. Open a record to see all
          of its fields.
        </p>
      )}
    </div>
  );
}

interface Column {
  readonly name: string;
  readonly default: Json | undefined;
  readonly isNumeric: boolean;
}

interface CellProps {
  readonly value: Json | undefined;
  /** The schema's default, which isn't stored. */
  readonly otherwise?: Json | undefined;
  readonly isNumeric?: boolean;
}

function Cell({ value, otherwise, isNumeric = false }: CellProps) {
  const isDefault = value === undefined && otherwise !== undefined;
  return (
    <td class={isNumeric ? "number" : undefined}>
      <div class={isDefault ? "cell quiet" : "cell"}>
        <div class="line">
          <FieldValue value={isDefault ? otherwise : value} />
        </div>
        {isDefault && <small>(default)</small>}
      </div>
    </td>
  );
}
