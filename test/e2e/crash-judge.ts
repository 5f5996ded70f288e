import { BUCKETS, type Caller, type CrashLoad, textOf, valueOfPut, type Write } from "./crash-load.ts";

// Compares a node that has crashed with the history of a load: no confirmed write may be lost, and none may count twice.

/** Returns what is wrong with the node's records, if it crashed at that moment of the load. */
export async function wrongRecords(caller: Caller, load: CrashLoad, moment: number): Promise<string[]> {
  const sent = load.writes.filter(({ sentAt }) => sentAt <= moment);
  return compare(await recordsAt(caller, load), sent, ({ confirmedAt }) => confirmedAt <= moment);
}

/** Sends the writes again that were in doubt at that moment, and confirmed ones with a name. Each must then have counted once.
 *  @param isChosen which confirmed writes are sent again */
export async function wrongRepetitions(
  caller: Caller,
  load: CrashLoad,
  moment: number,
  isChosen: (write: Write) => boolean = () => true,
): Promise<string[]> {
  const sent = load.writes.filter(({ sentAt }) => sentAt <= moment);
  const problems: string[] = [];
  const repeat = async (write: Write): Promise<void> => {
    const isConfirmed = write.confirmedAt <= moment;
    if (isConfirmed && (write.name === null || !isChosen(write))) return;
    const answer = await caller.send(write);
    textOf(answer, `the repetition of write ${write.number}`);
    if (isConfirmed && !answer.isReplayed)
      problems.push(
        `forgotten: ${write.name}, a ${write.kind} of ${recordOf(write)} confirmed at ${write.confirmedAt}`,
      );
  };
  await Promise.all(sent.map(repeat));
  const after = compare(await recordsAt(caller, load), sent, () => true);
  return [...problems, ...after.map((problem) => `after the repetitions, ${problem}`)];
}

const recordOf = ({ bucket, key }: Pick<Write, "bucket" | "key">): string => `${bucket}/${key}`;

async function recordsAt(caller: Caller, { prefix }: CrashLoad): Promise<Map<string, unknown>> {
  const records = new Map<string, unknown>();
  for (const bucket of BUCKETS) {
    const path = `/v1/export?bucket=${bucket}&prefix=${prefix}`;
    const lines = textOf(await caller.ask("GET", path), path).split("\n");
    for (const line of lines.filter(Boolean)) {
      const { key, value, siblings } = JSON.parse(line) as { key: string; value?: unknown; siblings?: unknown };
      // One node makes no conflicts, so a record with siblings must equal no value.
      records.set(recordOf({ bucket, key }), siblings === undefined && value !== undefined ? value : line);
    }
  }
  return records;
}

function compare(
  records: ReadonlyMap<string, unknown>,
  sent: readonly Write[],
  isConfirmed: (write: Write) => boolean,
): string[] {
  const histories = new Map<string, Write[]>([...records.keys()].map((record) => [record, []]));
  for (const write of sent) {
    const history = histories.get(recordOf(write)) ?? [];
    history.push(write);
    histories.set(recordOf(write), history);
  }
  return [...histories].flatMap(([record, history]) => {
    const wrong = history[0]?.kind === "increment" ? wrongCounter : wrongRegister;
    return wrong(record, records.get(record), history, history.filter(isConfirmed)) ?? [];
  });
}

function wrongCounter(record: string, shown: unknown, sent: Write[], confirmed: Write[]): string | null {
  const count = Number(shown ?? 0);
  if (count >= confirmed.length && count <= sent.length) return null;
  const what = count > sent.length ? "counted twice" : "lost";
  return `${what}: ${record} is ${count} after ${sent.length} increments, of which ${confirmed.length} were confirmed`;
}

function wrongRegister(record: string, shown: unknown, sent: Write[], confirmed: Write[]): string | null {
  const last = confirmed.at(-1);
  const gives = (write: Write | undefined): boolean =>
    shown === (write?.kind === "put" ? valueOfPut(write) : undefined);
  if (gives(last) || gives(sent.at(-1))) return null;
  const what = shown === undefined || sent.some(gives) ? "lost" : "never sent";
  const expected = last
    ? `write ${last.number}, a ${last.kind}, was confirmed at ${last.confirmedAt}`
    : "none was confirmed";
  return `${what}: ${record} is ${shown === undefined ? "absent" : String(shown).slice(0, 60)}, but ${expected}`;
}
