// Loaded into a node, it sets the wall clock two hours ahead at each SIGUSR2.

const JUMP_MS = 2 * 3_600_000;
const realNow = Date.now;

let aheadMs = 0;
Date.now = (): number => realNow() + aheadMs;
process.on("SIGUSR2", () => {
  aheadMs += JUMP_MS;
});
