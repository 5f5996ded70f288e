import { execFile, spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { chromium } from "playwright-core";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { MAIN } from "./cluster.ts";
import { type DevCluster, freeBase, startDev } from "./dev-cluster.ts";

const CHROMIUM = spawnSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).stdout.trim();
const SLOW = { timeout: 60_000, interval: 250 };
/** The smallest cluster that uses relays. */
const REGIONS = 6;
const data = mkdtempSync(join(tmpdir(), "starling-regions-"));
let cluster: DevCluster;

beforeAll(async () => {
  const options = ["--regions", String(REGIONS), "--data", data, "--ports", String(await freeBase(REGIONS))];
  cluster = await startDev(process.execPath, [MAIN, "dev", ...options]);
});

afterAll(async () => {
  cluster?.child.kill("SIGTERM");
  await cluster?.ended;
  rmSync(data, { recursive: true, force: true });
});

async function starling(url: string | undefined, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, [MAIN, ...args, "--node", String(url)])).stdout;
}

test("each region has the delays between the cities", async () => {
  expect(cluster.urls).toHaveLength(REGIONS);
  for (const url of cluster.urls)
    expect(await (await fetch(`${url}/v1/dev/network`)).json()).toMatchObject({ delayMs: { "eu-syd": 111 } });
});

test("`dev heal` finds its cluster by --data, and refuses the options that it would ignore", async () => {
  const heal = (...options: string[]) => promisify(execFile)(process.execPath, [MAIN, "dev", "heal", ...options]);
  expect((await heal("--data", data)).stdout).toContain("nothing is cut");
  await expect(heal("--data", `${data}-none`)).rejects.toThrow("there is no dev cluster in");
  await expect(heal("--data", data, "--ports", "7601")).rejects.toThrow("dev heal takes no --ports");
});

test("the tour says why it needs three regions", async () => {
  await expect(starling(cluster.urls[0], "tour")).rejects.toThrow("writes would go round the tour's cut");
});

describe.skipIf(CHROMIUM === "")("in a browser (skipped without chromium)", () => {
  test("a third region's map shows both ways round a cut", async () => {
    const [eu, , , gru, syd] = cluster.urls;
    expect(await starling(eu, "dev", "cut", "gru", "syd")).toContain("cut: gru–syd");
    await fetch(`${syd}/v1/kv/demo/way`, { method: "PUT", body: "round the cut" });
    const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--no-sandbox"] });
    onTestFinished(() => browser.close());
    const page = await browser.newPage();
    await page.goto(`${eu}/console/`);
    const ways = async (): Promise<string> => (await page.locator(".map .detour").allTextContents()).sort().join();
    await expect.poll(ways, SLOW).toMatch(/^gru → \w+ → syd,syd → \w+ → gru$/);
    await expect.poll(() => page.locator(".map text", { hasText: /\d s/ }).count(), SLOW).toBe(REGIONS - 1);
    await expect.poll(async () => (await fetch(`${gru}/v1/kv/demo/way`)).text(), SLOW).toBe("round the cut");
    // The command fails if it can't compare with syd directly, and prints the table either way.
    const peers = await starling(gru, "sync").catch((error: { stdout: string }) => error.stdout);
    expect(peers).toMatch(/^syd\t.*\t(?:eu|us|ap|sjc)$/m);

    await page.goto(`${eu}/console/#/nodes`);
    await expect.poll(() => page.getByRole("cell", { name: "detour", exact: true }).count(), SLOW).toBe(2);
    const buttons = page.getByRole("button", { name: /^(?:Cut|Join) / });
    await expect.poll(() => buttons.allInnerTexts(), SLOW).toEqual(["Cut ap – eu", "Join gru – syd"]);
    await starling(eu, "dev", "heal");
    await expect.poll(() => page.getByRole("cell", { name: "detour", exact: true }).count(), SLOW).toBe(0);
  });
});
