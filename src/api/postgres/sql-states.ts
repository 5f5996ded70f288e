import type { Problem } from "../../db/api.ts";

// Maps problems to SQLSTATE codes, by which drivers and pools decide what to do with a connection.
//
// Pools of JDBC discard a connection after the classes 08 and XX. So a statement that the node can't serve at the moment
// gets 55000, and its session continues. Class 40, which asks for a transaction to be repeated, is never sent.

const STATES: Readonly<Record<string, string>> = {
  "bad-sql": "42601",
  "bad-params": "22P02",
  "out-of-range": "22003",
  "bad-setting": "22023",
  "other-type": "42804",
  "not-here": "0A000",
  "bad-message": "0A000",
  "no-such-statement": "26000",
  "failed-transaction": "25P02",
  "no-transaction": "25P01",
  "no-savepoint": "3B001",
  "query-too-long": "57014",
  "too-many-rows": "54000",
  "too-heavy": "53200",
  overloaded: "53200",
  "too-many-queries": "53300",
  "too-many-requests": "53400",
  "table-building": "55000",
  "catching-up": "55000",
  "table-waits": "55000",
  "no-keeper": "55000",
  apart: "0A000",
  "lives-elsewhere": "42501",
};

/** For the types that have no entry above. */
const BY_STATUS: Readonly<Record<number, string>> = {
  401: "28000",
  403: "42501",
  413: "54000",
  429: "53400",
  503: "55000",
  504: "55000",
};

export function stateOfStatement({ type, status, detail }: Problem): string {
  if (detail.startsWith("no such table")) return "42P01";
  if (detail.startsWith("no such column")) return "42703";
  if (detail.startsWith("no such function")) return "42883";
  if (detail.startsWith("there is no portal")) return "34000";
  return STATES[type] ?? BY_STATUS[status] ?? (status < 500 ? "42000" : "XX000");
}

/** Clients ask for another password after 28P01, and try again later after the others. */
export function stateOfLogin({ status }: Problem): string {
  if (status === 429) return "53300";
  return status >= 500 ? "57P03" : "28P01";
}
