// The backend of a support application with many tenants. Each region runs it with a client for its own nodes.

import { type Starling, StarlingError } from "starlingdb/client";
import { lock } from "starlingdb/client/lock";
import { query } from "starlingdb/client/query";
import app from "./starling.config.ts";

export interface InboxRow {
  readonly key: string;
  readonly subject: string;
  readonly last_activity: number;
}

export interface Mail {
  readonly to: string;
  readonly text: string;
  /** The mail service must send one mail for each key. */
  readonly idempotencyKey: string;
}

/** Resolves with false if the site's name is taken. After any error, call it again with the same arguments.
 *  @param tenant a new random id, without a slash */
export async function signUp(db: Starling, tenant: string, site: string, ticketsMax: number): Promise<boolean> {
  const name = db.bucket(app.buckets.names).at(`site/${site.toLowerCase()}`);
  try {
    await name.set({ tenant }, { onlyIf: "absent", idempotencyKey: `${tenant} ${site}` });
  } catch (error) {
    if (error instanceof StarlingError && error.slug === "key-taken") return false;
    throw error;
  }
  // A repeated request gets its first outcome, even if the name has been freed since.
  if ((await name.get({ level: "quorum" }))?.tenant !== tenant) return false;
  const record = db.bucket(app.buckets.support).at(`tenant/${tenant}`);
  await record.edit((it) => [it.site.set(site), it.ticketsMax.set(ticketsMax)], { durable: "quorum" });
  return true;
}

/** Resolves with false if the plan allows no more tickets. Regions that open tickets at the same time can exceed the limit. */
export async function openTicket(db: Starling, tenant: string, id: string, subject: string): Promise<boolean> {
  const support = db.bucket(app.buckets.support);
  const plan = await support.at(`tenant/${tenant}`).get();
  if (!plan || plan.tickets >= (plan.ticketsMax ?? 0)) return false;
  await support.edit((at) => {
    const ticket = at(`ticket/${tenant}/${id}`, { onlyIf: "absent" });
    ticket.subject.set(subject);
    ticket.lastActivity.set(Date.now());
    at(`tenant/${tenant}`).tickets.increment();
  });
  return true;
}

export interface Reply {
  readonly tenant: string;
  readonly ticket: string;
  readonly author: string;
  readonly text: string;
  /** The address that gets a mail. */
  readonly to: string;
}

/** Writes the comment, the ticket's time and the job for this region's workers in one atomic batch. */
export async function reply(db: Starling, region: string, { tenant, ticket, author, text, to }: Reply): Promise<void> {
  const now = Date.now();
  const id = `${new Date(now).toISOString()}-${crypto.randomUUID()}`;
  await db.bucket(app.buckets.support).edit((at) => {
    at(`ticket/${tenant}/${ticket}`, { onlyIf: "present" }).lastActivity.set(now);
    at(`comment/${tenant}/${ticket}/${id}`).set({ author, text });
    at(`job/${tenant}/${region}/${id}`).set({ to, text });
  });
}

/** One page of tickets, the most recent first. For the next page, pass the last row. */
export function inbox(db: Starling, tenant: string, search = "", after?: InboxRow, size = 50): Promise<InboxRow[]> {
  return query<InboxRow>(
    db,
    `SELECT key, subject, last_activity FROM tickets
     WHERE tenant = ? AND (last_activity, key) < (?, ?) AND instr(fold(subject), fold(?)) > 0
     ORDER BY last_activity DESC, key DESC LIMIT ?`,
    [tenant, after?.last_activity ?? Number.MAX_SAFE_INTEGER, after?.key ?? "", search, size],
  );
}

export async function newestComments(db: Starling, tenant: string, ticket: string): Promise<string[]> {
  const texts: string[] = [];
  const support = db.bucket(app.buckets.support);
  for await (const [, comment] of support.entries(`comment/${tenant}/${ticket}/`, { reverse: true, limit: 20 }))
    texts.push(comment.text);
  return texts;
}

/** Sends the mails of this region's jobs. The lock spares work, and the idempotency key prevents a second mail. */
export async function runJobs(db: Starling, region: string, send: (mail: Mail) => Promise<void>): Promise<void> {
  const held = await lock(db, `jobs/${region}`, { level: "local-quorum", wait: "30s" });
  try {
    const sql = `SELECT key, value ->> 'to' AS "to", value ->> 'text' AS text FROM jobs WHERE region = ? LIMIT 100`;
    for (const { key, to, text } of await query<{ key: `job/${string}`; to: string; text: string }>(db, sql, [
      region,
    ])) {
      held.signal.throwIfAborted();
      await send({ to, text, idempotencyKey: key });
      await db.bucket(app.buckets.support).at(key).delete();
    }
  } finally {
    await held.release();
  }
}

/** Frees the site's name, and starts to delete the tenant's records of all kinds. Returns the path at which any node reports the job. */
export async function deleteTenant(db: Starling, tenant: string, site: string): Promise<string> {
  const name = db.bucket(app.buckets.names).at(`site/${site.toLowerCase()}`);
  const read = await name.read({ level: "quorum" });
  if (read.value?.tenant === tenant) await name.delete({ onlyIf: read, durable: "quorum" });
  const path = `/v1/kv/support?segment=2&name=${encodeURIComponent(tenant)}`;
  const { id } = (await (await db.send({ method: "DELETE", path })).json()) as { id: string };
  return `/v1/operations/${id}`;
}
