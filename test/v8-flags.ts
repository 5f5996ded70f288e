/** For processes that run tests. Tests that measure memory collect garbage first, and a flag that is set while V8 runs may corrupt data.
 *  The other two flags save CPU time: simulated nodes make much garbage that dies young. */
export const V8_FLAGS: readonly string[] = ["--expose-gc", "--max-semi-space-size=64", "--single-threaded-gc"];
