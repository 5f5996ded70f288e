import { setTimeout as sleep } from "node:timers/promises";
import type { Context } from "../framework/context.ts";
import { CliError } from "../framework/exit.ts";
import { type Consent, requireConsent } from "../output/consent.ts";
import { formatCount } from "../output/format.ts";
import { type WriteOptions, writeHeaders } from "./write-options.ts";

// `starling kv del` for many records: starts a deletion job, and follows it.

export interface RangeDeleteOptions extends WriteOptions, Consent {
  readonly prefix?: string;
  readonly all?: boolean;
  readonly segment?: string;
  readonly name?: string;
  readonly dryRun?: boolean;
  readonly wait: boolean;
}

const POLL_MS = 200;
/** Healthy nodes confirm a job within this many polls, so only a longer wait is worth a note. */
const QUIET_POLLS = 10;

export async function deleteRange(
  { out, client }: Context,
  bucket: string,
  options: RangeDeleteOptions,
): Promise<void> {
  const { prefix, all, segment, name, dryRun, yes } = options;
  const query = new URLSearchParams(all ? { all: "true" } : {});
  for (const [parameter, value] of Object.entries({ prefix, segment, name }))
    if (value !== undefined) query.set(parameter, value);
  const path = `/v1/kv/${encodeURIComponent(bucket)}?${query}` as const;
  if (dryRun || !yes) {
    const trial = await client.json("DELETE", `${path}&dryRun`);
    const count = formatCount(trial.records);
    if (dryRun) return out.result(trial, () => out.line(`${count} records would be deleted`));
    if (trial.records > 0) await requireConsent(options, `this deletes ${count} records of bucket ${bucket}`);
  }
  let deletion = await client.json("DELETE", path, undefined, { headers: writeHeaders(options) });
  const where = `/v1/operations/${deletion.id}` as const;
  const follow = `GET ${client.url}${where}`;
  if (deletion.state === "running" && !options.wait)
    return out.result(deletion, () => out.line(`the deletion is running: ${follow}`));
  const print = (): void => out.line(`${formatCount(deletion.progress.done ?? 0)} records deleted`);
  if (deletion.state === "running") out.note(`DELETE ${client.url}${where} cancels it`);
  for (let polls = 0, noted = ""; deletion.state === "running"; polls++) {
    const awaited = deletion.waitsFor?.join(", ") ?? "";
    if (polls >= QUIET_POLLS && awaited !== "" && awaited !== noted) {
      out.note(`waiting for ${awaited}. The deletion continues if you stop this command`);
      noted = awaited;
    }
    await sleep(POLL_MS);
    try {
      deletion = await client.get(where);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      const unknown = `the deletion has started, but some records may be left: any node reports it at ${where}`;
      out.partial(deletion, [...error.lines, unknown], print, error.exitCode);
    }
  }
  const { state, problems } = deletion;
  if (state === "done") out.result(deletion, print);
  else out.partial(deletion, problems.length > 0 ? problems : [`the deletion was ${state}`], print);
}
