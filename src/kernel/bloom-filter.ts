// A scalable, blocked Bloom filter (Almeida et al., Scalable Bloom Filters, 2007; Putze et al., Cache-, Hash- and Space-Efficient Bloom
// Filters, 2007). It says for sure that an item was never added, and it grows without knowing its items.

/** All bits of an item lie in one block of 64 bytes, so that a look at a stage misses the processor's cache once. */
const BLOCK_WORDS = 16;
const BLOCK_BITS = 32 * BLOCK_WORDS;
const BITS_SET = 7;
/** A full stage then errs for about one absent item in a thousand. */
const BITS_PER_ITEM = 16;

/** Items are pairs of independent hashes of 32 bits. */
export class BloomFilter {
  readonly #bytesMax: number;
  /** Each stage is twice as large as the one before. Only the last one takes items. */
  readonly #stages: Int32Array[] = [];
  #bytes = 0;
  /** How many more items the last stage takes. */
  #room = 0;
  /** True once the filter has had no room for an item. It says "maybe" to everything from then on. */
  isSaturated = false;

  /** @param items how many the first stage takes */
  constructor(items: number, bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#grow(2 ** Math.ceil(Math.log2(Math.max(1, (items * BITS_PER_ITEM) / BLOCK_BITS))) * BLOCK_WORDS);
  }

  get bytes(): number {
    return this.#bytes;
  }

  mayHave(block: number, bits: number): boolean {
    for (let stage = this.#stages.length - 1; stage >= 0; stage--)
      if (has(this.#stages[stage] as Int32Array, block, bits)) return true;
    return this.isSaturated;
  }

  /** An item that is there already takes no more room. */
  add(block: number, bits: number): void {
    if (this.mayHave(block, bits)) return;
    if (this.#room === 0) this.#grow(2 * (this.#stages.at(-1) as Int32Array).length);
    const words = this.#stages.at(-1);
    if (!words) return;
    this.#room -= 1;
    const first = (block * BLOCK_WORDS) & (words.length - 1);
    for (let i = 0, rest = bits; i < BITS_SET; i++, rest = next(rest)) {
      const at = first + (rest >>> 28);
      words[at] = (words[at] as number) | (1 << (rest >>> 23));
    }
  }

  #grow(words: number): void {
    if (this.#bytes + 4 * words > this.#bytesMax) {
      this.isSaturated = true;
      this.#stages.length = 0;
      this.#bytes = 0;
      return;
    }
    this.#stages.push(new Int32Array(words));
    this.#bytes += 4 * words;
    this.#room = (32 * words) / BITS_PER_ITEM;
  }
}

function has(words: Int32Array, block: number, bits: number): boolean {
  const first = (block * BLOCK_WORDS) & (words.length - 1);
  for (let i = 0, rest = bits; i < BITS_SET; i++, rest = next(rest))
    if (((words[first + (rest >>> 28)] as number) & (1 << (rest >>> 23))) === 0) return false;
  return true;
}

/** The top nine bits of each step choose a bit of the block. */
function next(bits: number): number {
  return Math.imul(bits ^ (bits >>> 15), 0x2c1b3c6d) + 0x297a2d39;
}
