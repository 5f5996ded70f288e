/** Node.js flags for a node under heavy load (docs/operate/configuration.md). They enlarge the young generation: a node allocates about 20 KB for
 *  each write, and with the default of 16 MiB, the collector copies much of that while it is still in use. These gained nothing: 32 and
 *  128 MiB, other sizes of the old generation and of `Buffer.poolSize`, other numbers of the collector's and the C library's threads,
 *  large pages, Node 22 and 24 (26: 7 %). */
export const NODE_FLAGS: readonly string[] = ["--max-semi-space-size=64"];
