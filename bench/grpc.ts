import { type Framing, openConnection } from "./system.ts";

// Unary gRPC calls over HTTP/2 (RFC 9113), one at a time. A call through node:http2 costs nearly as much as etcd's work for it.

const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_BYTES = 9;
const TYPE = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, windowUpdate: 8 } as const;
const FLAG = { endStream: 1, ack: 1, endHeaders: 4 } as const;
/** For all responses of a connection together. It is never renewed. */
const WINDOW_BYTES = 2 ** 31 - 2 ** 16;
/** `:method: POST` and `:scheme: http` in HPACK's static table. */
const POST_HTTP = Buffer.of(0x83, 0x86);

export interface Grpc {
  /** Returns the bytes of the response's message. */
  call(path: string, message: Buffer): Promise<Buffer>;
  close(): void;
}

function frameOf(type: number, flags: number, stream: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  const frame = Buffer.allocUnsafe(HEAD_BYTES + payload.length);
  frame.writeUIntBE(payload.length, 0, 3);
  frame[3] = type;
  frame[4] = flags;
  frame.writeUInt32BE(stream, 5);
  payload.copy(frame, HEAD_BYTES);
  return frame;
}

function uint32(value: number): Buffer {
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

const HTTP2: Framing = {
  lengthOf: (bytes) => HEAD_BYTES + (bytes.length < HEAD_BYTES ? 0 : bytes.readUIntBE(0, 3)),
  isLast(frame, socket) {
    const [type, flags] = [frame.readUInt8(3), frame.readUInt8(4)];
    if (type === TYPE.settings && flags !== FLAG.ack) socket.write(frameOf(type, FLAG.ack, 0));
    if (type === TYPE.ping && flags !== FLAG.ack) socket.write(frameOf(type, FLAG.ack, 0, frame.subarray(HEAD_BYTES)));
    return type === TYPE.reset || (type === TYPE.headers && (flags & FLAG.endStream) !== 0);
  },
};

export async function connectGrpc(url: string): Promise<Grpc> {
  const { ask, close } = await openConnection(url, HTTP2);
  const literal = (text: string): string => String.fromCharCode(text.length) + text;
  const headersOf = (path: string): Buffer => {
    const all = { ":path": path, ":authority": "etcd", "content-type": "application/grpc", te: "trailers" };
    const fields = Object.entries(all).map(([name, value]) => `\0${literal(name)}${literal(value)}`);
    return Buffer.concat([POST_HTTP, Buffer.from(fields.join(""))]);
  };
  const opening = [
    Buffer.from(PREFACE),
    frameOf(TYPE.settings, 0, 0),
    frameOf(TYPE.windowUpdate, 0, 0, uint32(WINDOW_BYTES)),
  ];
  let stream = -1;
  const call = async (path: string, message: Buffer): Promise<Buffer> => {
    stream += 2;
    const uncompressed = Buffer.concat([Buffer.of(0), uint32(message.length), message]);
    const request = [
      ...opening.splice(0),
      frameOf(TYPE.headers, FLAG.endHeaders, stream, headersOf(path)),
      frameOf(TYPE.data, FLAG.endStream, stream, uncompressed),
    ];
    const data = (await ask(Buffer.concat(request))).filter((frame) => frame[3] === TYPE.data);
    // A unary call that fails has only trailers.
    if (data.length === 0) throw new Error(`${url} has refused ${path}`);
    return Buffer.concat(data.map((frame) => frame.subarray(HEAD_BYTES)));
  };
  return { call, close };
}

/** A field of Protocol Buffers, for numbers and lengths below 128. */
export function field(number: number, value: string | number): Buffer {
  const small = typeof value === "number" ? value : value.length;
  if (small > 127) throw new Error(`field ${number} is too large`);
  if (typeof value === "number") return Buffer.of(number << 3, value);
  return Buffer.concat([Buffer.of((number << 3) | 2, small), Buffer.from(value, "latin1")]);
}
