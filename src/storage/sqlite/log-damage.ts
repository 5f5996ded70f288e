import type { LogSpan, LogSurvey } from "../store.ts";
import type { Connection } from "./connection.ts";
import { COLUMNS, type GroupColumns, soundBodyOf } from "./log.ts";
import { nameOf, placeName, spansOf } from "./log-codec.ts";
import type { LogPart } from "./write-behind/memtable.ts";
import type { Counters, WriterState } from "./writer-state.ts";

// Finds and removes corrupt parts of the replication log. Damage may lie in any column of a group, and in the indexes
// of the log. So groups are found by their ids alone here.

const PAGE_GROUPS = 1_024;
const PAGE_BYTES = 2 ** 20;

const SQL = {
  /** The groups after id ?1 that begin within PAGE_BYTES. */
  page: `SELECT ${COLUMNS} FROM log WHERE id IN (SELECT id FROM (
      SELECT id, sum(size) OVER (ORDER BY id) - size AS before FROM (
        SELECT id, length(sealed) AS size FROM log WHERE id > ?1 ORDER BY id LIMIT ${PAGE_GROUPS})
    ) WHERE before < ${PAGE_BYTES}) ORDER BY id`,
  one: `SELECT ${COLUMNS} FROM log WHERE id = ?1`,
  remove: "DELETE FROM log WHERE id = ?1",
  size: "SELECT total(records) AS logRecords, total(bytes) AS logBytes FROM log",
};

export type ReadOn = <T>(read: (connection: Connection) => Promise<T>) => Promise<T>;

/** Implements `StoreChecks.log`. */
export async function surveyLog(
  readOn: ReadOn,
  { actorNames }: WriterState,
  unflushed: readonly LogPart[],
): Promise<LogSurvey> {
  const sound: LogSpan[] = [];
  const damaged: number[] = [];
  const newest = new Map<number, { last: number }>();
  const addSpan = ({
    partition,
    actor,
    first,
    last,
  }: Pick<GroupColumns, "partition" | "actor" | "first" | "last">): void => {
    const previous = newest.get(placeName(partition, actor));
    if (previous?.last === first - 1) {
      previous.last = last;
      return;
    }
    const span = { partition, actor: nameOf(actor, actorNames), first, last };
    newest.set(placeName(partition, actor), span);
    sound.push(span);
  };
  // Memtables first, because records move from memtables into the table, and never the other way.
  for (const { log } of unflushed) for (const record of spansOf(log)) addSpan(record);
  for (let afterId: number | undefined = 0; afterId !== undefined;) {
    const after: number = afterId;
    const groups = await readOn((connection) => connection.all<GroupColumns>(SQL.page, after));
    for (const group of groups)
      if (soundBodyOf(group, actorNames)) addSpan(group);
      else damaged.push(group.id);
    afterId = groups.at(-1)?.id;
  }
  return { sound, damaged };
}

/** Removes damaged groups, in a flush's transaction. Returns the size of the log that is left. */
export async function dropGroups(
  connection: Connection,
  { actorNames }: WriterState,
  ids: readonly number[],
): Promise<Pick<Counters, "logRecords" | "logBytes">> {
  for (const id of ids) {
    const [group] = await connection.all<GroupColumns>(SQL.one, id);
    // Truncation may have removed the group since the check, and another group may have its id now.
    if (group && !soundBodyOf(group, actorNames)) await connection.run(SQL.remove, id);
  }
  return connection.one(SQL.size);
}
