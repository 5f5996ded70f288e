import { beforeEach, describe, expect, it } from "vitest";
import { Sender } from "../../../src/cluster/raft-driver/sender.ts";
import type { Append, Message } from "../../../src/core/raft/messages.ts";

/** `last` is the entry that it brings after `prevIndex`; without one it only says what is committed. */
function append(to: string, prevIndex: number, committed: number, last = prevIndex): Append {
  const entries = Array.from({ length: last - prevIndex }, (_, i) => ({
    term: 2,
    index: prevIndex + 1 + i,
    payload: { kind: "command", data: Uint8Array.of(7) } as const,
  }));
  return { type: "append", from: "a", to, term: 2, prevIndex, prevTerm: 2, entries, committed };
}

const BEAT: Message = { type: "heartbeat", from: "a", to: "b", term: 2, committed: 1, read: 0 };

describe("the word that something is committed", () => {
  let sent: Message[];
  let due: (() => void)[];
  let sender: Sender;
  const takeSent = (): Message[] => sent.splice(0);

  beforeEach(() => {
    sent = [];
    due = [];
    const timers = {
      after: (_: number, call: () => void) => {
        due.push(call);
        return { cancel: () => void due.splice(0) };
      },
      soon: () => {},
    };
    sender = new Sender(timers, (message) => sent.push(message));
  });

  it("goes with the next entries", () => {
    sender.send([append("b", 5, 5), append("c", 5, 5)]);
    expect(takeSent()).toEqual([]);
    sender.send([append("b", 5, 5, 6)]);
    expect(takeSent()).toEqual([append("b", 5, 5, 6)]);
    due.shift()?.();
    expect(takeSent()).toEqual([append("c", 5, 5)]);
  });

  it("goes alone when there are none soon, each time", () => {
    for (const index of [5, 6]) {
      sender.send([append("b", index, index)]);
      expect(takeSent()).toEqual([]);
      expect(due).toHaveLength(1);
      due.shift()?.();
      expect(takeSent()).toEqual([append("b", index, index)]);
    }
  });

  it("goes at once to who passed on a proposal, until that is committed", () => {
    sender.waits("b", 6);
    sender.send([append("b", 5, 5), append("c", 5, 5)]);
    expect(takeSent()).toEqual([append("b", 5, 5)]);
    sender.send([append("b", 6, 6)]);
    expect(takeSent()).toEqual([append("b", 6, 6)]);
    sender.send([append("b", 7, 7)]);
    expect(takeSent()).toEqual([]);
  });

  it("holds up nothing else", () => {
    sender.send([append("b", 5, 5), BEAT]);
    expect(takeSent()).toEqual([BEAT]);
  });

  it("goes before the end", () => {
    sender.send([append("b", 5, 5)]);
    sender.flush();
    expect(takeSent()).toEqual([append("b", 5, 5)]);
    expect(due).toEqual([]);
  });
});
