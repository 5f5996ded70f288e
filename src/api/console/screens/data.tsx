import { useState } from "preact/hooks";
import { hrefOf } from "../hash-route.ts";
import { usePolled } from "../node.ts";
import { Field, grouped, Pager, Table, Terminal, Trail, Waiting } from "../parts.tsx";
import { quoted } from "../resolution.ts";
import { Record } from "./record.tsx";
import { RecordTable, usePageSchema } from "./record-table.tsx";

/** The data browser: shows all buckets, the keys of one bucket, or one record. */
export function Data({ bucket, recordKey }: { bucket: string | undefined; recordKey: string | undefined }) {
  if (!bucket) return <Buckets />;
  if (recordKey !== undefined) return <Record bucket={bucket} recordKey={recordKey} key={`${bucket}/${recordKey}`} />;
  return <Folder bucket={bucket} within="" key={bucket} />;
}

function Buckets() {
  const { data, problem } = usePolled("/v1/kv", 4_000);
  if (!data) return <Waiting problem={problem} />;
  return (
    <>
      <h1>{data.buckets.length === 1 ? "1 bucket" : `${data.buckets.length} buckets`}</h1>
      {data.buckets.length === 0 && <p>Nothing is stored yet.</p>}
      <Table heads={["bucket", "records"]} numbers={["records"]} label="Buckets">
        {data.buckets.map(({ bucket, records }) => (
          <tr key={bucket}>
            <th scope="row">
              <a href={hrefOf("data", bucket)}>{bucket}</a>
            </th>
            <td class="number">{grouped(records)}</td>
          </tr>
        ))}
      </Table>
      <Terminal path="/v1/kv" command="kv ls" />
    </>
  );
}

/** Lists the records and folders directly inside a folder. @param within the beginning of the keys; empty for the whole bucket */
export function Folder({ bucket, within }: { bucket: string; within: string }) {
  const [typed, setTyped] = useState("");
  const [after, setAfter] = useState<readonly string[]>([]);
  const prefix = within + typed;
  const query = new URLSearchParams({ prefix, delimiter: "/", values: "true", limit: "100" });
  const cursor = after.at(-1);
  if (cursor !== undefined) query.set("cursor", cursor);
  const path = `/v1/kv/${encodeURIComponent(bucket)}?${query}` as const;
  const { data, problem } = usePolled(path, 4_000);
  const schema = usePageSchema(bucket, data?.items ?? []);
  const folders = data?.folders ?? [];
  return (
    <>
      <Trail bucket={bucket} to={within} />
      <h1>
        <bdi>{within || bucket}</bdi>
      </h1>
      <Field
        label={within === "" ? "Key begins with" : "Key continues with"}
        value={typed}
        onInput={(text) => {
          setAfter([]);
          setTyped(text);
        }}
      />
      {!data && <Waiting problem={problem} />}
      {data && data.items.length + folders.length === 0 && <p>No record here{typed !== "" && " has this prefix"}.</p>}
      {data && data.items.length + folders.length > 0 && (
        <RecordTable bucket={bucket} within={within} folders={folders} items={data.items} schema={schema} />
      )}
      <Pager after={after} next={data?.cursor} go={setAfter} />
      <Terminal path={path} command={`kv ls ${quoted(bucket)}${prefix && ` --prefix ${quoted(prefix)}`}`} />
    </>
  );
}
