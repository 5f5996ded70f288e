// SQL over HTTP, live queries and Postgres sessions.

import { serialize } from "pg-protocol";
import { Connection, type Item } from "../connection.ts";
import type { Dataset } from "../datasets.ts";
import { discard, jsonBody, send } from "../http.ts";
import { type Client, type ClientLoad, CONNECTIONS_MAX, type Stage } from "../load.ts";
import { Setback } from "../setbacks.ts";
import { MIB } from "../values.ts";
import { writerAndFollowers } from "./streams.ts";

/** A row of a table has at most 1 MiB, with its key. */
const SQL = { bytesMax: 1_000_000, needs512: true } as const;
/** Below the limit of 8 MiB. */
const RESULT_BYTES_MAX = 7 * MIB;
const LIVE_QUERIES_MAX = 100;
const SESSIONS_MAX = 100;
const PORTALS_MAX = 300;

interface Table {
  readonly dataset: Dataset;
  /** Draws a statement whose result is within the limit. */
  statement(client: Client): string;
}

async function tableFor({ bytes, datasets }: Stage): Promise<Table> {
  const dataset = await datasets.shared(bytes, false);
  const name = await datasets.tableOf(dataset);
  const rowsMax = Math.min(dataset.records.length, Math.floor(RESULT_BYTES_MAX / (dataset.valueBytes + 100)));
  const statement = ({ rng }: Client): string =>
    `SELECT key, content FROM ${name} ORDER BY ${rng.below(4) ? "key" : "content"} LIMIT ${1 + rng.below(rowsMax)}`;
  return { dataset, statement };
}

export const sql: ClientLoad = {
  ...SQL,
  port: "http",
  clientsMax: CONNECTIONS_MAX,
  async prepare(stage) {
    const { statement } = await tableFor(stage);
    return (client) => {
      const headers = { accept: client.rng.below(2) ? "application/json" : "application/x-ndjson" };
      const body = jsonBody({ sql: statement(client) });
      return send(client, { method: "POST", path: "/v1/query", headers, body, onData: discard });
    };
  },
};

export const liveQueries: ClientLoad = {
  ...SQL,
  port: "http",
  clientsMax: 1 + LIVE_QUERIES_MAX,
  async prepare(stage) {
    const { dataset, statement } = await tableFor(stage);
    return writerAndFollowers(stage, dataset, (client) => ({
      method: "POST",
      path: "/v1/query?live",
      body: jsonBody({ sql: statement(client) }),
    }));
  },
};

/** Class 53 is a lack of resources, and 57014 is `query-too-long`. Every 503 has one of two codes, so its text must tell. */
function errorIn(fields: string): Error {
  const [state = "", message = ""] = ["C", "M"].map(
    (field) => new RegExp(`\0${field}([^\0]*)`).exec(`\0${fields}`)?.[1],
  );
  const is503 = state === "55000" || state === "57P03";
  if (/^53|^57014$/.test(state) || (is503 && /memory|overloaded|too many/.test(message)))
    return new Setback("refused", state);
  return is503 || state === "57P01"
    ? new Setback("unavailable", `${state} ${message}`)
    : new Error(`${state} ${message}`);
}

function parseMessage(input: Buffer): Item | undefined {
  if (input.length < 5) return undefined;
  const [type, bytes] = [input.toString("latin1", 0, 1), 1 + input.readUInt32BE(1)];
  if (type !== "E") return { bytes, endsReply: type === "Z" };
  return input.length < bytes ? undefined : { bytes, error: errorIn(input.toString("utf8", 5, bytes)) };
}

/** A session runs whole queries, or opens more and more cursors in one transaction and reads one row of each. */
export const postgres: ClientLoad = {
  ...SQL,
  port: "postgres",
  clientsMax: SESSIONS_MAX,
  async prepare(stage) {
    const { statement } = await tableFor(stage);
    return async (client) => {
      using connection = new Connection(client, "postgres", parseMessage);
      await connection.exchange([serialize.startup({ user: "campaign" })], 1, "fast");
      await connection.exchange([serialize.query("BEGIN")], 1, "fast");
      const usesCursors = client.rng.below(2) === 0;
      for (let count = 1; count < PORTALS_MAX; count++) {
        const [text, portal] = [statement(client), `cursor${count}`];
        const cursor = [serialize.parse({ text }), serialize.bind({ portal }), serialize.execute({ portal, rows: 1 })];
        await connection.download(
          usesCursors ? [...cursor, serialize.sync()] : [serialize.query(text)],
          1,
          client.pace,
        );
        if (!(await client.next())) return;
      }
    };
  },
};
