// Two regions side by side, and between them the line that can be cut.

import { findRegions, isCutOff, type Region, setCutOff } from "./regions.ts";

export interface Side extends Region {
  /** Where the example shows what this region has. */
  readonly element: HTMLElement;
}

export interface Stage {
  readonly sides: readonly [Side, Side];
  /** Tells whether both sides have the same, and what each has that the other lacks. */
  compare(isSame: boolean, news?: readonly [string, string]): void;
}

/** On the document, when both sides have everything again. */
export const HEALED = "healed";

const LOOK_EVERY_MS = 1_000;

type Phase = "together" | "cut" | "joining" | "healed";

export async function openStage(): Promise<Stage> {
  const regions = await findRegions();
  const [here, there] = regions;
  if (!here || !there) return await lookAgain();
  const sides = [sideOf(here, 0), sideOf(there, 1)] as const;
  const button = elementOf<HTMLButtonElement>("#cut");
  const status = elementOf("#status");
  let phase: Phase = "together";
  let isSame = true;
  let news: readonly [string, string] = ["", ""];

  const show = (): void => {
    if (phase === "joining" && isSame) {
      phase = "healed";
      document.dispatchEvent(new Event(HEALED));
    }
    const isCut = phase === "cut";
    document.body.dataset.phase = phase;
    button.querySelector("span")?.replaceChildren(isCut ? "Join again" : `Cut ${here.name} off`);
    say(sentenceOf(phase, isSame, [here.name, there.name]));
    for (const [at, one] of news.entries())
      elementOf(`#side-${at} .news`).textContent = isCut && one !== "" ? `${one} only here` : "";
  };
  const look = async (): Promise<void> => {
    const isCut = await isCutOff(here);
    if (isCut) phase = "cut";
    else if (phase === "cut") phase = "joining";
    show();
  };
  button.addEventListener("click", () => {
    button.disabled = true;
    void setCutOff(here, regions, phase !== "cut")
      .then(look)
      .catch((error: unknown) => {
        status.textContent = `That did not work: ${error instanceof Error ? error.message : error}`;
      })
      .finally(() => {
        button.disabled = false;
      });
  });
  await look();
  button.disabled = false;
  setInterval(() => void look().catch(() => {}), LOOK_EVERY_MS); // a node that restarts answers again
  return {
    sides,
    compare(same, more = ["", ""]) {
      isSame = same;
      news = more;
      show();
    },
  };
}

/** Right after the start the nodes have yet to hear of each other, and this page may only talk to those that were known. */
function lookAgain(): Promise<never> {
  elementOf("#status").textContent = "Waiting for a second region …";
  setTimeout(() => location.reload(), LOOK_EVERY_MS);
  return new Promise(() => {});
}

function sentenceOf(phase: Phase, isSame: boolean, [here, there]: readonly [string, string]): string {
  switch (phase) {
    case "together":
      return "Connected: what one side does, the other sees.";
    case "cut":
      return isSame
        ? `${here} is cut off. Go on: both sides still work.`
        : `Cut off, and both sides go on: ${here} and ${there} differ for now.`;
    case "joining":
      return "Joined again: catching up …";
    case "healed":
      return "Healed: both sides have everything, and nothing was lost.";
  }
}

function sideOf(region: Region, at: number): Side {
  const side = elementOf(`#side-${at}`);
  const [name, address] = [side.querySelector("h2"), side.querySelector(".address")];
  name?.replaceChildren(region.name);
  address?.replaceChildren(region.url.replace("http://", ""));
  return { ...region, element: elementOf(`#side-${at} .content`) };
}

/** Sets the line of state. */
export function say(sentence: string): void {
  // Screen readers say it again whenever it is set.
  if (elementOf("#status").textContent !== sentence) elementOf("#status").textContent = sentence;
}

export function elementOf<E extends HTMLElement = HTMLElement>(selector: string): E {
  const found = document.querySelector<E>(selector);
  if (!found) throw new Error(`the page has no ${selector}`);
  return found;
}
