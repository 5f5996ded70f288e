import { statSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

// Notices changes of a few files. It polls their paths, because a watcher of the system follows the old file when an editor saves by
// renaming, and sees nothing on many mounted folders.

const POLL_MS = 200;

export class FileWatch {
  /** The state of each file when the current run began. Null: it may have changed during the run. */
  #seen = new Map<string, string | null>();
  #startedMs = 0;

  /** Call this before the files are read. A change during the run then leads to another run. */
  beginRun(): void {
    this.#startedMs = Date.now();
    this.#seen = new Map([...this.#seen.keys()].map((file) => [file, stateOf(file).text]));
  }

  /** Replaces the list of files by those that the run has read. */
  follow(files: readonly string[]): void {
    const firstState = (file: string): string | null => {
      const { text, changedMs } = stateOf(file);
      return changedMs < this.#startedMs ? text : null;
    };
    this.#seen = new Map(files.map((file) => [file, this.#seen.get(file) ?? firstState(file)]));
  }

  get files(): string[] {
    return [...this.#seen.keys()];
  }

  /** Resolves with true when a file has changed and the files are at rest again, or with false when the signal aborts. */
  async changed(signal: AbortSignal): Promise<boolean> {
    const seen = JSON.stringify([...this.#seen.values()]);
    for (let last = seen; !signal.aborted; await sleep(POLL_MS)) {
      const now = JSON.stringify(this.files.map((file) => stateOf(file).text));
      if (now !== seen && now === last) return true;
      last = now;
    }
    return false;
  }
}

function stateOf(file: string): { readonly text: string; readonly changedMs: number } {
  try {
    const { ino, size, mtimeMs, ctimeMs } = statSync(file);
    return { text: `${ino} ${size} ${mtimeMs} ${ctimeMs}`, changedMs: ctimeMs };
  } catch {
    return { text: "", changedMs: 0 }; // the run that reads the file reports why it can't
  }
}
