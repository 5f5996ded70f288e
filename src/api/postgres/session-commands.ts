import type { QueryResult } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { ownText } from "../../kernel/bytes.ts";
import type { Status } from "./backend-messages.ts";
import { refused } from "./dialect/terms.ts";
import type { Token } from "./dialect/tokens.ts";
import { type SessionMemory, sizeOfValues } from "./memory.ts";
import { FIXED, otherRole, SHOWN } from "./settings.ts";

/** The result of a command that is not a query. */
export interface CommandResult {
  readonly tag: string;
  readonly result?: QueryResult;
  /** The prepared statement to forget; "" for all. */
  readonly forget?: string;
}

const QUERIES = new Set(["select", "with", "values", "(", "show"]);

/** True if the statement is a command, not a query. */
export function isSessionCommand([first]: readonly Token[]): boolean {
  return first !== undefined && !QUERIES.has(first.value);
}

/** Handles commands that are not queries. Clients can't change anything here, so transactions and savepoints are only tracked. */
export class Transaction {
  #status: Status = "I";
  readonly #savepoints: string[] = [];
  readonly #memory: SessionMemory;

  constructor(memory: SessionMemory) {
    this.#memory = memory;
  }

  get status(): Status {
    return this.#status;
  }

  fail(): void {
    if (this.#status === "T") this.#status = "E";
  }

  /** Runs a command; returns null for a query. Throws InputError if the command isn't allowed in the current state. */
  take(tokens: readonly Token[]): CommandResult | null {
    const words = tokens.map(({ kind, value }) => (kind === "text" ? value : value.toLowerCase()));
    const [first = ""] = words;
    const ended = this.#endTransaction(first, words);
    if (ended) return ended;
    if (this.#status === "E")
      throw new InputError("failed-transaction", "an earlier statement of this transaction failed: ROLLBACK first");
    if (first === "begin" || first === "start") {
      this.#status = "T";
      return { tag: "BEGIN" };
    }
    if (first === "savepoint") {
      this.#mustBeOpen("SAVEPOINT");
      const name = ownText(words[1] ?? "");
      this.#memory.change(sizeOfValues([name]));
      this.#savepoints.push(name);
      return { tag: "SAVEPOINT" };
    }
    if (first === "release") {
      this.#dropSavepoints(this.#savepointIndex(words.at(-1) ?? ""));
      return { tag: "RELEASE" };
    }
    return runSessionCommand(first, words);
  }

  /** The commands that end a transaction. They are accepted even after an error. */
  #endTransaction(first: string, words: readonly string[]): CommandResult | null {
    if (first === "rollback" && words.includes("to")) {
      this.#mustBeOpen("ROLLBACK TO SAVEPOINT");
      this.#dropSavepoints(this.#savepointIndex(words.at(-1) ?? "") + 1);
      this.#status = "T";
      return { tag: "ROLLBACK" };
    }
    if (!["commit", "end", "rollback", "abort"].includes(first)) return null;
    const isCommitted = (first === "commit" || first === "end") && this.#status !== "E";
    this.#status = "I";
    this.#dropSavepoints(0);
    return { tag: isCommitted ? "COMMIT" : "ROLLBACK" };
  }

  #dropSavepoints(from: number): void {
    for (const name of this.#savepoints.splice(from)) this.#memory.change(-sizeOfValues([name]));
  }

  #mustBeOpen(what: string): void {
    if (this.#status === "I") throw new InputError("no-transaction", `${what} is for transactions: BEGIN first`);
  }

  #savepointIndex(name: string): number {
    const index = this.#savepoints.lastIndexOf(name);
    if (index < 0) throw new InputError("no-savepoint", `there is no savepoint ${JSON.stringify(name.slice(0, 60))}`);
    return index;
  }
}

function runSessionCommand(first: string, words: readonly string[]): CommandResult | null {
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
      return { tag: "DISCARD ALL", forget: "" };
    case "deallocate":
      return { tag: "DEALLOCATE", forget: words.at(-1) === "all" ? "" : (words.at(-1) ?? "") };
    case "close":
      return { tag: "CLOSE CURSOR" };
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
    case "explain":
      throw refused(first.toUpperCase(), "Send the SELECT itself.");
    default:
      return null;
  }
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
