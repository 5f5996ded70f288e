// Finds the test files whose cases depend on TEST_SEED, so that a new one is hunted without being listed anywhere.

import { codeOnly, importsOf, type Source } from "../tidy/tree.ts";

/** Randomized test files that the hunt doesn't run as files, because these campaigns try the same cases in a warm process. */
export const COVERED_BY: Readonly<Record<string, readonly string[]>> = {
  "test/api/redis/seeds.test.ts": ["sim:redis"],
  "test/api/s3/home-seeds.test.ts": ["sim:objects:homes"],
  "test/api/s3/seeds.test.ts": ["sim:objects", "sim:objects:files"],
  "test/cluster/control-plane/campaign.test.ts": ["control-plane"],
  "test/core/raft/seeds.test.ts": ["sim:raft"],
  "test/fuzz/fuzz.test.ts": ["fuzz"],
  "test/sim/five-rules/five-rules.test.ts": ["sim:devices", "sim:devices:focused"],
  "test/sim/folds/folds.test.ts": ["sim:folds"],
  "test/sim/seeds-2.test.ts": ["sim:small", "sim:long"],
  "test/sim/seeds.test.ts": ["sim:small", "sim:long"],
};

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
      (path) => path.endsWith(".test.ts") && !NOT_HUNTED.test(path) && !(path in COVERED_BY),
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
