import { utf8 } from "../../kernel/bytes.ts";
import type { Env, LineFiles, Timer } from "../../runtime/env/env.ts";
import { type AuditEvent, type Head, NOTHING, readLine, timeText, writeLine } from "./line.ts";
import { type Refusal, RepeatLimiter } from "./repeat-limiter.ts";
import { LOST_END, TURNED } from "./verify.ts";

// A tamper-evident audit log: append-only, hash-chained and bounded.

export interface AuditBounds {
  readonly fileBytes: number;
  readonly files: number;
  /** The most lines that wait for disk space. Further events are only counted. */
  readonly waiting: number;
}

/** At most 64 MiB on disk: enough for years of an operator's work, and for days of an attacker's refusals. */
export const BOUNDS: AuditBounds = { fileBytes: 8 * 2 ** 20, files: 8, waiting: 1_000 };
const RETRY_MS = 10_000;
/** Events within this time are written together, because each write syncs the disk, which also delays the writes of records. */
const BATCH_MS = 100;
const NAME = /^\d{12}\.jsonl$/;

interface Waiting {
  readonly file: string;
  readonly text: string;
  /** Null if this line isn't reported to other nodes. */
  readonly head: Head | null;
}

/** The event with the heads of other nodes' logs. These lines aren't reported to other nodes; otherwise the logs would witness each
 *  other endlessly. */
export const WITNESSED = "log.witnessed";

/** A head of another node's log, as this node recorded it. */
export interface Witnessed extends Head {
  readonly node: string;
}

type AuditEnv = Pick<Env, "clock" | "timers" | "sha256" | "log">;

/** Records who did what on this node. Each line contains the hash of the one before. Nothing waits for this log: if it can't be
 *  written, the node reports that and continues. Otherwise, filling a disk would be enough to stop the database. */
export class AuditLog {
  readonly #files: LineFiles;
  readonly #node: string;
  readonly #env: AuditEnv;
  readonly #bounds: AuditBounds;
  readonly #refusals: RepeatLimiter;
  /** File names, each made of the number of the file's first line, the oldest first. */
  #names: string[] = [];
  /** Size of the last file, including lines that are still to be written. */
  #bytes = 0;
  #head: Head = NOTHING;
  #reportedHead: Head = NOTHING;
  /** Where the next lines are written. */
  #end = { file: "", bytes: 0 };
  #waiting: Waiting[] = [];
  #toDelete: string[] = [];
  #lost = 0;
  #isUnreadable = false;
  #isStopped = false;
  #writing: Promise<void> | null = null;
  #batchTimer: Timer | null = null;
  #retry: Timer | null = null;
  /** Why some lines aren't on disk; null if all are. */
  lastError: string | null = null;
  /** The last version of the configuration that the log has. */
  version = 0;
  /** The heads of other nodes' logs that the newest file had when it was opened. */
  readonly witnessed: Witnessed[] = [];

  /** Continues an existing log. If that log can't be read, nothing is written (see `lastError`), because writing would overwrite it. */
  static async open(
    files: LineFiles,
    node: string,
    env: AuditEnv,
    bounds: Partial<AuditBounds> = {},
  ): Promise<AuditLog> {
    const log = new AuditLog(files, node, env, { ...BOUNDS, ...bounds });
    try {
      await log.#resume();
    } catch (error) {
      log.#isUnreadable = true;
      log.#failed(error);
    }
    return log;
  }

  /** For an empty folder. Use `open` if there may be files. */
  constructor(files: LineFiles, node: string, env: AuditEnv, bounds: AuditBounds = BOUNDS) {
    this.#files = files;
    this.#node = node;
    this.#env = env;
    this.#bounds = bounds;
    this.#refusals = new RepeatLimiter((event) => this.note(event), env.timers);
  }

  async #resume(): Promise<void> {
    this.#names = (await this.#files.list()).filter((name) => NAME.test(name)).sort();
    for (const file of this.#names.toReversed()) {
      const text = await this.#files.read(file);
      // Drop a line that a crash left incomplete. It was never reported to another node.
      const complete = text.slice(0, text.lastIndexOf("\n") + 1);
      if (this.#end.file === "") this.#end = { file, bytes: utf8(complete).length };
      for (const line of complete.split("\n")) this.#replay(line);
      if (this.#head.line > 0) break;
    }
    this.#bytes = this.#end.bytes;
  }

  #replay(text: string): void {
    const line = readLine(this.#env.sha256, text);
    if (!line) return;
    this.#head = { line: line.line, hash: line.hash };
    if (line.what !== WITNESSED) this.#reportedHead = this.#head;
    else if (Array.isArray(line.heads)) this.witnessed.push(...(line.heads as Witnessed[]));
    if (typeof line.version === "number") this.version = line.version;
  }

  /** The last line on disk that other nodes should know. */
  get head(): Head {
    return this.#reportedHead;
  }

  refused({ why, by, ...refusal }: Refusal): void {
    this.#refusals.take({ what: `refused.${why}`, by, ...refusal }, JSON.stringify([why, by, refusal.from]));
  }

  note(event: AuditEvent): void {
    if (this.#isUnreadable) return;
    if (typeof event.version === "number") this.version = event.version;
    if (this.#waiting.length >= this.#bounds.waiting) {
      this.#lost += 1;
      return;
    }
    if (this.#lost > 0) this.#add({ what: "log.lost", by: null, events: this.#lost });
    this.#lost = 0;
    this.#add(event);
    this.#writeSoon();
  }

  #add(event: AuditEvent): void {
    let { text, head } = this.#lineOf(event);
    const isFull = this.#bytes + text.length > this.#bounds.fileBytes;
    if (this.#names.length === 0 || (isFull && event.what !== TURNED)) {
      this.#rotate();
      ({ text, head } = this.#lineOf(event));
    }
    this.#head = head;
    this.#bytes += utf8(text).length + 1;
    this.#waiting.push({
      file: this.#names.at(-1) as string,
      text: `${text}\n`,
      head: event.what === WITNESSED ? null : head,
    });
  }

  #lineOf(event: AuditEvent): { readonly text: string; readonly head: Head } {
    const at = timeText(this.#env.clock.wallMs());
    return writeLine(this.#env.sha256, this.#head, { at, node: this.#node }, event);
  }

  /** Rotates to a new file. The oldest file is deleted once the new one is written. */
  #rotate(): void {
    const isFirst = this.#names.length === 0;
    this.#names.push(`${String(this.#head.line + 1).padStart(12, "0")}.jsonl`);
    this.#bytes = 0;
    if (isFirst) return;
    while (this.#names.length > this.#bounds.files) this.#toDelete.push(this.#names.shift() as string);
    this.#add({ what: TURNED, by: null, first: Number.parseInt(this.#names[0] as string, 10), version: this.version });
  }

  // ---- to disk

  /** Resolves when all noted events are on disk, or when they can't be written now. */
  async settled(): Promise<void> {
    await this.#writing;
    this.#write();
    await this.#writing;
  }

  #writeSoon(): void {
    if (!this.#writing) this.#batchTimer ??= this.#env.timers.after(BATCH_MS, () => this.#write());
  }

  #write(): void {
    this.#batchTimer?.cancel();
    this.#batchTimer = null;
    if (this.#retry || this.#writing || this.#waiting.length === 0) return;
    this.#writing = this.#writeAll().then(
      () => {
        this.#writing = null;
        if (this.lastError !== null) this.#env.log.info("audit.written-again");
        this.lastError = null;
        if (this.#waiting.length > 0) this.#writeSoon();
      },
      (error: unknown) => {
        this.#writing = null;
        this.#failed(error);
        if (this.#isStopped) return; // the queued lines are lost
        this.#retry = this.#env.timers.after(RETRY_MS, () => {
          this.#retry = null;
          this.#write();
        });
      },
    );
  }

  async #writeAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      const [{ file }] = this.#waiting as [Waiting];
      const other = this.#waiting.findIndex((line) => line.file !== file);
      const batch = this.#waiting.slice(0, other < 0 ? undefined : other);
      const bytes = utf8(batch.map(({ text }) => text).join(""));
      const at = this.#end.file === file ? this.#end.bytes : 0;
      await this.#files.write(file, at, bytes);
      this.#end = { file, bytes: at + bytes.length };
      this.#waiting.splice(0, batch.length);
      this.#reportedHead = batch.findLast(({ head }) => head !== null)?.head ?? this.#reportedHead;
    }
    for (let name = this.#toDelete[0]; name !== undefined; name = this.#toDelete[0]) {
      await this.#files.remove(name);
      this.#toDelete.shift();
    }
  }

  #failed(error: unknown): void {
    const why = error instanceof Error ? error.message : String(error);
    if (this.lastError === null) this.#env.log.warn("audit.not-written", { reason: why });
    this.lastError = why;
  }

  /** Yields the lines as they were written, one file at a time.
   *  @param order which file comes first; lines within a file keep their order */
  async *read(order: "oldest" | "newest" = "oldest"): AsyncGenerator<readonly string[], void> {
    await this.settled();
    const names = [...this.#names];
    for (const name of order === "oldest" ? names : names.reverse()) {
      const text = await this.#files.read(name).catch(() => ""); // rotation has just deleted it
      yield text
        .slice(0, text.lastIndexOf("\n") + 1)
        .split("\n")
        .slice(0, -1);
    }
  }

  /** Returns those of the given lines that are missing in the log. Lines before the oldest one that is kept don't count as
   *  missing. */
  async findMissing(heads: readonly Head[]): Promise<readonly Head[]> {
    const missing = new Map(heads.map((head) => [head.hash, head]));
    let first = 0;
    for await (const lines of this.read("newest")) {
      if (missing.size === 0 || this.lastError !== null) break;
      for (const text of lines) {
        missing.delete(text.slice(-66, -2));
        // Each loss is reported once.
        if (text.includes(LOST_END)) for (const hash of missing.keys()) if (text.includes(hash)) missing.delete(hash);
      }
      first = Number(/^\{"line":(\d+),/.exec(lines[0] ?? "")?.[1] ?? first);
    }
    return this.lastError === null ? [...missing.values()].filter(({ line }) => line >= first) : [];
  }

  async stop(): Promise<void> {
    this.#refusals.end();
    this.#isStopped = true;
    this.#retry?.cancel();
    this.#retry = null;
    this.#write();
    await this.settled();
  }
}
