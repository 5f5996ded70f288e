// Plants a bug in a temporary copy of the built project, and lets a finder look for it in a process of its own.

import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { transformSync } from "rolldown/utils";
import type { Order } from "./finders.ts";
import type { Finder, Mutant, SimFinder } from "./mutant.ts";
import { runNode } from "./node-process.ts";
import type { RaftOrder } from "./raft-finder.ts";
import type { SimOrder } from "./sim-finder.ts";
import { patternOf, redTest } from "./trap-finder.ts";

export interface Outcome {
  readonly mutant: string;
  readonly found: boolean;
  /** Which law or what violation; "never ends" when it had to be stopped. */
  readonly by: string | null;
  readonly seconds: number;
}

/** The repository: the folder above this file that holds crdt/, from the sources and from dist alike. */
function findRoot(): string {
  let folder = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(folder, "crdt", "index.ts"))) {
    if (folder === dirname(folder)) throw new Error("run this from a checkout: crdt/index.ts was not found above it");
    folder = dirname(folder);
  }
  return folder;
}

const ROOT = findRoot();
/** src/package.ts finds its folder by the name in package.json. */
const COPIED = ["package.json", "test", "dist/crdt", "dist/gossip", "dist/src", "dist/test"];

/** The patched sources by their paths. Throws if a text to be replaced is not exactly once in its file. */
export function patchedSources({ name, patches }: Mutant): Map<string, string> {
  const sources = new Map<string, string>();
  for (const { file, find, replace } of patches) {
    const parts = (sources.get(file) ?? readFileSync(join(ROOT, file), "utf8")).split(find);
    if (parts.length !== 2)
      throw new Error(`mutant ${name}: its text is ${parts.length - 1} times in ${file}: ${find}`);
    sources.set(file, parts.join(replace));
  }
  return sources;
}

/** What must find nothing in the unchanged code, or it would "find" any bug: all laws and random schedules, Raft's stories, and the
 *  tests and seeds that these mutants name. Tests of one file share a process, and so do seeds with the same faults. */
export function controlsOf(mutants: readonly Mutant[]): Finder[] {
  const finders = mutants.map(({ finder }) => finder);
  const tests = finders.filter((finder) => "tests" in finder);
  const sims = finders.filter((finder) => "sim" in finder).filter(({ seeds }) => seeds);
  return [
    { laws: "partition" },
    { raft: "stories" },
    ...[...Map.groupBy(tests, (finder) => finder.tests)].map(([file, group]) => ({
      tests: file,
      named: new RegExp([...new Set(group.map(patternOf))].join("|")),
    })),
    ...[...Map.groupBy(sims, ({ sim, homes, moves }) => JSON.stringify([sim, homes, moves])).values()].map((group) => ({
      ...(group[0] as SimFinder),
      seeds: [...new Set(group.flatMap(({ seeds = [] }) => seeds))],
    })),
  ];
}

export class MutantRunner {
  readonly #folder: string = mkdtempSync(join(tmpdir(), "starling-mutants-"));

  constructor() {
    for (const part of COPIED)
      cpSync(join(ROOT, part), join(this.#folder, part), {
        recursive: true,
        filter: (path) => !/\.(?:d\.ts|map)$/.test(path),
      });
    symlinkSync(join(ROOT, "node_modules"), join(this.#folder, "node_modules"));
    // Some tests build an earlier release from the history.
    symlinkSync(join(ROOT, ".git"), join(this.#folder, ".git"));
  }

  close(): void {
    rmSync(this.#folder, { recursive: true });
  }

  /** Looks for the bug for at most `budgetMs` of CPU time. If the expected finder finds nothing, related ones go on. */
  async run(mutant: Mutant, budgetMs: number): Promise<Outcome> {
    const startedMs = performance.now();
    const undo = this.#plant(mutant);
    const by = await this.#find(mutant.finder, true, budgetMs).finally(undo);
    return {
      mutant: mutant.name,
      found: by !== null,
      by,
      seconds: Math.round((performance.now() - startedMs) / 100) / 10,
    };
  }

  /** What this finder reports about the unchanged code; null, as it should be, if nothing. */
  control(finder: Finder, budgetMs: number): Promise<string | null> {
    return this.#find(finder, "laws" in finder, budgetMs);
  }

  #find(finder: Finder, others: boolean, budgetMs: number): Promise<string | null> {
    if ("tests" in finder) return redTest(this.#folder, finder);
    if ("sim" in finder) return this.#search("sim-finder", { finder, others, budgetMs });
    if ("raft" in finder) return this.#search("raft-finder", { finder, others, budgetMs });
    return this.#search("finders", { finder, others, budgetMs });
  }

  /** Compiles the patched files into the copy. Returns the function that restores them. */
  #plant(mutant: Mutant): () => void {
    const written: string[] = [];
    for (const [file, source] of patchedSources(mutant)) {
      const typescript = { onlyRemoveTypeImports: true, rewriteImportExtensions: "rewrite" } as const;
      const { code, errors } = transformSync(file, source, { typescript, tsconfig: false });
      if (errors.length > 0) throw new Error(`mutant ${mutant.name}: ${errors[0]?.message}`);
      const compiled = join("dist", file.replace(/\.ts$/, ".js"));
      writeFileSync(join(this.#folder, compiled), code);
      written.push(compiled);
    }
    return () => {
      for (const path of written) cpSync(join(ROOT, path), join(this.#folder, path));
    };
  }

  /** A bug that crashes the finder, or never ends, is found too. */
  async #search(finder: string, order: Order | SimOrder | RaftOrder): Promise<string | null> {
    const args = [`dist/test/mutants/${finder}.js`, JSON.stringify(order)];
    const { isLate, stdout, stderr } = await runNode(args, this.#folder, 4 * order.budgetMs + 60_000);
    if (isLate) return "never ends";
    return stdout === "" ? `crash: ${/^\w*Error\b.*/m.exec(stderr)?.[0] ?? stderr}` : JSON.parse(stdout);
  }
}
