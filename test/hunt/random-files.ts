// Finds the test files whose cases depend on TEST_SEED, so that a new one is hunted without being listed anywhere.

import { codeOnly, importsOf, type Source } from "../tidy/tree.ts";

/** These files don't run, because a campaign of campaigns.ts tries the same cases in a warm process. */
const WITH_OWN_CAMPAIGN: readonly string[] = [
  "api/redis/seeds",
  "api/s3/home-seeds",
  "api/s3/seeds",
  "cluster/control-plane/campaign",
  "core/raft/seeds",
  "fuzz/fuzz",
  "sim/first-seeds",
  "sim/five-rules/five-rules",
  "sim/folds/folds",
  "sim/seeds",
  "sim/seeds-2",
].map((name) => `test/${name}.test.ts`);

/** A seed doesn't repeat the timing of real processes. The others test the tests: `npm run mutants` tries every planted bug. */
const NOT_HUNTED = /^test\/(?:e2e\/|mutants\/|hunt\/|gate\/|seed\.test\.ts$)/;

export interface RandomFiles {
  /** They take seeds from test/seed.ts. */
  readonly seeded: readonly string[];
  /** They only use fast-check. */
  readonly laws: readonly string[];
}

export function randomFiles(tree: readonly Source[]): RandomFiles {
  const code = tree.filter(({ path }) => /^test\/.*\.ts$|\.test-kit\.ts$/.test(path));
  const imports = new Map(code.map((file) => [file.path, valueImportsOf(file)]));
  const takesSeeds = ({ path, text }: Source): boolean =>
    imports.get(path)?.includes("test/seed.ts") === true && /\b(?:seedsFor|rngFor|SEED)\b/.test(codeOnly(text));
  const testsThatLoad = (files: readonly Source[]): string[] =>
    withImporters(files, imports).filter(
      (path) => path.endsWith(".test.ts") && !NOT_HUNTED.test(path) && !WITH_OWN_CAMPAIGN.includes(path),
    );
  const seeded = testsThatLoad(code.filter(takesSeeds));
  const laws = testsThatLoad(code.filter(({ path }) => imports.get(path)?.includes("fast-check")));
  return { seeded, laws: laws.filter((path) => !seeded.includes(path)) };
}

function valueImportsOf(file: Source): string[] {
  return importsOf(file).flatMap(({ target, typeOnly }) => (typeOnly ? [] : [target]));
}

/** The paths of these files, and of all files that import one of them, directly or not. */
function withImporters(files: readonly Source[], imports: ReadonlyMap<string, readonly string[]>): string[] {
  const found = new Set(files.map(({ path }) => path));
  for (const imported of found) for (const [path, targets] of imports) if (targets.includes(imported)) found.add(path);
  return [...found].sort();
}
