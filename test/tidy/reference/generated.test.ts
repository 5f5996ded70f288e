import { expect, it } from "vitest";
import { DECLARED } from "../../api/http/declared-routes.ts";
import { cliPage } from "./cli.ts";
import { errorsPage, errorTypes } from "./errors.ts";
import { featureLevelsPage } from "./feature-levels.ts";
import { httpPage, responseNames } from "./http-api.ts";
import { limitsPage } from "./limits/page.ts";
import { metricsPage } from "./metrics.ts";

const routes = Object.values(DECLARED);

it.each([
  ["docs/reference/http-api.md", () => httpPage(routes)],
  ["docs/reference/cli.md", cliPage],
  ["docs/reference/metrics.md", metricsPage],
  ["docs/reference/feature-levels.md", featureLevelsPage],
  ["docs/reference/errors.md", errorsPage],
  ["docs/reference/limits.md", limitsPage],
  ["src/api/http/error-types.ts", errorTypes],
  ["src/api/http/response-names.ts", () => responseNames(routes)],
])("%s is as the code has it (`npm run reference` writes it)", async (file, textOf) => {
  await expect(textOf()).toMatchFileSnapshot(`../../../${file}`);
});
