// TTLs on the write path.

export { planByDots as planRecord } from "./legacy/dot-expiry-write.ts";
