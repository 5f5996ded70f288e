import { useState } from "preact/hooks";
import { Refusal, useAction } from "../action.tsx";
import { send, usePolled } from "../node.ts";
import { Ago, Field, grouped, Meter, sizeText, Table, Terminal, Waiting } from "../parts.tsx";
import type { ResponseOf } from "../response-types.ts";

type Run = ResponseOf<"POST /v1/backup">;

type ShardMade = NonNullable<Run["shards"]>["made"][number];

type ShardBackup = NonNullable<BackupsView["shards"]>["all"][number];

type BackupsView = ResponseOf<"GET /v1/backup">;

const PATH = "/v1/backup";
const BACKUPS_MS = 2_000;

/** The backups screen: the schedule, the newest backup of each shard, and a form that starts a backup. */
export function Backups() {
  const { data, problem, refresh } = usePolled(PATH, BACKUPS_MS);
  if (!data) return <Waiting problem={problem} title="Backups" />;
  const { node, to, trouble, shards, run } = data;
  return (
    <>
      <Heading view={data} />
      {problem && <Waiting problem={problem} />}
      {to === null ? (
        <p>
          Nodes make backups automatically once the setting <code>backup.to</code> names a directory or an S3 bucket.
        </p>
      ) : (
        <Figures view={data} />
      )}
      {trouble !== null && (
        <ul class="needs">
          <li class="bad">
            The last attempt of {node} failed: {trouble}
          </li>
        </ul>
      )}
      <BackupNow view={data} again={refresh} />
      {shards && <Shards shards={shards.all} run={run} />}
      <Terminal path={PATH} method="POST" body={{}} command="backup now" />
    </>
  );
}

function Heading({ view: { to, newest, late, trouble, shards } }: { view: BackupsView }) {
  if (to === null) return <h1>No backups are made on schedule</h1>;
  const isComplete = newest !== null && (shards?.all ?? []).every(({ at }) => at !== null);
  const verdict = (): [tone: string, text: string] => {
    if (late) return ["bad", "overdue"];
    if (trouble !== null) return ["bad", "failing"];
    return isComplete ? ["good", "up to date"] : ["unsure", "not complete yet"];
  };
  const [tone, text] = verdict();
  return (
    <h1>
      Backups are <span class={tone}>{text}</span>
    </h1>
  );
}

function Figures({ view: { node, to, newest, every, keep, failures } }: { view: BackupsView }) {
  return (
    <p class="figures">
      <span>
        newest <b>{newest ? <Ago at={newest.at} /> : "none"}</b>
      </span>
      <span>
        every <b>{every}</b>
      </span>
      <span>
        kept for <b>{keep}</b>
      </span>
      <span>
        <b>{grouped(failures)}</b> {failures === 1 ? "failure" : "failures"} since {node} started
      </span>
      <span>
        in <bdi class="value">{to}</bdi>
      </span>
    </p>
  );
}

function BackupNow({ view: { node, to, run }, again }: { view: BackupsView; again: () => void }) {
  const [place, setPlace] = useState("");
  const action = useAction();
  const begin = async (): Promise<void> => {
    await send("POST", PATH, to === null ? { to: place.trim() } : {});
    again();
  };
  return (
    <form class="decision" aria-labelledby="now" onSubmit={(event) => event.preventDefault()}>
      <h2 id="now">The last backup that {node} made</h2>
      <p role="status">{run ? <Outcome run={run} /> : "This node has made none since its start. Nodes take turns."}</p>
      <div class="row">
        {to === null && <Field label="Place" value={place} onInput={setPlace} />}
        <button
          type="submit"
          class="main"
          disabled={to === null && place.trim() === ""}
          onClick={() => action.run(begin)}
        >
          Back up now
        </button>
        <Refusal of={action} />
      </div>
    </form>
  );
}

function Outcome({ run: { state, to, finished, progress, storedBytes, without, reason, shards } }: { run: Run }) {
  if (state === "running") {
    const done = progress.done + (shards ? shards.made.length + shards.failed.length : 0);
    const total = progress.total + (shards?.count ?? 0);
    return (
      <Meter value={done} max={total}>
        It is running: {done} of {total} parts are done.
      </Meter>
    );
  }
  if (state === "failed")
    return (
      <span class="bad">
        It failed (<Ago at={finished} />
        ): {reason}
      </span>
    );
  return (
    <>
      It is done (<Ago at={finished} />
      ), and added {sizeText(storedBytes)} to <bdi class="value">{to}</bdi>.
      <MissingChanges nodes={without.map(({ node }) => node)} />
    </>
  );
}

function MissingChanges({ nodes }: { nodes: readonly string[] }) {
  return nodes.length === 0 ? null : (
    <span class="unsure"> It may be missing the latest changes of {nodes.join(", ")}.</span>
  );
}

/** Late shards come first. */
function Shards({ shards, run }: { shards: readonly ShardBackup[]; run: Run | null }) {
  const made = new Map(run?.shards?.made.map((backup) => [backup.shard, backup]));
  const failed = new Map(run?.shards?.failed.map(({ shard, reason }) => [shard, reason]));
  const rows = shards.toSorted(
    (a, b) => Number(b.late) - Number(a.late) || a.shard.localeCompare(b.shard, "en", { numeric: true }),
  );
  return (
    <>
      <h2>Shards</h2>
      <Table
        heads={["shard", "newest backup", ...(run?.shards ? ["on the last request"] : [])]}
        label="Backups of shards"
      >
        {rows.map(({ shard, at, late }) => (
          <tr key={shard}>
            <th scope="row">{shard}</th>
            <td class={late ? "bad" : at === null ? "unsure" : undefined}>
              {at === null ? "none is known" : <Ago at={at} />}
              {late && ", overdue"}
            </td>
            {run?.shards && <ShardOutcome made={made.get(shard)} reason={failed.get(shard)} />}
          </tr>
        ))}
      </Table>
      <p class="quiet">
        The holders of a shard back it up to the place that their own <code>backup.to</code> names.
      </p>
    </>
  );
}

function ShardOutcome({ made, reason }: { made: ShardMade | undefined; reason: string | undefined }) {
  if (reason !== undefined) return <td class="bad">{reason}</td>;
  if (!made) return <td class="quiet">–</td>;
  return (
    <td>
      {made.node} stored it in <bdi class="value">{made.to}</bdi>.
      <MissingChanges nodes={made.without} />
    </td>
  );
}
