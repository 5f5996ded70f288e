import { useState } from "preact/hooks";
import { usePolled } from "../node.ts";
import { Ago, grouped, Table, Terminal, Waiting } from "../parts.tsx";

interface Props {
  readonly bucket: string;
  readonly prefix: string;
  /** Narrows the inbox to the keys of a group. */
  readonly choose: (keys: { bucket: string; prefix: string }) => void;
}

/** The open conflicts by key prefix and field. The node reads each conflict for this, so they are counted only on request. */
export function ConflictGroups({ bucket, prefix, choose }: Props) {
  const [isShown, setShown] = useState(false);
  const query = new URLSearchParams({ ...(bucket && { bucket }), ...(prefix && { prefix }) });
  const path = `/v1/conflicts/summary/fields?${query}` as const;
  const { data, problem, refresh } = usePolled(isShown ? path : null);
  return (
    <>
      <div class="row">
        <button type="button" onClick={() => (isShown ? refresh() : setShown(true))}>
          {isShown ? "Count again" : "Count by field"}
        </button>
      </div>
      {isShown && (!data || problem) && <Waiting problem={problem} />}
      {data && !data.complete && <p class="unsure">Not all conflicts were counted: choose a bucket and a prefix.</p>}
      {data && (
        <Table heads={["keys that begin with", "field", "records", "oldest"]} numbers={["records"]} label="By field">
          {data.groups.map((group) => (
            <tr key={JSON.stringify([group.bucket, group.prefix, group.field])}>
              <th scope="row" class="record">
                <button type="button" onClick={() => choose({ bucket: group.bucket, prefix: group.prefix })}>
                  <bdi>{`${group.bucket}/${group.prefix}`}</bdi>
                </button>
              </th>
              <td>{group.field === null ? <span class="quiet">the whole record</span> : <bdi>{group.field}</bdi>}</td>
              <td class="number">{grouped(group.open)}</td>
              <td>
                <Ago at={group.oldest} />
              </td>
            </tr>
          ))}
        </Table>
      )}
      {isShown && <Terminal path={path} command="conflicts summary" />}
    </>
  );
}
