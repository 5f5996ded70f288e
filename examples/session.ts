// What the page must remember to open without a connection: who is signed in, where the nodes and the issuer are, and the switch.

import { findRegions, type Region } from "./regions.ts";
import { elementOf, say } from "./stage.ts";

export interface Places {
  readonly regions: readonly Region[];
  readonly issuer: string;
}

/** Returns what the last visit found at once, and looks again for the next one. */
export async function findPlaces(): Promise<Places> {
  const look = async (): Promise<Places> => {
    const { issuers } = (await (await fetch("/v1/issuers")).json()) as { issuers: readonly { url: string }[] };
    const places = { regions: await findRegions(), issuer: issuers[0]?.url ?? "" };
    if (places.regions.length < 2 || !places.issuer)
      throw new Error("the cluster has no second region or no issuer yet");
    localStorage.setItem("places", JSON.stringify(places));
    return places;
  };
  const known = localStorage.getItem("places");
  if (known === null) return look().catch(lookAgain);
  look().catch(() => {}); // there is no connection
  return JSON.parse(known) as Places;
}

function lookAgain({ message }: Error): Promise<never> {
  say(`Waiting: ${message} …`);
  setTimeout(() => location.reload(), 1_000);
  return new Promise(() => {});
}

/** The trial issuer gives a token for any name. A real application calls the library of its issuer here. */
export function tokensOf(issuer: string, person: string, send: typeof fetch): (wasRefused: boolean) => Promise<string> {
  let token = "";
  return async (wasRefused) => {
    if (token === "" || wasRefused) {
      const answer = await send(`${issuer}/token?name=${encodeURIComponent(person)}`);
      token = ((await answer.json()) as { access_token: string }).access_token;
    }
    return token;
  };
}

export function signedIn(): string | null {
  return localStorage.getItem("person");
}

export function signIn(person: string | null): void {
  if (person) localStorage.setItem("person", person);
  else localStorage.removeItem("person");
  location.reload();
}

/** Lets the button between the devices switch the left one's network. */
export function connectSwitch(): HTMLButtonElement {
  const button = elementOf<HTMLButtonElement>("#cut");
  button.addEventListener("click", flipSwitch);
  for (const event of ["online", "offline", "storage"]) addEventListener(event, showSwitch);
  showSwitch();
  return button;
}

function showSwitch(): void {
  document.body.dataset.phase = isSwitchedOff() ? "cut" : "together";
  elementOf("#cut span").textContent = isSwitchedOff() ? "Go online" : "Go offline";
}

function isSwitchedOff(): boolean {
  return localStorage.getItem("switch") === "off";
}

/** The events are those of a browser whose network comes or goes. */
function flipSwitch(): void {
  localStorage.setItem("switch", isSwitchedOff() ? "on" : "off");
  dispatchEvent(new Event(isSwitchedOff() ? "offline" : "online"));
}

/** The network of this device, behind its switch. */
export const switchedFetch: typeof fetch = (url, init) =>
  isSwitchedOff() ? Promise.reject(new TypeError("this device is switched offline")) : fetch(url, init);
