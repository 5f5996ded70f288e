// `starlingdb/client/offline/sign-out`: deletes all of a user's local stores from the device.

import { StarlingError } from "../errors.ts";
import { checkNames } from "../options.ts";
import { browserStorage } from "./browser.ts";
import type { Device } from "./device.ts";
import { LocalStore } from "./local-store.ts";
import type { OfflineStorage } from "./storage/types.ts";

export interface RemoveOptions {
  readonly person: string;
  /** Keeps the local stores that were opened with another issuer. */
  readonly issuer?: string | undefined;
  /** The default is the browser's IndexedDB. */
  readonly storage?: OfflineStorage | undefined;
  readonly evenIfUnsent?: boolean | undefined;
}

export interface CopyName {
  readonly bucket: string;
  readonly prefix: string;
}

/** The owner of a database. */
interface Owner {
  readonly name: string;
  readonly person: string;
  readonly issuer: string | null;
  readonly store: CopyName;
}

/** Deletes all local stores of a user, open or not, and closes them in all tabs. Resolves with the deleted local
 *  stores. If any local store has unsent or refused edits, it deletes nothing and rejects with `unsent`.
 *  `problem.copies` lists those local stores. */
export async function removeCopies(options: RemoveOptions): Promise<CopyName[]> {
  const { person, storage = browserStorage, evenIfUnsent } = options;
  if (!person) throw new StarlingError("bad-value", "removeCopies needs a person", 0);
  checkNames(options, "person issuer storage evenIfUnsent");
  const stores: (readonly [CopyName, Device])[] = [];
  const check = async (): Promise<void> => {
    const waiting: (CopyName & { readonly edits: number })[] = [];
    for (const [store, device] of evenIfUnsent === true ? [] : stores) {
      const edits = await countWaiting(device, person);
      if (edits > 0) waiting.push({ ...store, edits });
    }
    const list = waiting.map(({ bucket, prefix, edits }) => `${edits} in ${bucket}/${prefix}`).join(", ");
    if (list)
      throw new StarlingError("unsent", `${person} has unsent or refused edits: ${list}`, 0, { copies: waiting });
  };
  // Each removal runs inside the check of the previous one. So all local stores block their writes while the edits are
  // counted.
  const removeFrom = async (at: number): Promise<void> => {
    // The await keeps the stack flat, however many local stores there are.
    const device = await stores[at]?.[1];
    await (device ? device.remove(() => removeFrom(at + 1)) : check());
  };
  try {
    // Two tabs that sign out concurrently must take their locks in the same order.
    const owners = [...(await storage.names())].sort().flatMap(ownerOf);
    checkNotMisnamed(owners, options);
    for (const { name, store } of owners.filter((owner) => isHers(owner, options))) {
      const device = await storage.open(name);
      // An open database would block its own removal.
      device.listen(({ isClosed }) => isClosed && device.close());
      stores.push([store, device]);
    }
    await removeFrom(0);
    return stores.map(([store]) => store);
  } finally {
    for (const [, device] of stores) device.close();
  }
}

/** With a slightly wrong name, a sign-out would succeed and leave the user's local stores. That mistake is easy to
 *  make, because siblings name a user as `ISSUER:SUB`, and a cluster knows an issuer by a short name. */
function checkNotMisnamed(owners: readonly Owner[], asked: RemoveOptions): void {
  if (owners.some((owner) => isHers(owner, asked))) return;
  const loose = (name: string): string => name.trim().toLowerCase().replace(/\/$/, "");
  const persons = [asked.person, asked.person.slice(asked.person.indexOf(":") + 1)].map(loose);
  const isLikeIssuer = (own: string | null): boolean =>
    !own ||
    !asked.issuer ||
    loose(own) === loose(asked.issuer) ||
    (own.includes("://") && !asked.issuer.includes("://"));
  const like = owners.find(({ person, issuer }) => persons.includes(loose(person)) && isLikeIssuer(issuer));
  if (!like) return;
  const whose = `the person "${like.person}"${like.issuer ? ` of the issuer "${like.issuer}"` : ""}`;
  throw new StarlingError("bad-option", `these copies belong to ${whose}: name her as in openOffline`, 0);
}

function isHers(owner: Owner, { person, issuer }: RemoveOptions): boolean {
  return owner.person === person && (!issuer || !owner.issuer || owner.issuer === issuer);
}

/** Parses the name that `openOffline` gives a local store. Returns nothing for other databases. */
function ownerOf(name: string): Owner | [] {
  try {
    const [kind, issuer = null, person, bucket = "", prefix = ""] = JSON.parse(name) as string[];
    return kind === "starling" && typeof person === "string" ? { name, person, issuer, store: { bucket, prefix } } : [];
  } catch {
    return [];
  }
}

async function countWaiting(device: Device, person: string): Promise<number> {
  // Most queues are empty, and then the records need not be read.
  if ((await device.queued(0)).length === 0) return 0;
  const store = new LocalStore(device, { person });
  await store.load();
  return store.unsent.length + store.queue.filter(({ refusal }) => refusal).length;
}
