import type { BufferReader } from "pg-protocol/dist/buffer-reader";
import {
  INTERNAL,
  problemOf,
  type QueriesApi,
  type QueryResult,
  type Reads,
  type SqlValue,
  sizeOfRows,
  sizeOfValues,
} from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import {
  BOUND,
  CLOSED,
  done,
  EMPTY,
  failure,
  NO,
  NO_DATA,
  olderVersion,
  PARSED,
  parameterDescription,
  passwordRequest,
  ready,
  rowDescription,
  SUSPENDED,
  welcome,
} from "./backend-messages.ts";
import { STATEMENT_CHARS_MAX, statementsIn, statementTooLong } from "./dialect/tokens.ts";
import { EncodedRows } from "./encoded-rows.ts";
import { CANCEL, FrontendMessageReader, GSS_REQUEST, type Message, TLS_REQUEST } from "./frontend-messages.ts";
import { NamedTable, type SessionMemory } from "./memory.ts";
import { type CommandResult, isSessionCommand, Transaction } from "./session-commands.ts";
import { SETTINGS } from "./settings.ts";
import { stateOfLogin, stateOfStatement } from "./sql-states.ts";
import { Statement, sizeOfStatement } from "./statement.ts";
import { decode } from "./types.ts";

export interface SessionParts {
  readonly queries: Pick<QueriesApi, "tables" | "run">;
  /** Checks a password, and rejects if it gives no access. Null if clients needn't log in. */
  readonly login: ((password: string) => Promise<void>) | null;
  /** Called before each statement. Rejects if the session's token has expired or was revoked. */
  readonly checkLogin?: () => Promise<void>;
  /** Checked for each statement, because a right may be withdrawn. */
  readonly reads: Reads;
  readonly memory: SessionMemory;
  /** Resolves when the next message or statement may run: the client has read enough, and others have had their turn. False if the
   *  connection is closed. */
  readonly room: () => Promise<boolean>;
  readonly write: (bytes: Uint8Array) => void;
  readonly end: () => void;
}

interface Prepared {
  readonly statement: Statement;
  /** A portal counts them again, because it keeps its statement when that is closed or replaced. */
  readonly bytes: number;
}

interface Portal {
  readonly statement: Statement;
  readonly params: readonly SqlValue[];
  readonly formats: readonly number[];
  /** The transaction's step at which the portal was bound. */
  readonly step: number;
  /** Its rows are dropped when the last one has been sent. */
  outcome: Outcome | null;
  /** The number of rows that were sent to the client. */
  sent: number;
}

interface Outcome {
  /** The result of a command that is not a query; null for a query. */
  readonly command: CommandResult | null;
  /** The rows; null if the statement returns none. */
  readonly result: QueryResult | null;
}

/** What is left to send of a statement that has run. */
interface Reply {
  readonly rows: EncodedRows | null;
  readonly end: CommandResult | "empty" | "suspended";
}

/** The statements of a simple query that are checked between two pauses. */
const CHECKED_AT_ONCE = 100;
/** Shorter messages are neither counted nor refused. */
const LONG_MESSAGE_BYTES = 2 ** 14;
/** A message's bytes, and its text at two bytes for each character. */
const MESSAGE_COPIES = 3;

/** One client's session of the Postgres protocol, version 3. It takes bytes and writes responses, one message at a time. */
export class Session {
  readonly #parts: SessionParts;
  readonly #messages = new FrontendMessageReader();
  readonly #statements: NamedTable<Prepared>;
  readonly #portals: NamedTable<Portal>;
  #stage: "greeting" | "password" | "open" | "ended" = "greeting";
  readonly #transaction: Transaction;
  /** After an error in the extended protocol all messages are ignored until the client sends Sync. */
  #skipsUntilSync = false;
  /** The memory that is counted for the client's incomplete message. */
  #inputBytes = 0;

  constructor(parts: SessionParts) {
    this.#parts = parts;
    this.#statements = new NamedTable(parts.memory, "statement");
    this.#portals = new NamedTable(parts.memory, "portal");
    this.#transaction = new Transaction(parts.memory.named);
  }

  /** Resolves when all messages in these bytes have been handled. Call it again only after that. */
  async take(bytes: Uint8Array): Promise<void> {
    try {
      this.#messages.push(bytes);
      for (let next = this.#messages.next(); next && this.#stage !== "ended"; next = this.#messages.next()) {
        if (!(await this.#parts.room())) return;
        await this.#handleMessage(next);
      }
      if (this.#stage === "open") this.#countInput();
    } catch (error) {
      this.#fatal("08P01", textOf(error));
    }
  }

  /** A long message that doesn't fit into memory fails like a statement, and the session continues. */
  #countInput(): void {
    const { current } = this.#parts.memory;
    const { unreadBytes } = this.#messages;
    current.change(-this.#inputBytes);
    this.#inputBytes = 0;
    if (unreadBytes < LONG_MESSAGE_BYTES) return;
    try {
      current.change(MESSAGE_COPIES * unreadBytes);
      this.#inputBytes = MESSAGE_COPIES * unreadBytes;
    } catch (error) {
      const type = this.#messages.discard();
      if (!this.#skipsUntilSync) this.#report(type, error);
    }
  }

  async #handleMessage({ type, body }: Message): Promise<void> {
    if (this.#stage === "greeting") this.#greet(body);
    else if (type === "X") this.#end();
    else if (this.#stage === "password") await this.#checkPassword(type, body);
    else if (!this.#skipsUntilSync || type === "S") await this.#serveOrReportError(type, body);
  }

  async #serveOrReportError(type: string, body: BufferReader): Promise<void> {
    try {
      if (type === "Q" || type === "P" || type === "B") await this.#parts.checkLogin?.();
      await this.#serve(type, body);
    } catch (error) {
      this.#report(type, error);
    }
  }

  #report(type: string, error: unknown): void {
    const problem = problemOf(error)?.problem;
    if (!problem) throw error;
    // Pools log in again only on a new connection.
    if (problem.status === 401) {
      this.#fatal(stateOfStatement(problem), problem.detail);
      return;
    }
    this.#transaction.fail();
    this.#parts.write(failure(stateOfStatement(problem), problem.detail));
    if (type === "Q") this.#ready();
    else this.#skipsUntilSync = true;
  }

  /** Outside BEGIN, the messages up to here were one implicit transaction. Portals end with their transaction. */
  #ready(): void {
    const { status } = this.#transaction;
    if (status === "I") this.#portals.deleteAll();
    this.#parts.write(ready(status));
  }

  // ---- logging in

  #greet(body: BufferReader): void {
    const version = body.int32();
    if (version === TLS_REQUEST || version === GSS_REQUEST) this.#parts.write(NO);
    else if (version === CANCEL) this.#end();
    else if (version >> 16 !== 3) this.#fatal("0A000", "this speaks version 3 of the protocol");
    else this.#begin(version, body);
  }

  #begin(version: number, body: BufferReader): void {
    this.#messages.hasBegun = true;
    const unknown = optionsIn(body);
    if ((version & 0xffff) !== 0 || unknown.length > 0) this.#parts.write(olderVersion(unknown));
    if (this.#parts.login) {
      this.#stage = "password";
      this.#messages.awaitsPassword = true;
      this.#parts.write(passwordRequest());
    } else this.#open();
  }

  async #checkPassword(type: string, body: BufferReader): Promise<void> {
    try {
      if (type !== "p") throw new InputError("bad-message", "a password was asked for");
      await this.#parts.login?.(body.cstring());
      this.#open();
    } catch (error) {
      const state = stateOfLogin(problemOf(error)?.problem ?? INTERNAL);
      this.#fatal(state, state === "28P01" ? `${textOf(error)} (the password is a token)` : textOf(error));
    }
  }

  #open(): void {
    this.#stage = "open";
    this.#messages.awaitsPassword = false;
    this.#parts.write(welcome(SETTINGS));
    this.#ready();
  }

  #fatal(sqlState: string, why: string): void {
    this.#parts.write(failure(sqlState, why, "", "FATAL"));
    this.#end();
  }

  #end(): void {
    this.#stage = "ended";
    this.#parts.end();
  }

  // ---- statements

  async #serve(type: string, body: BufferReader): Promise<void> {
    if (type === "Q") await this.#simple(body.cstring());
    else if (type === "P") this.#parse(body);
    else if (type === "B") this.#bind(body);
    else if (type === "D") await this.#describe(body);
    else if (type === "E") await this.#send(await this.#execute(body));
    else if (type === "C") this.#close(body);
    else if (type === "S") {
      this.#skipsUntilSync = false;
      this.#ready();
    } else if (type !== "H") throw new InputError("bad-message", "this listener is for queries: no COPY, no functions");
  }

  async #simple(text: string): Promise<void> {
    // As in Postgres, no statement runs if a later one can't be read. They are read twice, so that only one is in memory at a time.
    let count = 0;
    for (const _ of statementsIn(text)) if (++count % CHECKED_AT_ONCE === 0 && !(await this.#parts.room())) return;
    if (count === 0) this.#parts.write(EMPTY);
    for (const tokens of statementsIn(text)) {
      if (!(await this.#parts.room())) return;
      await this.#send(await this.#runSimple(new Statement(tokens, [], false)));
    }
    this.#ready();
  }

  async #runSimple(statement: Statement): Promise<Reply> {
    const { command, result } = await this.#run(statement, []);
    const end = endOf(command, result?.rows.length ?? 0);
    if (!result) return { rows: null, end };
    const fields = statement.fields(this.#parts, result, []);
    const rows = new EncodedRows(result.rows, fields, this.#parts.memory.current);
    this.#parts.write(rowDescription(fields));
    return { rows, end };
  }

  async #send({ rows, end }: Reply): Promise<void> {
    await rows?.send(this.#parts.write, this.#parts.room);
    if (end === "empty" || end === "suspended") {
      this.#parts.write(end === "empty" ? EMPTY : SUSPENDED);
      return;
    }
    const { tag, forget, close } = end;
    if (forget === "") this.#statements.deleteAll();
    else if (forget !== undefined) this.#statements.delete(forget);
    if (typeof close === "string") this.#portals.delete(close);
    else if (close) this.#portals.deleteAll(({ step }) => step >= close.since);
    this.#parts.write(done(tag));
  }

  #parse(body: BufferReader): void {
    const name = body.cstring();
    const sql = body.cstring();
    if (sql.length > STATEMENT_CHARS_MAX) throw statementTooLong();
    const [tokens = [], second] = statementsIn(sql);
    if (second) throw new InputError("bad-sql", "one statement at a time");
    const oids = Array.from({ length: countIn(body) }, () => body.int32());
    const statement = new Statement(tokens, oids, name !== "");
    const bytes = sizeOfStatement(sql, statement);
    this.#statements.set(name, { statement, bytes }, bytes);
    this.#parts.write(PARSED);
  }

  #bind(body: BufferReader): void {
    const name = body.cstring();
    const { statement, bytes } = this.#statements.get(body.cstring());
    const expected = statement.params(this.#parts);
    const formats = Array.from({ length: countIn(body) }, () => body.int16());
    const count = countIn(body);
    if (count !== expected.length)
      throw new InputError("bad-message", `the statement has ${expected.length} parameters, but ${count} were sent`);
    const decoded = { digits: 0 };
    const params = expected.map((param, i): SqlValue => {
      const length = body.int32();
      if (length < 0) return null;
      const isBinary = (formats.length === 1 ? formats[0] : formats[i]) === 1;
      return decode(body.bytes(length), statement.oids[i] ?? 0, isBinary, param, decoded);
    });
    const results = Array.from({ length: countIn(body) }, () => body.int16());
    const portal = { statement, params, formats: results, step: this.#transaction.step, outcome: null, sent: 0 };
    this.#portals.set(name, portal, bytes + sizeOfValues(params) + sizeOfValues(results));
    this.#parts.write(BOUND);
  }

  async #describe(body: BufferReader): Promise<void> {
    const isPortal = body.byte() === "P".charCodeAt(0);
    const name = body.cstring();
    if (isPortal) {
      const portal = this.#portals.get(name);
      portal.outcome ??= await this.#runPortal(name, portal);
      this.#sendFields(portal.statement, portal.outcome.result, portal.formats);
      return;
    }
    const { statement } = this.#statements.get(name);
    const oids = statement.paramOids(this.#parts);
    const result = await this.#columnsOf(statement);
    this.#parts.write(parameterDescription(oids));
    this.#sendFields(statement, result, []);
  }

  #sendFields(statement: Statement, result: QueryResult | null, formats: readonly number[]): void {
    this.#parts.write(result ? rowDescription(statement.fields(this.#parts, result, formats)) : NO_DATA);
  }

  async #execute(body: BufferReader): Promise<Reply> {
    const name = body.cstring();
    const portal = this.#portals.get(name);
    const max = body.int32();
    if (portal.statement.tokens.length === 0) return { rows: null, end: "empty" };
    portal.outcome ??= await this.#runPortal(name, portal);
    const { command, result } = portal.outcome;
    if (!result) return { rows: null, end: endOf(command, 0) };
    const fields = portal.statement.fields(this.#parts, result, portal.formats);
    const next = result.rows.slice(portal.sent, max > 0 ? portal.sent + max : undefined);
    const rows = new EncodedRows(next, fields, this.#parts.memory.current);
    portal.sent += next.length;
    if (portal.sent < result.rows.length) return { rows, end: "suspended" };
    this.#portals.change(name, -sizeOfRows(result.rows));
    portal.outcome = { command, result: { columns: result.columns, rows: [] } };
    return { rows, end: endOf(command, portal.sent) };
  }

  #close(body: BufferReader): void {
    const table = body.byte() === "P".charCodeAt(0) ? this.#portals : this.#statements;
    table.delete(body.cstring());
    this.#parts.write(CLOSED);
  }

  /** A portal keeps its rows. */
  async #runPortal(name: string, { statement, params }: Portal): Promise<Outcome> {
    const outcome = await this.#run(statement, params);
    this.#portals.change(name, sizeOfRows(outcome.result?.rows ?? []));
    return outcome;
  }

  async #run(statement: Statement, params: readonly SqlValue[]): Promise<Outcome> {
    if (statement.tokens.length === 0) return { command: null, result: null };
    const command = this.#transaction.take(statement.tokens);
    if (command) return { command, result: command.result ?? null };
    return { command: null, result: await statement.run(this.#parts, params) };
  }

  /** The columns of a statement; null if it returns no rows. The statement isn't run: a ROLLBACK that is only described must not
   *  end a transaction. */
  async #columnsOf(statement: Statement): Promise<QueryResult | null> {
    const { tokens } = statement;
    if (tokens.length === 0 || (isSessionCommand(tokens) && tokens[0]?.value !== "show")) return null;
    const command = this.#transaction.take(tokens);
    return command ? (command.result ?? null) : statement.describe(this.#parts);
  }
}

function endOf(command: CommandResult | null, rows: number): Reply["end"] {
  return command ?? { tag: `SELECT ${rows}` };
}

/** The protocol options that a client asks for. None of them are known here. */
function optionsIn(body: BufferReader): string[] {
  const names: string[] = [];
  for (let name = body.cstring(); name !== ""; name = body.cstring()) {
    if (name.startsWith("_pq_.")) names.push(name);
    body.cstring();
  }
  return names;
}

function countIn(body: BufferReader): number {
  return Math.max(0, body.int16());
}

function textOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
