// All clients run in this process. While its event loop is late, even the fast ones don't read or send.

const SAMPLE_MS = 50;
/** A node gives a client about two seconds, and this process needs several turns for a large reply. */
const LATE_MS = 500;

let sampledMs = performance.now();
let lateUntilMs = Number.NEGATIVE_INFINITY;

function sample(): void {
  const nowMs = performance.now();
  if (nowMs - sampledMs > LATE_MS) lateUntilMs = nowMs;
  sampledMs = nowMs;
}

setInterval(sample, SAMPLE_MS).unref();

/** Whether this process has been late since that time. */
export function wasLateSince(sinceMs: number): boolean {
  if (performance.now() - sampledMs > LATE_MS) sample();
  return lateUntilMs > sinceMs;
}
