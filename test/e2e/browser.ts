import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { type Browser, type BrowserContext, chromium, type Page } from "playwright-core";

// Starts the machine's Chromium, and checks pages with axe.

/** Empty if Chromium isn't installed. */
export const CHROMIUM = spawnSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).stdout.trim();

/** Chromium renders parts of its own window as web pages, even when it is headless. That takes about a second of CPU time. */
const WINDOW_FEATURES = [
  "InitialWebUI",
  "PreloadTopChromeWebUI",
  "SpareRendererForSitePerProcess",
  "WebUIOmniboxAimPopup",
  "WebUIOmniboxFullPopup",
  "WebUIOmniboxPopup",
  "WebUIReloadButton",
];

/** Playwright disables these too, but Chromium reads only the last `--disable-features`. */
const PLAYWRIGHT_FEATURES = [
  "AimEnabled",
  "AvoidCorsURLLoaderRestartOnRedirect",
  "AvoidUnnecessaryBeforeUnloadCheckSync",
  "DestroyProfileOnBrowserClose",
  "HttpsFirstBalancedModeAutoEnable",
  "HttpsUpgrades",
  "LensOverlay",
  "MediaRouter",
  "NetworkTimeServiceQuerying",
  "OptimizationHints",
  "PaintHolding",
  "PreconnectToSearch",
  "SuppressFullscreenFromUnfocusedView",
  "ThirdPartyStoragePartitioning",
];

const OPTIONS = {
  executablePath: CHROMIUM,
  // The sandbox needs what containers don't have, and the tests open only our own pages.
  args: ["--no-sandbox", `--disable-features=${[...WINDOW_FEATURES, ...PLAYWRIGHT_FEATURES]}`],
};

export const openBrowser = (): Promise<Browser> => chromium.launch(OPTIONS);

/** A browser that keeps its profile in this folder. */
export const openProfile = (folder: string): Promise<BrowserContext> =>
  chromium.launchPersistentContext(folder, OPTIONS);

/** Each accessibility rule that the page violates, with the first element that does. */
export async function violationsOf(page: Page): Promise<string[]> {
  if (!(await page.evaluate("'axe' in globalThis")))
    await page.evaluate(readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8"));
  // All rules run. Describing and transferring the elements that pass would cost more than the rules do.
  return page.evaluate(`axe.run({ resultTypes: ["violations"] })
    .then(({ violations }) => violations.map(({ id, nodes }) => JSON.stringify([id, nodes[0]])))`);
}
