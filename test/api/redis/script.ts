import { expect } from "vitest";
import type { Conversation } from "./resp.ts";

/** Commands with `; ` between them, and the reply to the last one, or a pattern for it. */
type Step = readonly [commands: string, reply: unknown];

/** Sends each step when the previous one has its reply, and reports all wrong replies together. */
export async function expectReplies(client: Conversation, steps: readonly Step[]): Promise<void> {
  const received: Step[] = [];
  for (const [commands] of steps) received.push([commands, (await client.pipeline(...commands.split("; "))).at(-1)]);
  expect(received).toEqual(
    steps.map(([commands, reply]) => [commands, reply instanceof RegExp ? expect.stringMatching(reply) : reply]),
  );
}
