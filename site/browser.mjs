import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { chromium } from "playwright-core";

export const HTML = join(import.meta.dirname, "dist/html");
const ORIGIN = "http://localhost";

/**
 * Opens Chromium with the built site, whose files it gets straight from the disk. `problems` collects errors of scripts,
 * and requests for missing files or to other hosts. No request leaves the browser.
 */
export async function openSite() {
  const executablePath = execFileSync("sh", ["-c", "command -v chromium || echo chromium"], {
    encoding: "utf8",
  }).trim();
  // The sandbox needs what containers don't have, and the browser opens only our own pages.
  const browser = await chromium.launch({ executablePath, args: ["--no-sandbox"] });
  const page = await browser.newPage({ baseURL: ORIGIN, viewport: { width: 1440, height: 900 } });
  page.setDefaultTimeout(120_000);
  const problems = [];
  page.on("pageerror", (error) => problems.push(`${page.url()}: ${error.message}`));
  page.on("console", (message) => message.type() === "error" && problems.push(`${page.url()}: ${message.text()}`));
  await page.route("**/*", (route) => {
    const url = new URL(route.request().url());
    const path = join(HTML, decodeURIComponent(url.pathname).replace(/\/$/, "/index.html"));
    if (url.origin === ORIGIN && existsSync(path)) return route.fulfill({ path });
    problems.push(`${page.url()} requested ${url}`);
    return route.abort();
  });
  return { browser, page, problems };
}
