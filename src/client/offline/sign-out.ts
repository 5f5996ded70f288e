// `starlingdb/client/offline/sign-out`: leaves nothing of a person's copies on the device.

import { StarlingError } from "../errors.ts";
import { checkNames } from "../options.ts";
import { browserStorage } from "./browser.ts";
import { Copy } from "./copy.ts";
import type { Device } from "./device.ts";
import type { OfflineStorage } from "./storage/types.ts";

export interface RemoveOptions {
  readonly person: string;
  /** Spares the copies that were opened with another issuer. */
  readonly issuer?: string | undefined;
  /** The default is the browser's IndexedDB. */
  readonly storage?: OfflineStorage | undefined;
  readonly evenIfUnsent?: boolean | undefined;
}

export interface CopyName {
  readonly bucket: string;
  readonly prefix: string;
}

/** Deletes all copies of a person, open or not, and closes them in all tabs. Resolves with those that there were.
 *  While one has unsent or refused edits, it deletes none, and rejects with `unsent`; `problem.copies` lists these. */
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
  // Each removal is the check of the one before it. So all copies hold back their writes while the edits are counted.
  const removeFrom = async (at: number): Promise<void> => {
    // The pause keeps the stack flat, however many copies there are.
    const device = await copies[at]?.[1];
    await (device ? device.remove(() => removeFrom(at + 1)) : check());
  };
  try {
    // Two tabs that sign out together must take their locks in the same order.
    const names = [...(await storage.names())].sort();
    checkNotAuthor(names, options);
    checkIssuer(names, options);
    for (const name of names) {
      const copy = copyOf(name, options);
      if (!copy) continue;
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

/** Siblings name a person as `ISSUER:SUB`. With that name, a sign-out would succeed and leave her copies. */
function checkNotAuthor(names: readonly string[], options: RemoveOptions): void {
  const person = options.person.slice(options.person.indexOf(":") + 1);
  if (!names.some((name) => copyOf(name, options)) && names.some((name) => copyOf(name, { ...options, person })))
    throw new StarlingError(
      "bad-option",
      `these copies belong to the person "${person}": name her as in openOffline`,
      0,
    );
}

/** A cluster knows an issuer by a short name, and a copy by its URL. With that name, too, a sign-out would leave her copies. */
function checkIssuer(names: readonly string[], { person, issuer }: RemoveOptions): void {
  if (!issuer || issuer.includes("://") || names.some((name) => copyOf(name, { person, issuer }))) return;
  if (names.some((name) => copyOf(name, { person }) && name.includes("://")))
    throw new StarlingError("bad-option", `no copy has the issuer "${issuer}": give its URL, as in openOffline`, 0);
}

/** Reads the name that `openOffline` gives a copy. Returns undefined for other persons' copies, and for other databases. */
function copyOf(name: string, { person, issuer }: RemoveOptions): CopyName | undefined {
  try {
    const [kind, itsIssuer, itsPerson, bucket = "", prefix = ""] = JSON.parse(name) as string[];
    const isHers = kind === "starling" && itsPerson === person && (!issuer || !itsIssuer || itsIssuer === issuer);
    return isHers ? { bucket, prefix } : undefined;
  } catch {
    return undefined;
  }
}

async function countWaiting(device: Device, person: string): Promise<number> {
  // Most queues are empty, and then the records need not be read.
  if ((await device.queued(0)).length === 0) return 0;
  const copy = new Copy(device, { person });
  await copy.load();
  return copy.unsent.length + copy.queue.filter(({ refusal }) => refusal).length;
}
