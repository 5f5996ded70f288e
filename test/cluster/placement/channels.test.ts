import { describe, expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { equalBytes } from "../../../src/kernel/bytes.ts";
import {
  CHANNELS_MAX,
  type Channel,
  ChannelRefused,
  UNREAD_BYTES_MAX,
} from "../../../src/runtime/transport/channels.ts";
import { LinkError } from "../../../src/runtime/transport/link.ts";
import { ChannelPair } from "./channel-pair.ts";

const KIB = 2 ** 10;

/** A new channel whose first message was read. */
async function opened(pair: ChannelPair): Promise<[asking: Channel, answering: Channel]> {
  const asking = pair.asking.open("test");
  asking.send({ head: "hello" });
  await pair.pass();
  const answering = present(pair.taken.at(-1), "it was opened");
  await answering.next();
  return [asking, answering];
}

/** Sends messages as a well-behaved sender does, and counts them. */
function flow(channel: Channel, messages: number, bytes: number): { sent: number; readonly done: Promise<void> } {
  const send = async (): Promise<void> => {
    for (await channel.room(); state.sent < messages; await channel.room()) {
      channel.send({ bytes: new Uint8Array(bytes) });
      state.sent += 1;
    }
  };
  const state = { sent: 0, done: send() };
  return state;
}

describe("a channel", () => {
  it("carries a long message in parts, and ends at both sides with the answer's last message", async () => {
    const pair = new ChannelPair();
    const [asking, answering] = await opened(pair);
    const bytes = Uint8Array.from({ length: 300 * KIB }, (_, i) => i % 251);
    answering.send({ head: { status: 200 }, bytes, isLast: true });
    expect(pair.back.notes.map(({ length }) => length < 129 * KIB)).toEqual([true, true, true]);
    await pair.pass();
    expect([pair.asking.size, pair.answering.size]).toEqual([0, 0]);
    const answer = await asking.next();
    expect([answer.head, equalBytes(answer.bytes ?? new Uint8Array(), bytes)]).toEqual([{ status: 200 }, true]);
    await expect(asking.next()).rejects.toThrow("the answer is complete");
  });

  it.each([
    ["large", 64 * KIB, 8],
    ["empty", 0, 2_048],
  ])("lets a sender of %s messages wait for its reader, while other channels go on", async (_, bytes, window) => {
    const pair = new ChannelPair();
    const [[slow, sender], [quick, other]] = [await opened(pair), await opened(pair)];
    const sending = flow(sender, 3 * window, bytes);
    other.send({ head: "meanwhile" });
    await pair.pass();
    await pair.pass();
    expect([sending.sent, (await quick.next()).head]).toEqual([window, "meanwhile"]);
    for (let read = 0; read < 3 * window; read++) {
      if (read % (window / 2) === 0) for (let i = 0; i < 2; i++) await pair.pass();
      await slow.next();
      expect(sending.sent - read).toBeLessThanOrEqual(window);
    }
    await pair.pass();
    await sending.done;
  });

  it("takes one message of the greatest length, and is closed if its sender doesn't wait", async () => {
    const pair = new ChannelPair();
    const [asking, answering] = await opened(pair);
    asking.send({ bytes: new Uint8Array(UNREAD_BYTES_MAX) });
    await pair.pass();
    expect(answering.isEnded).toBe(false);
    asking.send({ bytes: new Uint8Array(512 * KIB) });
    await pair.pass();
    await expect(asking.next()).rejects.toThrow("sends more than is read");
    expect([pair.asking.size, pair.answering.size]).toEqual([0, 0]);
  });

  it("tells a refusal from any other end, because only a refused request may be repeated", async () => {
    const pair = new ChannelPair();
    const [[refused, a], [closed, b], [broken]] = [await opened(pair), await opened(pair), await opened(pair)];
    a.refuse("moved");
    b.close("x".repeat(10_000));
    await pair.pass();
    pair.asking.closed("reset");
    const errors = await Promise.all([refused, closed, broken].map((one) => one.next().catch((error) => error)));
    expect(errors.map((error) => error.constructor)).toEqual([ChannelRefused, LinkError, LinkError]);
  });

  it("wakes a waiting sender when its link closes, and says once that it has ended", async () => {
    const pair = new ChannelPair();
    const [asking] = await opened(pair);
    let ends = 0;
    asking.onEnd = () => ends++;
    const { done } = flow(asking, 100, 64 * KIB);
    for (let i = 0; i < 2; i++) await pair.pass();
    pair.asking.closed("reset");
    asking.close("again");
    await expect(done).rejects.toThrow("the link closed: reset");
    expect([ends, pair.out.notes.length]).toEqual([1, 0]);
  });
});

describe("the channels of a link", () => {
  it("are limited at both sides, and one that ends makes room", async () => {
    const pair = new ChannelPair();
    for (let i = 0; i < CHANNELS_MAX; i++) pair.asking.open("test").send({});
    expect(() => pair.asking.open("test")).toThrow(new ChannelRefused("overloaded"));
    await pair.pass();
    pair.answering.note({ id: 2 * CHANNELS_MAX, opens: "test" });
    expect([pair.taken.length, pair.answering.size, pair.back.notes.length]).toEqual([CHANNELS_MAX, CHANNELS_MAX, 1]);
    pair.taken[0]?.close("done");
    await pair.pass();
    expect(pair.asking.open("test").isEnded).toBe(false);
  });

  it("refuse a new one once the link is closed", () => {
    const pair = new ChannelPair();
    pair.out.isClosed = true;
    expect(() => pair.asking.open("test")).toThrow(new ChannelRefused("link-closed"));
  });

  it("are opened once, and only by the side that dialled; notes for an ended one are dropped", async () => {
    const pair = new ChannelPair();
    await opened(pair);
    expect(() => pair.answering.note({ id: 1, opens: "test" })).toThrow("can't be opened");
    expect(() => pair.asking.note({ id: 2, opens: "test" })).toThrow("can't be opened");
    expect(() => pair.answering.note({ id: "1" })).toThrow("malformed at id");
    pair.answering.note({ id: 7, head: "late" });
    expect([pair.asking.size, pair.answering.size]).toEqual([1, 1]);
  });
});
