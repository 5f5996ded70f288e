import { createDecoder, readVarString, readVarUint, readVarUint8Array } from "lib0/decoding";
import { createEncoder, toUint8Array, writeVarString, writeVarUint, writeVarUint8Array } from "lib0/encoding";
import * as Y from "yjs";
import { fromUtf8 } from "../../../src/kernel/bytes.ts";
import { openSocket, type Socket } from "../../cluster/placement/streams-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";

// The real providers use real timers, so the simulator needs a client of its own. test/e2e/homes/streams.ts has the real ones.

const [SYNC, AWARENESS, AUTH, SYNC_STATUS] = [0, 1, 2, 8];
const [STEP_1, STEP_2, UPDATE] = [0, 1, 2];

function encoded(...parts: (number | string | Uint8Array)[]): Uint8Array {
  const out = createEncoder();
  for (const part of parts)
    if (typeof part === "number") writeVarUint(out, part);
    else if (typeof part === "string") writeVarString(out, part);
    else writeVarUint8Array(out, part);
  return toUint8Array(out);
}

/** A client of y-websocket with one document of bucket `b`, or of Hocuspocus with several. */
export class YjsClient {
  /** What the node has said besides edits: `NAME stored`, `NAME denied: why`, `NAME sees STATE`. */
  readonly heard: string[] = [];
  socket: Socket | null = null;
  readonly #id: number;
  readonly #isHocuspocus: boolean;
  readonly #docs = new Map<string, Y.Doc>();

  constructor(id: number, protocol: "y-websocket" | "hocuspocus", names: readonly string[]) {
    this.#id = id;
    this.#isHocuspocus = protocol === "hocuspocus";
    for (const name of names) {
      const doc = new Y.Doc({ guid: name });
      doc.clientID = id;
      doc.on("update", (update, origin) => origin === this || this.#send(name, SYNC, UPDATE, update));
      this.#docs.set(name, doc);
    }
  }

  async connect(c: SimCluster, node: string, token = ""): Promise<void> {
    const [first] = this.#docs.keys();
    const path = this.#isHocuspocus ? "/v1/hocuspocus/b" : `/v1/yjs/b/${first}${token && `?access_token=${token}`}`;
    this.socket = await openSocket(c, node, path, (message) => this.#hear(message, first ?? ""));
    for (const [name, doc] of this.#docs) {
      if (this.#isHocuspocus) this.show(name, token);
      this.#send(name, SYNC, STEP_1, Y.encodeStateVector(doc));
    }
  }

  show(name: string, token: string): void {
    this.#send(name, AUTH, 0, token);
  }

  type(name: string, text: string): void {
    this.#docs.get(name)?.getText("text").insert(this.text(name).length, text);
  }

  text(name: string): string {
    return String(this.#docs.get(name)?.getText("text"));
  }

  beAt(name: string, cursor: number): void {
    this.#send(name, AWARENESS, encoded(1, this.#id, 1, JSON.stringify({ cursor })));
  }

  #send(name: string, ...parts: Parameters<typeof encoded>): void {
    this.socket?.send(this.#isHocuspocus ? encoded(name, ...parts) : encoded(...parts));
  }

  #hear(message: Uint8Array, only: string): void {
    const input = createDecoder(message);
    const name = this.#isHocuspocus ? readVarString(input) : only;
    const [doc, type] = [this.#docs.get(name), readVarUint(input)];
    if (type === SYNC && doc) {
      const [step, bytes] = [readVarUint(input), readVarUint8Array(input)];
      if (step === STEP_1) this.#send(name, SYNC, STEP_2, Y.encodeStateAsUpdate(doc, bytes));
      else Y.applyUpdate(doc, bytes, this);
    }
    if (type === AWARENESS) this.heard.push(`${name} sees ${/\{.*\}|null/.exec(fromUtf8(readVarUint8Array(input)))}`);
    if (type === SYNC_STATUS) this.heard.push(`${name} ${readVarUint(input) === 1 ? "stored" : "refused"}`);
    if (type === AUTH && readVarUint(input) < 2) this.heard.push(`${name} denied: ${readVarString(input)}`);
  }
}
