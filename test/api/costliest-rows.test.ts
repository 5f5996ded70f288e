import { expect, it } from "vitest";
import { CONNECTION_COMMANDS } from "../../src/api/redis/connection-commands.ts";
import { KEY_COMMANDS } from "../../src/api/redis/key-commands/table.ts";
import { OF_MANY_KEYS } from "../../src/api/redis/plans.ts";
import { PROGRAM_COMMANDS } from "../../src/api/redis/programs/table.ts";
import { PUBSUB_COMMANDS } from "../../src/api/redis/pubsub/commands.ts";
import { SESSION_COMMANDS } from "../../src/api/redis/session.ts";
import { BUCKET_HANDLERS, OBJECT_HANDLERS } from "../../src/api/s3/operations/dispatch.ts";
import { COMMANDS } from "../e2e/costliest-input/redis.ts";
import { BUCKET_ROWS, OBJECT_ROWS } from "../e2e/costliest-input/s3.ts";

// A new command or operation needs a row in test/e2e/costliest-input.

const withRows = (table: Readonly<Record<string, readonly unknown[]>>): string[] =>
  Object.keys(table).filter((name) => table[name]?.length);
const withBody = (handlers: object): string[] => Object.keys(handlers).filter((name) => /^(?:PUT|POST)/.test(name));

it("each Redis command has a costliest input", () => {
  const names = [
    ...KEY_COMMANDS.keys(),
    ...OF_MANY_KEYS.keys(),
    ...PROGRAM_COMMANDS.keys(),
    ...CONNECTION_COMMANDS.keys(),
    ...SESSION_COMMANDS,
    ...PUBSUB_COMMANDS,
  ];
  expect(new Set(withRows(COMMANDS))).toEqual(new Set(names));
});

it("each S3 operation that can have a body has a costliest input", () => {
  expect(withRows(BUCKET_ROWS).sort()).toEqual(withBody(BUCKET_HANDLERS).sort());
  expect(withRows(OBJECT_ROWS).sort()).toEqual(withBody(OBJECT_HANDLERS).sort());
});
