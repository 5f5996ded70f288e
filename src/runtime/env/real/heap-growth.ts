import { setFlagsFromString } from "node:v8";

// Controls how far V8 lets the heap grow between two full collections. V8 fixes the heap's limit before any script
// runs, but it reads this flag after each collection.

/** By itself, V8 chooses from 10 to 300 %. Buffers count too, so with a small factor a few large values start a collection. A large one
 *  would fill a small node with garbage. */
export function letHeapDouble(): void {
  setFlagsFromString("--heap-growing-percent=100");
}
