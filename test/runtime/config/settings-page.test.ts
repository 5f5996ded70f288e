import { expect, it } from "vitest";
import { settingsPage } from "./settings-page.ts";

it("docs/reference/settings.md lists every setting as the code has it (`npx vitest run test/runtime/config/settings-page.test.ts -u` writes the page)", async () => {
  await expect(settingsPage()).toMatchFileSnapshot("../../../docs/reference/settings.md");
});
