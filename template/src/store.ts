// Opens the user's local store: the tasks on this device, and the edits that wait for a node.

import type { KeysOf } from "starlingdb/app";
import { connect, type Offline, openOffline } from "starlingdb/client/offline";
import app from "../starling.config.ts";
import { accessToken } from "./sign-in.ts";

export type Store = Offline<KeysOf<typeof app.buckets.work>>;

// The default is the regions eu, us and ap of `starling dev`.
const NODES: string = import.meta.env.VITE_NODES ?? "http://127.0.0.1:7001,http://127.0.0.1:7011,http://127.0.0.1:7021";

export function openStore(user: string): Promise<Store> {
  // The client uses the first node that responds. Open the page with ?node=2 to begin with the second one.
  const all = NODES.split(",");
  const first = Number(new URLSearchParams(location.search).get("node") ?? 1) - 1;
  const nodes = [...all.slice(first), ...all.slice(0, first)];
  const client = connect({ nodes, token: (wasRefused) => accessToken(user, wasRefused) });
  return openOffline(client.bucket(app.buckets.work), { person: user, prefix: "task/" });
}
