import { type QueryResult, sizeOfValues } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { ownText } from "../../kernel/bytes.ts";
import type { Status } from "./backend-messages.ts";
import { refused } from "./dialect/terms.ts";
import type { Token } from "./dialect/tokens.ts";
import type { Tally } from "./memory.ts";
import { FIXED, otherRole, SHOWN } from "./settings.ts";
import { isPlan } from "./translate.ts";

/** The result of a command that is not a query. */
export interface CommandResult {
  readonly tag: string;
  readonly result?: QueryResult;
  /** The prepared statement to forget; "" for all. */
  readonly forget?: string;
  /** The portal to close; or all portals that were bound at this `Transaction.step` or later. */
  readonly close?: string | { readonly since: number };
}

const ALL_PORTALS = { since: 0 };

const QUERIES = new Set(["select", "with", "values", "(", "show"]);

/** True if the statement is a command, not a query. */
export function isSessionCommand(tokens: readonly Token[]): boolean {
  const [first] = tokens;
  return first !== undefined && !QUERIES.has(first.value) && !isPlan(tokens);
}

/** Handles commands that are not queries. Clients can't change anything here, so transactions and savepoints are only tracked. */
export class Transaction {
  #status: Status = "I";
  readonly #savepoints: { readonly name: string; readonly step: number }[] = [];
  #step = 0;
  readonly #memory: Tally;

  constructor(memory: Tally) {
    this.#memory = memory;
  }

  get status(): Status {
    return this.#status;
  }

  /** Grows with each savepoint. */
  get step(): number {
    return this.#step;
  }

  fail(): void {
    if (this.#status === "T") this.#status = "E";
  }

  /** Runs a command; returns null for a query. Throws InputError if the command isn't allowed in the current state. */
  take(tokens: readonly Token[]): CommandResult | null {
    const words = tokens.map(({ kind, value }) => (kind === "text" ? value : value.toLowerCase()));
    const [first = ""] = words;
    const last = tokens.at(-1);
    const name = last?.value ?? "";
    const ended = this.#endTransaction(first, words, name);
    if (ended) return ended;
    if (this.#status === "E")
      throw new InputError("failed-transaction", "an earlier statement of this transaction failed: ROLLBACK first");
    if (isPlan(tokens)) return null;
    if (first === "begin" || first === "start") {
      this.#status = "T";
      return { tag: "BEGIN" };
    }
    if (first === "savepoint") {
      this.#mustBeOpen("SAVEPOINT");
      this.#memory.change(sizeOfValues([name]));
      this.#savepoints.push({ name: ownText(name), step: ++this.#step });
      return { tag: "SAVEPOINT" };
    }
    if (first === "release") {
      this.#dropSavepoints(this.#savepointIndex(name));
      return { tag: "RELEASE" };
    }
    return runSessionCommand(first, words, last?.kind === "word" && name === "all" ? null : name);
  }

  /** The commands that end a transaction. They are accepted even after an error. */
  #endTransaction(first: string, words: readonly string[], name: string): CommandResult | null {
    if (first === "rollback" && words.includes("to")) {
      this.#mustBeOpen("ROLLBACK TO SAVEPOINT");
      const index = this.#savepointIndex(name);
      this.#dropSavepoints(index + 1);
      this.#status = "T";
      return { tag: "ROLLBACK", close: { since: this.#savepoints[index]?.step ?? 0 } };
    }
    if (!["commit", "end", "rollback", "abort"].includes(first)) return null;
    const isCommitted = (first === "commit" || first === "end") && this.#status !== "E";
    this.#status = this.#status !== "I" && words.slice(-2).join(" ") === "and chain" ? "T" : "I";
    this.#dropSavepoints(0);
    return { tag: isCommitted ? "COMMIT" : "ROLLBACK", close: ALL_PORTALS };
  }

  #dropSavepoints(from: number): void {
    for (const { name } of this.#savepoints.splice(from)) this.#memory.change(-sizeOfValues([name]));
  }

  #mustBeOpen(what: string): void {
    if (this.#status === "I") throw new InputError("no-transaction", `${what} is for transactions: BEGIN first`);
  }

  #savepointIndex(name: string): number {
    const index = this.#savepoints.findLastIndex((savepoint) => savepoint.name === name);
    if (index < 0) throw new InputError("no-savepoint", `there is no savepoint ${JSON.stringify(name.slice(0, 60))}`);
    return index;
  }
}

/** @param name the last token, which keeps its case if it is quoted; null for the keyword ALL */
function runSessionCommand(first: string, words: readonly string[], name: string | null): CommandResult | null {
  switch (first) {
    case "set":
      checkFixedSetting(words);
      checkSameUser(words);
      return { tag: "SET" };
    case "show":
      return { tag: "SHOW", result: settingNamed(words.slice(1)) };
    case "reset":
      return { tag: "RESET" };
    case "discard":
      return name === null ? { tag: "DISCARD ALL", forget: "", close: ALL_PORTALS } : discardOf(name);
    case "deallocate":
      return name === null ? { tag: "DEALLOCATE ALL", forget: "" } : { tag: "DEALLOCATE", forget: name };
    case "close":
      return name === null ? { tag: "CLOSE CURSOR ALL", close: ALL_PORTALS } : { tag: "CLOSE CURSOR", close: name };
    case "unlisten":
      return { tag: "UNLISTEN" };
    case "listen":
    case "notify":
      throw refused(first.toUpperCase(), "Live queries report changes: POST /v1/query?live.");
    case "declare":
    case "fetch":
    case "prepare":
    case "execute":
    case "copy":
      throw refused(first.toUpperCase(), "Send the SELECT itself.");
    case "explain":
      throw refused("Postgres' EXPLAIN", "Write EXPLAIN QUERY PLAN before the SELECT.");
    default:
      return null;
  }
}

/** Pools send these to reset a session and keep its prepared statements. */
function discardOf(name: string): CommandResult {
  if (!["plans", "sequences", "temp", "temporary"].includes(name))
    throw new InputError("bad-sql", "DISCARD takes ALL, PLANS, SEQUENCES or TEMP");
  return { tag: `DISCARD ${name === "temporary" ? "TEMP" : name.toUpperCase()}` };
}

/** Checks `SET [SESSION | LOCAL] name = value`, also with `TO`. */
function checkFixedSetting(words: readonly string[]): void {
  const name = words.includes("names") ? "client_encoding" : words.find((word) => Object.hasOwn(FIXED, word));
  const value = words.at(-1) ?? "";
  if (name !== undefined && !FIXED[name]?.test(value))
    throw new InputError("bad-setting", `${name} can't be ${value.slice(0, 40)} here: it is ${SHOWN[name]}`);
}

/** A client that changes its role expects other rights for its next statements, so that can't be ignored. */
function checkSameUser(words: readonly string[]): void {
  const isChange = /^set (?:(?:session|local) )?(?:role|session[ _]authorization) /.test(words.join(" "));
  if (isChange && !["none", "default"].includes(words.at(-1) ?? "")) throw otherRole();
}

function settingNamed(words: readonly string[]): QueryResult {
  const name = words.join("_").replace(/_level$/, "");
  const setting = Object.entries(SHOWN).find(
    ([key]) => key.toLowerCase() === (name === "time_zone" ? "timezone" : name),
  );
  if (!setting) throw new InputError("bad-sql", `there is no setting ${name.slice(0, 60)}`);
  return { columns: [{ name: setting[0], type: "text" }], rows: [[setting[1]]] };
}
