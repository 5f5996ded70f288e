import { InputError } from "../../core/kernel/assert.ts";
import type { QueryResult } from "../../db/api.ts";
import type { Status } from "./backend-messages.ts";
import { refused } from "./dialect/terms.ts";
import type { Token } from "./dialect/tokens.ts";
import { FIXED, SHOWN } from "./settings.ts";

/** The answer to a command that is no query. */
export interface CommandResult {
  readonly tag: string;
  readonly result?: QueryResult;
  /** The prepared statement to forget; "" for all. */
  readonly forget?: string;
}

const QUERIES = new Set(["select", "with", "values", "(", "show"]);

/** True if the statement is a command and no query. */
export function isTalk([first]: readonly Token[]): boolean {
  return first !== undefined && !QUERIES.has(first.value);
}

/** Answers commands that are no queries. Clients can't change anything here, so transactions and savepoints are only tracked. */
export class Transaction {
  #status: Status = "I";
  #savepoints: string[] = [];

  get status(): Status {
    return this.#status;
  }

  fail(): void {
    if (this.#status === "T") this.#status = "E";
  }

  /** Answers a command; null for a query. Throws InputError if the command isn't allowed at present. */
  take(tokens: readonly Token[]): CommandResult | null {
    const words = tokens.map(({ kind, value }) => (kind === "text" ? value : value.toLowerCase()));
    const [first = ""] = words;
    const ended = this.#ended(first, words);
    if (ended) return ended;
    if (this.#status === "E")
      throw new InputError("failed-transaction", "an earlier statement of this transaction failed: ROLLBACK first");
    if (first === "begin" || first === "start") {
      this.#status = "T";
      return { tag: "BEGIN" };
    }
    if (first === "savepoint") {
      this.#mustBeOpen("SAVEPOINT");
      this.#savepoints.push(words[1] ?? "");
      return { tag: "SAVEPOINT" };
    }
    if (first === "release") {
      this.#savepoints.length = this.#placeOf(words.at(-1) ?? "");
      return { tag: "RELEASE" };
    }
    return talkOf(first, words);
  }

  /** The commands that end a transaction. They are accepted even after an error. */
  #ended(first: string, words: readonly string[]): CommandResult | null {
    if (first === "rollback" && words.includes("to")) {
      this.#mustBeOpen("ROLLBACK TO SAVEPOINT");
      this.#savepoints.length = this.#placeOf(words.at(-1) ?? "") + 1;
      this.#status = "T";
      return { tag: "ROLLBACK" };
    }
    if (!["commit", "end", "rollback", "abort"].includes(first)) return null;
    const isKept = (first === "commit" || first === "end") && this.#status !== "E";
    this.#status = "I";
    this.#savepoints = [];
    return { tag: isKept ? "COMMIT" : "ROLLBACK" };
  }

  #mustBeOpen(what: string): void {
    if (this.#status === "I") throw new InputError("no-transaction", `${what} is for transactions: BEGIN first`);
  }

  #placeOf(name: string): number {
    const place = this.#savepoints.lastIndexOf(name);
    if (place < 0) throw new InputError("no-savepoint", `there is no savepoint ${JSON.stringify(name.slice(0, 60))}`);
    return place;
  }
}

function talkOf(first: string, words: readonly string[]): CommandResult | null {
  switch (first) {
    case "set":
      mustStay(words);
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
      throw refused(first.toUpperCase(), "Live queries tell what changes: POST /v1/query?live.");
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
function mustStay(words: readonly string[]): void {
  const name = words.includes("names") ? "client_encoding" : words.find((word) => Object.hasOwn(FIXED, word));
  const value = words.at(-1) ?? "";
  if (name !== undefined && !FIXED[name]?.test(value))
    throw new InputError("bad-setting", `${name} can't be ${value.slice(0, 40)} here: it is ${SHOWN[name]}`);
}

function settingNamed(words: readonly string[]): QueryResult {
  const name = words.join("_").replace(/_level$/, "");
  const found = Object.entries(SHOWN).find(([one]) => one.toLowerCase() === (name === "time_zone" ? "timezone" : name));
  if (!found) throw new InputError("bad-sql", `there is no setting ${name.slice(0, 60)}`);
  return { columns: [{ name: found[0], type: "text" }], rows: [[found[1]]] };
}
