import { dirname, resolve } from "node:path";
import type { DevPlan } from "../demo/dev-plan.ts";
import { CliError } from "../framework/exit.ts";
import type { Output } from "../output/output.ts";
import { applyToDev } from "./apply-to-dev.ts";
import { countText, showPlan } from "./differences.ts";
import { FileWatch } from "./file-watch.ts";
import { type ConfigurationFile, inFile, readFile, textInFile } from "./read-file.ts";

// The configuration file of `starling dev`, which is applied at the start and after each change. A mistake never stops the cluster.

export interface DevTarget {
  readonly plan: DevPlan;
  readonly issuerUrl: string;
  readonly out: Output;
  /** Aborts when the cluster stops. */
  readonly signal: AbortSignal;
}

export class DevFile {
  readonly #name: string;
  readonly #target: DevTarget;
  readonly #watch = new FileWatch();
  #imports: readonly string[] = [];

  constructor(name: string, target: DevTarget) {
    this.#name = name;
    this.#target = target;
  }

  /** Applies the file, and prints the result or the mistakes. Never rejects. */
  async apply(): Promise<void> {
    const { plan, issuerUrl, out, signal } = this.#target;
    const name = this.#name;
    try {
      const file = await this.#read();
      const { warnings, ...view } = await inFile(file, () =>
        applyToDev(plan, issuerUrl, file.configuration, { allowBreaking: true }),
      );
      if (!out.json) showPlan(out, view);
      for (const warning of warnings) out.note(`warning: ${textInFile(file, warning)}`);
      const applied = view.changes.length > 0;
      out.result({ file: name, applied, ...view }, () =>
        out.line(`${name}: ${applied ? `applied ${countText(view)}` : "nothing to change"}`),
      );
    } catch (error) {
      if (signal.aborted) return;
      const errors = error instanceof CliError ? error.lines : [String(error)];
      for (const line of errors) out.note(out.color.red(line));
      out.result({ file: name, applied: false, errors }, () =>
        out.note(`the cluster keeps running: save ${name} to try again`),
      );
    }
  }

  /** Applies the file after each change, until the cluster stops. */
  async follow(): Promise<void> {
    while (await this.#watch.changed(this.#target.signal)) await this.apply();
  }

  async #read(): Promise<ConfigurationFile> {
    const entry = resolve(this.#name);
    let loaded: readonly string[] = [];
    this.#watch.beginRun();
    try {
      const onImports = (files: readonly string[]): void => {
        loaded = files;
      };
      const file = await readFile(this.#name, { onImports, signal: this.#target.signal });
      this.#imports = loaded;
      this.#watch.follow([entry, ...loaded]);
      return file;
    } catch (error) {
      // A failed program has not reached all its imports. One of them may be missing, and its folder changes when it is created.
      const files = [entry, ...this.#imports, ...loaded];
      const isMissing = /Cannot find (?:module|package)/.test(String(error));
      this.#watch.follow([...files, ...(isMissing ? files.map((file) => dirname(file)) : [])]);
      throw error;
    }
  }
}
