import { present } from "../../../src/kernel/assert.ts";
import { type Event, type History, requestsOf } from "./histories.ts";
import type { Operation, Subject } from "./subjects.ts";

// Turns a history into cases: it chooses each request's operation, and whether it has an idempotency key.

export interface Request {
  readonly name: string;
  readonly operation: Operation;
  /** Only a request that a single node accepts may be without an idempotency key. */
  readonly hasKey: boolean;
}

/** What all cases of one cluster have in common. */
export interface Schedule {
  readonly events: readonly Event[];
  /** The names of the history's nodes. They decide which duplicate has the least dot, and the order of the last syncs. */
  readonly names: readonly string[];
  /** True if nodes truncate their logs before each sync, so that a node that has missed entries needs a snapshot. */
  readonly truncatesLogs: boolean;
}

export interface Case {
  readonly subject: Subject;
  readonly history: History;
  readonly requests: readonly Request[];
  readonly schedule: Schedule;
}

export const NAMES: readonly string[] = ["eu", "us", "ap"];
/** The node that writes the starting records. */
export const CREATOR = "eu";
const REQUEST_NAMES = "abc";

export const hasLoss = ({ events }: Pick<History, "events">): boolean => events.some(({ kind }) => kind !== "sync");

/** Each choice of operations and keys for the history's requests, except for those that its symmetries make equal. */
export function requestChoices(history: History, { operations }: Subject): Request[][] {
  const options = [true, false].flatMap((hasKey) => operations.map((operation) => ({ operation, hasKey })));
  let choices: number[][] = [[]];
  for (const request of requestsOf(history)) {
    const isRetried = history.acceptances.filter((acceptance) => acceptance.request === request).length > 1;
    const allowed = [...options.keys()].slice(0, isRetried ? operations.length : options.length);
    choices = choices.flatMap((choice) => allowed.map((option) => [...choice, option]));
  }
  return choices
    .filter((choice) => history.symmetries.every((order) => order.map((at) => choice[at]).join() >= choice.join()))
    .map((choice) => choice.map((at, i) => ({ ...present(options[at], "an option"), name: REQUEST_NAMES.charAt(i) })));
}

export function nameOfEvent({ kind, nodes }: Event, names: readonly string[]): string {
  return `${kind} ${nodes.map((node) => names[node]).join("+")}`;
}

export function nameOfSteps({ events, acceptances }: History, { names, truncatesLogs }: Schedule): string {
  const steps = [...events, null].flatMap((event, phase) => [
    ...acceptances
      .filter((acceptance) => acceptance.phase === phase)
      .map(({ node, request }) => `${names[node]} ${REQUEST_NAMES[request]}`),
    ...(event ? [nameOfEvent(event, names)] : []),
  ]);
  return steps.join(", ") + (truncatesLogs ? "; truncated logs" : "");
}

/** For example "register, a: put, b: delete without a key; eu a, us a, sync eu+us, us b". */
export function nameOf({ subject, history, requests, schedule }: Case): string {
  const legend = requests.map(
    ({ name, operation, hasKey }) => `${name}: ${operation.name}${hasKey ? "" : " without a key"}`,
  );
  return `${[subject.name, ...legend].join(", ")}; ${nameOfSteps(history, schedule)}`;
}
