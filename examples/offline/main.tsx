// One person's cart on two devices. The left one keeps its records in the browser, and works without a connection. The right one
// stands for any other device, and asks a node of another region for everything.

import { useEffect, useState } from "react";
import { createRoot } from "react-dom/client";
import { type Bucket, connect } from "starlingdb/client";
import { type Offline, openOffline, type RefusedEdit, type Sync } from "starlingdb/client/offline";
import { useEntries, useOffline, useSync } from "starlingdb/client/offline/react";
import { useRecords } from "starlingdb/client/react";
import { prepareCluster } from "../cluster.ts";
import { connectSwitch, findPlaces, signedIn, signIn, switchedFetch, tokensOf } from "../session.ts";
import { elementOf, say } from "../stage.ts";
import { TextForm } from "../text-form.tsx";
import { keysOf, PRODUCTS, Shelf, type Shop, take } from "./shelf.tsx";
import app from "./starling.config.ts";

// The service worker keeps the page itself. The records don't pass through it.
void navigator.serviceWorker.register("/examples/sw.js", { scope: "/examples/offline" });

const { regions, issuer } = await findPlaces();
await prepareCluster(app).catch(() => {}); // there is no connection
const [here = "", there = ""] = regions.map(({ url }) => url);
const person = signedIn();
for (const [at, name] of ["This device", "Another device"].entries()) {
  elementOf(`#side-${at} h2`).textContent = name;
  elementOf(`#side-${at} .address`).textContent = `${person ?? "nobody"} in ${regions[at]?.name}`;
}
const left = createRoot(elementOf("#side-0 .content"));
const button = connectSwitch();

if (person === null) {
  say("Sign in under any name: the issuer of this cluster is for trials, and asks for no password.");
  left.render(<TextForm label="Your name" value="ada" action="Sign in" onText={signIn} />);
} else {
  const near = connect({ nodes: [here], token: tokensOf(issuer, person, switchedFetch), fetch: switchedFetch });
  const far = connect({ nodes: [there], token: tokensOf(issuer, person, fetch) });
  // Without a prefix, the copy has all that the person's rules let her read.
  const copy = await openOffline(near.bucket(app.buckets.market), { person });
  left.render(<ThisDevice copy={copy} person={person} />);
  createRoot(elementOf("#side-1 .content")).render(
    <OtherDevice shop={far.bucket(app.buckets.market)} person={person} />,
  );
  button.disabled = false;
  deliver().catch(() => {}); // there is no connection
}

function ThisDevice({ copy, person }: { copy: Offline<Shop>; person: string }) {
  const keys = keysOf(person);
  const stock = new Map<string, number>(useEntries(copy, "stock/"));
  const cart = useOffline(copy, keys.cart);
  const note = useOffline(copy, keys.note);
  const sync = useSync(copy);
  const notes = note.siblings.length > 0 ? [note.value, ...note.siblings.map(({ value }) => value)].map(String) : [];
  useEffect(() => say(sentenceOf(sync, notes.length > 0)), [sync, notes.length]);
  const setNote = (text: string): void => void copy.at(keys.note).set(text).catch(sayError);
  // The copy stays on the device while edits wait: they are sent when this person signs in again.
  const signOut = (): void =>
    void copy.remove().then(
      () => signIn(null),
      () => signIn(null),
    );
  return (
    <Shelf
      stockOf={(id) => stock.get(`stock/${id}`)}
      cart={cart.value}
      note={note.value}
      onTake={(id, count) => void copy.edit(take(person, id, count)).catch(sayError)}
      onNote={setNote}
    >
      {notes.length > 0 && (
        <p className="row notice conflict">
          <span>Both devices wrote a note. Which one should stay?</span>
          {notes.map((text) => (
            <button key={text} type="button" onClick={() => setNote(text)}>
              {text}
            </button>
          ))}
        </p>
      )}
      {sync.refused.map((edit) => (
        <p key={`${edit.key} ${edit.at.getTime()}`} className="row notice refused">
          <span>{reasonOf(edit)}</span>
          <button type="button" onClick={() => void edit.dismiss()}>
            OK
          </button>
        </p>
      ))}
      <p className="row">
        <span>Signed in as {person}</span>
        <button type="button" onClick={signOut}>
          Sign out
        </button>
      </p>
    </Shelf>
  );
}

function OtherDevice({ shop, person }: { shop: Bucket<Shop>; person: string }) {
  const keys = keysOf(person);
  const { records, isLive } = useRecords(shop);
  const [error, setError] = useState("");
  const report = (write: Promise<void>): void =>
    void write.then(
      () => setError(""),
      ({ message }: Error) => setError(message),
    );
  if (!isLive) return <p className="row">Without a connection, this device shows nothing.</p>;
  return (
    <Shelf
      stockOf={(id) => records.get(`stock/${id}`)}
      cart={records.get(keys.cart)}
      note={records.get(keys.note)}
      onTake={(id, count) => report(shop.edit(take(person, id, count)))}
      onNote={(text) => report(shop.at(keys.note).set(text))}
    >
      {error && <p className="row notice">{error}</p>}
    </Shelf>
  );
}

function reasonOf({ key, slug, detail }: RefusedEdit): string {
  const product = PRODUCTS.find(({ id }) => key === `stock/${id}`);
  return product && slug === "out-of-bounds" ? `${product.name}: sold out while you were away.` : `${key}: ${detail}`;
}

/** The line of state. */
function sentenceOf({ status, why, unsent }: Sync, hasConflict: boolean): string {
  const waiting = unsent.length === 1 ? "1 change waits" : `${unsent.length} changes wait`;
  if (status === "offline")
    return unsent.length > 0 ? `Offline: ${waiting} for a connection.` : "Offline: the shop still works.";
  if (status !== "live") return `Not connected (${why ?? status}): ${waiting}.`;
  if (unsent.length > 0) return `Connected: ${waiting}.`;
  return hasConflict ? "Connected: both notes were kept. Choose one." : "Connected: all changes have arrived.";
}

/** Fills the shelves once. The shopkeeper needs no token in a dev cluster. */
async function deliver(): Promise<void> {
  const shop = connect({ nodes: [here] }).bucket(app.buckets.market);
  const there = await shop.getAll(PRODUCTS.map(({ id }) => `stock/${id}` as const));
  if (there.size > 0) return;
  await shop.edit(
    (at) => {
      for (const { id, stock } of PRODUCTS) at(`stock/${id}`).keepWithin({ value: stock });
    },
    { idempotencyKey: "first delivery" },
  );
}

function sayError({ message }: Error): void {
  say(`That did not work: ${message}`);
}
