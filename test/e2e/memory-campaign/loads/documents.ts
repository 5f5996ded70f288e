// Each client saves a Yjs document, keeps it open in an editor, and continues to edit it. The editor reads at the client's pace.

import { WebSocket } from "ws";
import { send } from "../http.ts";
import { cancelled } from "../lifetime.ts";
import type { Client, ClientLoad } from "../load.ts";
import { restAfter } from "../pace.ts";
import { closedBy, errorOf, isRefusal, Setback } from "../setbacks.ts";
import { joined, KIB, MIB, sizeOf, textValue, type Value } from "../values.ts";

/** The default of `limits.document_bytes`, less room for the edits. */
const TEXT_BYTES_MAX = 8 * MIB - 64 * KIB;
const OPEN_DOCUMENTS_MAX = 1_000;
/** In y-websocket: the request for the whole document, and the start of the response. */
const SYNC = { request: Buffer.of(0, 0, 1, 0), response: Buffer.of(0, 1) };
const TRY_AGAIN_LATER = 1013;

const varUint = (n: number): number[] => (n < 128 ? [n] : [128 | (n & 127), ...varUint(n >> 7)]);

/** The update in which author 1 appends to the field `text`. Yjs itself would copy the text several times. */
function appending(text: Value, lengthBefore: number): Value {
  const [STRING, HAS_ORIGIN] = [4, 128];
  const place =
    lengthBefore === 0
      ? [STRING, 1, 4, ...Buffer.from("text")]
      : [STRING | HAS_ORIGIN, 1, ...varUint(lengthBefore - 1)];
  return [Buffer.of(1, 1, 1, ...varUint(lengthBefore), ...place, ...varUint(sizeOf(text))), ...text, Buffer.of(0)];
}

class Editor implements Disposable {
  /** Why the connection has ended. */
  error: Error | undefined;
  /** Resolves when the editor has the document or will never have it, and at once if it doesn't keep up. */
  readonly opened: Promise<void>;
  readonly #socket: WebSocket;
  readonly #forget: () => void;

  constructor({ node, pace, round }: Client, key: string) {
    const { promise, resolve } = Promise.withResolvers<void>();
    const socket = new WebSocket(`ws://127.0.0.1:${node.ports.http}/v1/yjs/${key}`);
    let isSynced = false;
    const end = (error: Error): void => {
      this.error ??= error;
      resolve();
    };
    socket.on("error", (error) => end(closedBy(error)));
    socket.on("unexpected-response", async (_, response) => {
      const text = (await response.toArray().catch(() => [])).join("");
      end(errorOf({ status: response.statusCode ?? 0, type: /"type":"([^"]*)/.exec(text)?.[1], detail: text }));
    });
    socket.on("open", () => {
      socket.send(SYNC.request);
      if (pace !== "fast") resolve();
      if (pace === "stalled") socket.pause();
    });
    socket.on("message", (message: Buffer) => {
      isSynced ||= SYNC.response.equals(message.subarray(0, 2));
      if (isSynced) resolve();
      restAfter(message.length, pace, socket);
    });
    socket.on("close", (code, reason) => {
      const isRefused = code === TRY_AGAIN_LATER && !isSynced;
      end(
        isRefused
          ? new Setback("refused", `close code ${code}`)
          : new Setback("closed", `close code ${code} ${reason}`),
      );
    });
    this.opened = promise;
    this.#socket = socket;
    this.#forget = round.onEnd(() => end(cancelled()));
  }

  [Symbol.dispose](): void {
    this.#forget();
    this.#socket.terminate();
  }
}

export const documents: ClientLoad = {
  port: "http",
  connections: 2,
  clientsMax: OPEN_DOCUMENTS_MAX,
  bytesMax: TEXT_BYTES_MAX,
  needs512: true,
  async prepare({ id, bytes, ledger }) {
    /** By client. An edit is repeated until it is acknowledged, so that the text is known. */
    const texts = new Map<number, { saved: Value; unsaved: Value }>();
    return async (client) => {
      const text = texts.getOrInsertComputed(client.index, () => ({
        saved: [],
        unsaved: textValue(client.rng, bytes),
      }));
      const key = `documents/${id}-${client.index}`;
      const path = `/v1/documents/${key}`;
      const edit = async (): Promise<void> => {
        const [body, edited] = [appending(text.unsaved, sizeOf(text.saved)), joined(text.saved, text.unsaved)];
        const call = { method: "POST", path, body, headers: { "content-type": "application/vnd.yjs.update" } };
        const address = { path, headers: { accept: "text/plain" } };
        await ledger.record([[address, edited]], () => send({ ...client, pace: "fast" }, call));
        Object.assign(text, { saved: edited, unsaved: textValue(client.rng, 1) });
      };
      await edit();
      using editor = new Editor(client, key);
      await editor.opened;
      try {
        while (!editor.error && (await client.next())) await edit();
      } catch (error) {
        // A refused edit must not hide that the node has closed the editor.
        if (!editor.error || !isRefusal(error)) throw error;
      }
      if (editor.error) throw editor.error;
    };
  },
};
