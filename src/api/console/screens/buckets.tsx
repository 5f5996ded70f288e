import { useState } from "preact/hooks";
import { hrefOf } from "../hash-route.ts";
import { usePolled } from "../node.ts";
import { Field, grouped, Meter, Pager, sizeText, Table, Terminal, Waiting } from "../parts.tsx";
import type { ResponseOf } from "../response-types.ts";
import { Moves, useMoves } from "./moves.tsx";

export type BucketView = ResponseOf<"GET /v1/buckets">["buckets"][number];

export type BucketList = ResponseOf<"GET /v1/buckets">;

/** The polling interval. It is long because the node counts the records of all buckets for each response. */
export const BUCKETS_MS = 10_000;
const PAGE_ROWS = 100;

/** The screen that lists all buckets, with a search by name. */
export function Buckets() {
  const { data, problem } = usePolled("/v1/buckets", BUCKETS_MS);
  const { moves, again } = useMoves(data !== undefined);
  const [typed, setTyped] = useState("");
  const [after, setAfter] = useState<readonly string[]>([]);
  if (!data) return <Waiting problem={problem} title="Buckets" />;
  const { length } = data.buckets;
  const part = typed.trim().toLowerCase();
  const remaining = data.buckets.filter(({ bucket }) => bucket.includes(part) && bucket > (after.at(-1) ?? ""));
  const rows = remaining.slice(0, PAGE_ROWS);
  const search = (text: string): void => {
    setTyped(text);
    setAfter([]);
  };
  return (
    <>
      <h1>{length === 1 ? "1 bucket" : `${grouped(length)} buckets`}</h1>
      {problem && <Waiting problem={problem} />}
      <Gaps list={data} />
      {length === 0 ? (
        <p>There is no bucket yet. The first write to a bucket makes it.</p>
      ) : (
        <Field label="Name contains" value={typed} onInput={search} />
      )}
      {length > 0 && rows.length === 0 && <p>No bucket has such a name.</p>}
      {rows.length > 0 && (
        <Table
          heads={["bucket", "home", "records", "quota", "type", "TTL", "history"]}
          numbers={["records"]}
          label="Buckets"
        >
          {rows.map((view) => (
            <Row key={view.bucket} view={view} />
          ))}
        </Table>
      )}
      <Pager after={after} next={remaining.length > PAGE_ROWS ? rows.at(-1)?.bucket : undefined} go={setAfter} />
      <Moves moves={moves} again={again} />
      <Terminal path="/v1/buckets" command="bucket ls" />
    </>
  );
}

/** Shows which shards and homes the node could not count. */
export function Gaps({ list: { missing, leftOut } }: { list: BucketList }) {
  return (
    <>
      {missing && <p class="unsure">Buckets may be missing here: no holder has answered for {missing.join(", ")}.</p>}
      {leftOut && (
        <p class="quiet">
          This node doesn't serve {leftOut.join(", ")}. It lists only those buckets there that have settings.
        </p>
      )}
    </>
  );
}

function Row({ view }: { view: BucketView }) {
  const { bucket, home, state, records, type, ttl, history } = view;
  return (
    <tr>
      <th scope="row" class="record">
        <a href={hrefOf("buckets", bucket)}>{bucket}</a>
        {state !== "open" && <span class="unsure aside">{state}</span>}
      </th>
      <td>{home}</td>
      <td class="number">{records === null ? <span class="unsure">not known</span> : grouped(records)}</td>
      <td>
        <Quota view={view} />
      </td>
      {Object.entries({ type, ttl, history }).map(([name, value]) => (
        <td key={name}>{value ?? <span class="quiet">–</span>}</td>
      ))}
    </tr>
  );
}

export function Quota({ view: { bytes, quotaBytes } }: { view: BucketView }) {
  if (quotaBytes === null) return <span class="quiet">–</span>;
  if (bytes === null) return <span class="unsure">{sizeText(quotaBytes)}, its use isn't known</span>;
  const isFull = bytes >= quotaBytes;
  return (
    <Meter value={bytes} max={quotaBytes} isBad={isFull}>
      {sizeText(bytes)} of {sizeText(quotaBytes)}
      {isFull && ", full"}
    </Meter>
  );
}
