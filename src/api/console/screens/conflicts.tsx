import { useState } from "preact/hooks";
import { TYPE_NAMES } from "../../../../crdt/type-names.ts";
import { hrefOf } from "../hash-route.ts";
import { usePolled } from "../node.ts";
import { Ago, Choice, Field, grouped, Pager, Table, Terminal, Value, Waiting } from "../parts.tsx";
import { differences } from "../resolution.ts";
import type { ConflictView, Summary } from "../response-types.ts";
import { Bulk } from "./bulk.tsx";
import { ConflictGroups } from "./conflict-groups.tsx";
import { InvalidRecords } from "./invalid-records.tsx";

const PAGE = 100;
const ANY = ["", "any"] as const;
const AGES = [
  ["", "any time"],
  ["3600000", "an hour"],
  ["86400000", "a day"],
  ["604800000", "a week"],
] as const;
const HEADS = ["choose", "record", "shows", "beside it", "written in", "opened"];
/** How many differences of one record are shown. The rest are only counted. */
const LINES_MAX = 4;

type Filter = Readonly<Record<string, string>>;

/** The inbox: the open conflicts, the oldest first. */
export function Conflicts({ summary }: { summary: Summary | undefined }) {
  const [filter, setFilter] = useState<Filter>({});
  const [after, setAfter] = useState<readonly string[]>([]);
  const [chosen, setChosen] = useState<ReadonlySet<string>>(new Set());
  const activeFilters = Object.entries(filter).filter(([, value]) => value !== "");
  const { bucket = "", prefix = "" } = filter;
  const cursor = after.at(-1);
  const query = new URLSearchParams([...activeFilters, ["order", "age"], ["limit", String(PAGE)]]);
  if (cursor !== undefined) query.set("cursor", cursor);
  const path = `/v1/conflicts?${query}` as const;
  const page = usePolled(path, 1_000);
  const open = summary?.open;
  const regions = [...new Set(summary?.groups.flatMap((group) => group.regions))].sort();
  const conflicts = page.data?.conflicts ?? [];
  const gaps = gapsText(page.data ?? {});
  const toggle = (id: string): void => setChosen((old) => (old.has(id) ? without(old, id) : new Set([...old, id])));
  const change = (next: Filter): void => {
    setAfter([]);
    setFilter(next);
  };
  return (
    <>
      <h1>{open === undefined ? "Conflicts" : open === 1 ? "1 conflict" : `${grouped(open)} conflicts`}</h1>
      {(!!open || activeFilters.length > 0) && (
        <Filters filter={filter} change={change} buckets={summary?.byBucket ?? {}} regions={regions} />
      )}
      {!!open && <ConflictGroups bucket={bucket} prefix={prefix} choose={(keys) => change({ ...filter, ...keys })} />}
      {page.problem && <Waiting problem={page.problem} />}
      {gaps && <p class="unsure">{gaps}</p>}
      <Bulk
        chosen={conflicts.filter(({ id }) => chosen.has(id))}
        filter={activeFilters}
        regions={regions}
        isThere={conflicts.length > 0}
        onDone={() => {
          setChosen(new Set());
          page.refresh();
        }}
      />
      {page.data && conflicts.length === 0 && !gaps && (
        <p class="good">Nothing to settle{activeFilters.length > 0 && " among these"}.</p>
      )}
      {conflicts.length > 0 && (
        <Table heads={HEADS} label="Open conflicts" isStacked>
          {conflicts.map((conflict) => (
            <Row key={conflict.id} conflict={conflict} isChosen={chosen.has(conflict.id)} toggle={toggle} />
          ))}
        </Table>
      )}
      <Pager after={after} next={page.data?.cursor} go={setAfter} />
      <InvalidRecords key={`${bucket}/${prefix}`} bucket={bucket} prefix={prefix} />
      <Terminal path={path} command="conflicts ls" />
    </>
  );
}

/** Describes the shards and homes that a response leaves out. Empty if it covers all of them. */
export function gapsText({ missing, elsewhere }: Pick<Summary, "missing" | "elsewhere">): string {
  const sentences = [
    missing && `The conflicts of shard ${missing.join(", ")} are left out: no holder answers.`,
    elsewhere && `The conflicts of home ${elsewhere.join(", ")} are listed only by nodes in its regions.`,
  ];
  return sentences.filter(Boolean).join(" ");
}

function without(all: ReadonlySet<string>, removed: string): Set<string> {
  return new Set([...all].filter((id) => id !== removed));
}

interface FiltersProps {
  readonly filter: Filter;
  readonly change: (filter: Filter) => void;
  readonly buckets: Readonly<Record<string, number>>;
  readonly regions: readonly string[];
}

function Filters({ filter, change, buckets, regions }: FiltersProps) {
  const bindFilter = (name: string) => ({
    value: filter[name] ?? "",
    onInput: (value: string) => change({ ...filter, [name]: value }),
  });
  // The selected bucket stays in the list, even after its last conflict is resolved.
  const open = { ...(filter.bucket && { [filter.bucket]: 0 }), ...buckets };
  const bucketNames = Object.entries(open).map(([name, count]) => [name, `${name} (${grouped(count)})`] as const);
  return (
    <form class="row" aria-label="Which conflicts" onSubmit={(event) => event.preventDefault()}>
      <Choice
        label="Bucket"
        value={filter.bucket ?? ""}
        // A prefix needs a bucket, because it applies to the bucket's keys.
        onInput={(bucket) => change({ ...filter, bucket, prefix: "" })}
        options={[ANY, ...bucketNames]}
      />
      {filter.bucket && <Field label="Key begins with" {...bindFilter("prefix")} />}
      <Choice label="Written in" {...bindFilter("region")} options={[ANY, ...regions.map(named)]} />
      <Field label="Written by" {...bindFilter("author")} />
      <Choice label="Type" {...bindFilter("type")} options={[ANY, ...TYPE_NAMES.map(named)]} />
      <Choice label="Open for more than" {...bindFilter("olderThanMs")} options={AGES} />
    </form>
  );
}

function named(name: string): readonly [string, string] {
  return [name, name];
}

interface RowProps {
  readonly conflict: ConflictView;
  readonly isChosen: boolean;
  readonly toggle: (id: string) => void;
}

/** Shows a record in conflict. For a large record, it shows only the fields in which the sides differ. */
function Row({ conflict, isChosen, toggle }: RowProps) {
  const { id, bucket, key, places, openedAt } = conflict;
  const dots = places.flatMap(({ siblings }) => siblings.flatMap((sibling) => sibling.dots));
  const all = places.flatMap(differences);
  const lines = all.slice(0, LINES_MAX);
  const name = `${bucket}/${key}`;
  return (
    <tr>
      <td>
        <input type="checkbox" aria-label={`Choose ${name}`} checked={isChosen} onChange={() => toggle(id)} />
      </td>
      <th scope="row" class="record">
        <a href={hrefOf("conflicts", id)}>
          <bdi>{name}</bdi>
        </a>
      </th>
      <td data-name="shows">
        {lines.map(({ path, shown }) => (
          <div class="line" key={path.join("/")}>
            {path.length > 0 && <bdi class="quiet">{path.join(" › ")} </bdi>}
            <Value value={shown} cut={80} isBrief />
          </div>
        ))}
        {all.length > lines.length && <span class="quiet">and {all.length - lines.length} more fields</span>}
      </td>
      <td data-name="beside it">
        {lines.map(({ path, others }) => (
          <div class="line" key={path.join("/")}>
            {others.slice(0, 3).map((value, i) => (
              // biome-ignore lint/suspicious/noArrayIndexKey: they have no names, and don't move
              <span key={i}>
                {i > 0 && " · "}
                <Value value={value} cut={40} isBrief />
              </span>
            ))}
            {others.length > 3 && <span class="quiet"> and {others.length - 3} more</span>}
          </div>
        ))}
      </td>
      <td data-name="written in">{[...new Set(dots.map(({ region, node }) => region ?? node))].sort().join(", ")}</td>
      <td data-name="opened">
        <Ago at={openedAt} />
      </td>
    </tr>
  );
}
