// `starlingdb/client/offline/sign-out`: deletes all of a user's copies from the device.

import { StarlingError } from "../errors.ts";
import { checkNames } from "../options.ts";
import { browserStorage } from "./browser.ts";
import { Copy } from "./copy.ts";
import type { Device } from "./device.ts";
import type { OfflineStorage } from "./storage/types.ts";

export interface RemoveOptions {
  readonly person: string;
  /** Keeps the copies that were opened with another issuer. */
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
  readonly copy: CopyName;
}

/** Deletes all copies of a user, open or not, and closes them in all tabs. Resolves with the deleted copies.
 *  If any copy has unsent or refused edits, it deletes nothing and rejects with `unsent`. `problem.copies` lists those copies. */
export async function removeCopies(options: RemoveOptions): Promise<CopyName[]> {
  const { person, storage = browserStorage, evenIfUnsent } = options;
  if (!person) throw new StarlingError("bad-value", "removeCopies needs a person", 0);
  checkNames(options, "person issuer storage evenIfUnsent");
  const copies: (readonly [CopyName, Device])[] = [];
  const check = async (): Promise<void> => {
    const waiting: (CopyName & { readonly edits: number })[] = [];
    for (const [copy, device] of evenIfUnsent === true ? [] : copies) {
      const edits = await countWaiting(device, person);
      if (edits > 0) waiting.push({ ...copy, edits });
    }
    const list = waiting.map(({ bucket, prefix, edits }) => `${edits} in ${bucket}/${prefix}`).join(", ");
    if (list)
      throw new StarlingError("unsent", `${person} has unsent or refused edits: ${list}`, 0, { copies: waiting });
  };
  // Each removal runs inside the check of the previous one. So all copies block their writes while the edits are counted.
  const removeFrom = async (at: number): Promise<void> => {
    // The await keeps the stack flat, however many copies there are.
    const device = await copies[at]?.[1];
    await (device ? device.remove(() => removeFrom(at + 1)) : check());
  };
  try {
    // Two tabs that sign out concurrently must take their locks in the same order.
    const owners = [...(await storage.names())].sort().flatMap(ownerOf);
    checkNotMisnamed(owners, options);
    for (const { name, copy } of owners.filter((owner) => isHers(owner, options))) {
      const device = await storage.open(name);
      // An open database would block its own removal.
      device.listen(({ isClosed }) => isClosed && device.close());
      copies.push([copy, device]);
    }
    await removeFrom(0);
    return copies.map(([copy]) => copy);
  } finally {
    for (const [, device] of copies) device.close();
  }
}

/** With a slightly wrong name, a sign-out would succeed and leave the user's copies. That mistake is easy to make, because siblings name
 *  a user as `ISSUER:SUB`, and a cluster knows an issuer by a short name. */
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

/** Parses the name that `openOffline` gives a copy. Returns nothing for other databases. */
function ownerOf(name: string): Owner | [] {
  try {
    const [kind, issuer = null, person, bucket = "", prefix = ""] = JSON.parse(name) as string[];
    return kind === "starling" && typeof person === "string" ? { name, person, issuer, copy: { bucket, prefix } } : [];
  } catch {
    return [];
  }
}

async function countWaiting(device: Device, person: string): Promise<number> {
  // Most queues are empty, and then the records need not be read.
  if ((await device.queued(0)).length === 0) return 0;
  const copy = new Copy(device, { person });
  await copy.load();
  return copy.unsent.length + copy.queue.filter(({ refusal }) => refusal).length;
}
