import { setFlagsFromString } from "node:v8";

// Controls how far V8 lets the heap grow between two full collections. V8 fixes the heap's limit before any script
// runs, but it reads this flag after each collection. By itself, V8 chooses from 10 to 300 %. Buffers count too, so with a
// small factor a few large values start a collection. A large factor would fill a small node with garbage.

const PERCENT = { usual: 100, tight: 30 };
let current: number | undefined;

/** Has no effect once the growth has been set. */
export function letHeapDouble(): void {
  if (current === undefined) setHeapGrowth(false);
}

/** @param isTight true if the process has no room for a heap of twice the size */
export function setHeapGrowth(isTight: boolean): void {
  const percent = isTight ? PERCENT.tight : PERCENT.usual;
  if (percent !== current) setFlagsFromString(`--heap-growing-percent=${percent}`);
  current = percent;
}
