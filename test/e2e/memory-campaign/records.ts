// Writes of records that go into the ledger.

import { type Call, type Caller, discard, jsonBody, send, sendForJson } from "./http.ts";
import type { Address, Ledger } from "./ledger.ts";
import { errorOf, isRefusal, type Problem } from "./setbacks.ts";
import { joined, type Value } from "./values.ts";

export interface RecordKey extends Address {
  readonly bucket: string;
  readonly key: string;
}

interface BatchResults {
  readonly results: readonly BatchResult[];
}

interface BatchResult {
  readonly status: number;
  readonly problem?: Problem;
}

export const recordAt = (bucket: string, key: string): RecordKey => ({ bucket, key, path: `/v1/kv/${bucket}/${key}` });

/** Writes a value with one PUT, at the address from which it is read. */
export function put(
  caller: Caller,
  ledger: Ledger,
  address: Address,
  body: Value,
  more: Partial<Call> = {},
): Promise<void> {
  return ledger.record([[address, body]], () => send(caller, { ...address, method: "PUT", body, ...more }));
}

export function remove(caller: Caller, ledger: Ledger, address: Address): Promise<void> {
  const call = { ...address, method: "DELETE", path: address.deletionPath ?? address.path };
  return ledger.record([[address, null]], () => send(caller, call));
}

/** @param records with values in JSON */
export async function putBatch(
  caller: Caller,
  ledger: Ledger,
  records: readonly (readonly [RecordKey, Value])[],
  isAtomic = false,
): Promise<void> {
  const items = records.flatMap(([{ bucket, key }, value], i) =>
    joined(`${i === 0 ? "" : ","}{"action":"put","bucket":"${bucket}","key":"${key}","value":`, value, "}"),
  );
  const call = {
    method: "POST",
    path: `/v1/batch${isAtomic ? "?atomic" : ""}`,
    body: joined('{"items":[', items, "]}"),
  };
  const sent = sendForJson<BatchResults>(caller, call);
  // Each item has an outcome of its own.
  const outcomes = await Promise.allSettled(
    records.map((record, i) =>
      ledger.record([record], async () => {
        const result: BatchResult = (await sent).results[i] ?? { status: 0 };
        if (result.status !== 204) throw errorOf(result.problem ?? result);
      }),
    ),
  );
  throwWorst(outcomes.flatMap((outcome) => (outcome.status === "rejected" ? [outcome.reason] : [])));
}

export async function getBatch(caller: Caller, records: readonly RecordKey[]): Promise<void> {
  const body = jsonBody({ items: records.map(({ bucket, key }) => ({ action: "get", bucket, key })) });
  const call = { method: "POST", path: "/v1/batch", body };
  // Thousands of slow clients can't each keep a response.
  if (caller.pace !== "fast") return void (await send(caller, { ...call, onData: discard }));
  const { results } = await sendForJson<BatchResults>(caller, call);
  const problems = results.flatMap(({ problem }) => problem ?? []);
  throwWorst(problems.filter(({ type }) => type !== "answer-too-large").map((problem) => errorOf(problem)));
}

/** A refusal of one item must not hide another item's error. */
function throwWorst(errors: readonly unknown[]): void {
  if (errors.length > 0) throw errors.find((error) => !isRefusal(error)) ?? errors[0];
}
