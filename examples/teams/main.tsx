// Two persons who watch birds together. Each has a device with an offline copy, and talks to the node of another region.

import { createRoot } from "react-dom/client";
import { connect, openOffline } from "starlingdb/client/offline";
import { prepareCluster } from "../cluster.ts";
import { connectSwitch, findPlaces, switchedFetch, tokensOf } from "../session.ts";
import { elementOf, say } from "../stage.ts";
import { TextForm } from "../text-form.tsx";
import { Device } from "./device.tsx";
import app from "./starling.config.ts";

const { regions, issuer } = await findPlaces();
try {
  await prepareCluster(app);
  await Promise.all([showDevice(0, "ada", switchedFetch), showDevice(1, "bob", (url, init) => fetch(url, init))]);
  connectSwitch().disabled = false;
  say("Sign in under any names: the issuer of this cluster is for trials, and asks for no password.");
} catch (error) {
  say(`That did not work: ${(error as Error).message}`);
}

async function showDevice(side: number, suggested: string, send: typeof fetch): Promise<void> {
  const { name: region, url } = regions[side] ?? { name: "", url: "" };
  const root = createRoot(elementOf(`#side-${side} .content`));
  const item = `person of device ${side}`;
  const show = async (person: string | null): Promise<void> => {
    elementOf(`#side-${side} h2`).textContent = person ?? "Nobody";
    elementOf(`#side-${side} .address`).textContent = `a device in ${region}`;
    if (!person) {
      localStorage.removeItem(item);
      return root.render(<TextForm label="Your name" value={suggested} action="Sign in" onText={show} />);
    }
    localStorage.setItem(item, person);
    const starling = connect({ nodes: [url], token: tokensOf(issuer, person, send), fetch: send });
    const copy = await openOffline(starling.bucket(app.buckets.teams), { person });
    root.render(<Device copy={copy} person={person} onSignOut={() => void show(null)} />);
  };
  await show(localStorage.getItem(item));
}
