import { openAutomergeRepo, openHocuspocus, openYWebsocket } from "./clients.ts";
import { type Figure, machineLine, type Report } from "./machine.ts";
import { sleep, somePort, until } from "./member.ts";
import type { BenchNode } from "./nodes.ts";
import { withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";
import { Way } from "./way.ts";

// Question: what does a client cost that has a document open while nobody writes?
// Peer: none; one connection is the least there can be. One node, a client of each kind, which has written one edit.
// Run: npm run -s bench -- quiet [--seconds 600]

const SIZE = planOf("quiet").sizes;

interface Client {
  readonly name: string;
  readonly way: Way;
}

export async function run(): Promise<Report> {
  const minutes = SIZE.seconds / 60;
  progress("connecting the clients");
  const figures = await withNodes(["eu"], async ([node]) => {
    const { clients, close } = await open(node as BenchNode);
    const before = clients.map(({ way }) => way.askedBytes + way.answeredBytes);
    progress(`nobody writes for ${SIZE.seconds} s`);
    await sleep(1_000 * SIZE.seconds);
    const seen = clients.flatMap(({ name, way }, i): Figure[] => [
      { name: `${name}: connections`, value: way.connections, unit: "", aim: { atMost: 1 } },
      {
        name: `${name}: bytes, both ways`,
        value: (way.askedBytes + way.answeredBytes - (before[i] ?? 0)) / minutes,
        unit: "B/min",
      },
    ]);
    await close();
    return seen;
  });
  return {
    bench: "quiet",
    question: `what does a client cost in ${SIZE.seconds} s in which nobody writes?`,
    machine: machineLine(),
    peers: [],
    figures,
  };
}

async function open({ url }: BenchNode): Promise<{ clients: Client[]; close(): Promise<void> }> {
  const port = somePort(14_000);
  const target = Number(new URL(url).port);
  const names = ["y-websocket", "Hocuspocus", "automerge-repo"] as const;
  const clients = await Promise.all(names.map(async (name, i) => ({ name, way: await Way.open(port + i, target) })));
  const at = (i: number, path: string): string => `ws://127.0.0.1:${port + i}${path}`;
  const first = await openYWebsocket(at(0, "/v1/yjs/notes"), "quiet");
  const second = await openHocuspocus(at(1, "/v1/hocuspocus/notes"), "quiet");
  const third = openAutomergeRepo(at(2, "/v1/automerge/notes"));
  first.text.insert(0, "one");
  second.text.insert(0, "two");
  const { documentId } = third.repo.create({ text: "three" });
  const document = `${url}/v1/documents/notes/automerge/${documentId}`;
  await until("all have what was written", async () => {
    const isThere = (await fetch(document)).ok;
    return isThere && first.text.length === 6 && second.text.length === 6;
  });
  return {
    clients,
    close: async () => {
      first.close();
      second.close();
      await third.close();
      for (const { way } of clients) way.close();
    },
  };
}
