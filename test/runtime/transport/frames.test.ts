import * as fc from "fast-check";
import { Packr } from "msgpackr";
import { describe, expect, it } from "vitest";
import { InputError } from "../../../src/kernel/assert.ts";
import {
  decodeBody,
  encodeBody,
  encodeFrame,
  FrameReader,
  MAX_FRAME_BYTES,
} from "../../../src/runtime/transport/frames.ts";
import { pack, SHARED_BYTES_MAX } from "../../../src/storage/message-pack.ts";

describe("frames of the peer port", () => {
  const sharedBuffer = () => pack(new Packr(), "small").buffer;

  it("don't keep the buffer of a large one", () => {
    encodeFrame(1, new Uint8Array(8 * SHARED_BYTES_MAX));
    expect(sharedBuffer().byteLength).toBeLessThanOrEqual(SHARED_BYTES_MAX);
  });

  it("are encoded in one buffer, and stay as they are when further ones follow", () => {
    const bodies = [10, 2_000, 500_000].flatMap((length) => [1, 2, 3].map((n) => new Uint8Array(length).fill(n)));
    encodeFrame(1, bodies.at(-1));
    const before = sharedBuffer();
    const [encoded, frames] = [bodies.map(encodeBody), bodies.map((body) => encodeFrame(1, body))];
    expect(sharedBuffer() === before).toBe(true);
    const isBody = (decoded: unknown, i: number) => Buffer.from(decoded as Uint8Array).equals(bodies[i] as Uint8Array);
    expect(encoded.map(decodeBody).every(isBody)).toBe(true);
    expect(frames.map((frame) => new FrameReader().push(frame)[0]?.body).every(isBody)).toBe(true);
  });

  it("come out as they went in, however the stream is cut into pieces", async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.uint8Array({ maxLength: 300, size: "max" }), { maxLength: 6 }),
        fc.array(fc.integer({ min: 1, max: 70 })),
        (bodies, cuts) => {
          const all = Buffer.concat(bodies.map((body, i) => encodeFrame(i, { body })));
          const reader = new FrameReader();
          const frames = [];
          let at = 0;
          for (const size of [...cuts, all.length]) {
            frames.push(...reader.push(all.subarray(at, at + size)));
            at += size;
          }
          expect(frames.map(({ type }) => type)).toEqual(bodies.map((_, i) => i));
          expect(frames.map(({ body }) => new Uint8Array((body as { body: Uint8Array }).body))).toEqual(bodies);
        },
      ),
    );
  });

  it("refuses a length over the limit before anything is allocated for it", () => {
    const reader = new FrameReader();
    const head = new Uint8Array(5);
    new DataView(head.buffer).setUint32(0, MAX_FRAME_BYTES + 1);
    expect(() => reader.push(head)).toThrow(InputError);
  });

  it("turns any bytes into frames or an InputError", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 400, size: "max" }), (bytes) => {
        const reader = new FrameReader();
        try {
          reader.push(bytes);
        } catch (error) {
          expect(error).toBeInstanceOf(InputError);
        }
      }),
      { numRuns: 20_000 },
    );
  });

  it("keeps `__proto__` in a body from touching any prototype", () => {
    const hostile = Buffer.concat([
      Buffer.from([0x81, 0xa9]),
      Buffer.from("__proto__"),
      Buffer.from([0x81, 0xa1, 0x78, 1]),
    ]);
    const frame = new Uint8Array(5 + hostile.length);
    new DataView(frame.buffer).setUint32(0, hostile.length + 1);
    frame.set(hostile, 5);
    new FrameReader().push(frame);
    expect(({} as { x?: number }).x).toBeUndefined();
  });
});
