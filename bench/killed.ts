import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Editor, openHocuspocus } from "./clients.ts";
import { installHocuspocus, startHocuspocus } from "./hocuspocus.ts";
import { type Figure, machineLine, type Report } from "./machine.ts";
import { answers, type Member, somePort } from "./member.ts";
import type { BenchNode } from "./nodes.ts";
import { withNodes } from "./nodes.ts";
import { nth, planOf, progress } from "./plan.ts";

// Question: is an edit there that its server had acknowledged when it was killed?
// Peer: Hocuspocus' own server with its SQLite extension, at its defaults; the same provider as client.
// SIGKILL as soon as the provider has no unsynced changes; its client ends, the server starts again, another client reads.
// Run: npm run -s bench -- killed [--kills 100]

const SIZE = planOf("killed").sizes;

export async function run(): Promise<Report> {
  const { kills } = SIZE;
  progress("installing Hocuspocus");
  const peer = installHocuspocus();
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-killed-"));
  try {
    return {
      bench: "killed",
      question: "is an edit there that its server had acknowledged when it was killed?",
      machine: machineLine(),
      peers: [`${peer} with its SQLite extension`],
      figures: await survivors(dir, kills),
    };
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

async function survivors(dir: string, kills: number): Promise<Figure[]> {
  return withNodes(["eu"], async ([node]) => {
    const server = startHocuspocus("server", { port: somePort(14_000), database: join(dir, "documents.sqlite") });
    const there = { Starling: 0, Hocuspocus: 0 };
    try {
      for (let n = 0; n < kills; n++) {
        progress(nth("kill", n, kills));
        if (await survives(node as BenchNode, `${(node as BenchNode).url}/health/ready`, "/v1/hocuspocus/notes", n))
          there.Starling++;
        if (await survives(server, server.url, "", n)) there.Hocuspocus++;
      }
    } finally {
      await server.stop();
    }
    return Object.entries(there).map(([name, value]) => ({
      name: `${name}: acknowledged edits that outlived kill -9`,
      value,
      unit: `of ${kills}`,
      ...(name === "Starling" && { aim: { atLeast: kills } }),
    }));
  });
}

async function survives(server: Member, ready: string, path: string, n: number): Promise<boolean> {
  const open = (): Promise<Editor> => openHocuspocus(server.url.replace("http", "ws") + path, `killed-${n}`);
  await answers(ready, 60_000);
  const writer = await open();
  writer.text.insert(0, `edit ${n}`);
  await writer.stored();
  await server.kill();
  writer.close();
  server.startAgain();
  await answers(ready, 60_000);
  const reader = await open();
  const found = String(reader.text);
  reader.close();
  return found === `edit ${n}`;
}
