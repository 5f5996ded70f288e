import { concatBytes, fromUtf8 } from "../../kernel/bytes.ts";
import type { LineFiles } from "../../runtime/env/env.ts";

// The in-memory storage of the audit log.

/** Files in memory, for simulated nodes, which have no real disk. */
export class MemoryFiles implements LineFiles {
  readonly files = new Map<string, Uint8Array>();

  async list(): Promise<readonly string[]> {
    return [...this.files.keys()];
  }

  async read(name: string): Promise<string> {
    return fromUtf8(this.files.get(name) ?? new Uint8Array(0));
  }

  async write(name: string, at: number, bytes: Uint8Array): Promise<void> {
    this.files.set(name, concatBytes([(this.files.get(name) ?? new Uint8Array(0)).slice(0, at), bytes]));
  }

  async remove(name: string): Promise<void> {
    this.files.delete(name);
  }
}
