import { vi } from "vitest";

// The tests of env-http.test.ts once more, with a socket thread.

vi.stubEnv("STARLING_CLIENT_THREADS", "1");
await import("./env-http.test.ts");
