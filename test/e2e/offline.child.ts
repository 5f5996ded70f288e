// The page of offline.test.ts: it opens the copy that its address names, and lets the test use it.

import { connect, openOffline } from "../../src/client/offline/index.ts";

const page = globalThis as unknown as { location: { search: string }; opened: Promise<unknown> };
const asked = new URLSearchParams(page.location.search);
const { now } = Date;
Date.now = () => now() + Number(asked.get("laterMs"));

const token = asked.get("token");
const starling = connect({ nodes: asked.getAll("node"), timeoutMs: 30_000, ...(token && { token }) });
page.opened = openOffline(starling.bucket(asked.get("bucket") ?? ""), { person: asked.get("person") ?? "ada" }).then(
  (copy) => void Object.assign(page, { copy, openedMs: performance.now() }),
);
