/** Counts the bytes of buffers that may have many holders. Each buffer counts once, for as long as it has a holder. */
export class SharedBuffers {
  bytes = 0;
  readonly #holders = new Map<Uint8Array, number>();

  has(buffer: Uint8Array): boolean {
    return this.#holders.has(buffer);
  }

  add(buffer: Uint8Array): void {
    const holders = this.#holders.get(buffer) ?? 0;
    this.#holders.set(buffer, holders + 1);
    if (holders === 0) this.bytes += buffer.length;
  }

  /** To be called once for each `add`. */
  remove(buffer: Uint8Array): void {
    const holders = this.#holders.get(buffer) ?? 0;
    if (holders > 1) this.#holders.set(buffer, holders - 1);
    else if (this.#holders.delete(buffer)) this.bytes -= buffer.length;
  }
}
