import { basename, dirname } from "node:path";
import { afterAll, beforeEach, expect } from "vitest";
import { EXCEPTIONS } from "./exceptions.ts";
import { inHome } from "./outside.ts";

// With HTTP_SHARDS, vitest runs this before each test file. An exception must fail, so that the list names no more than it has to.

const path = expect.getState().testPath ?? "";
const file = basename(path, ".test.ts");
const isHomed = dirname(path).endsWith("test/api/http");
inHome.shards = isHomed ? Number(process.env.HTTP_SHARDS) : 0;

const exceptions = EXCEPTIONS.filter(({ needsSeveral }) => inHome.shards > (needsSeveral ? 1 : 0)).flatMap(
  ({ tests, ...rest }) => (tests[file] ?? []).map((name) => ({ name, ...rest })),
);

beforeEach(({ task, skip }) => {
  const exception = exceptions.find(({ name }) => task.name.includes(name));
  if (exception?.neverEnds) skip(exception.reason);
  if (exception) Object.assign(task, { fails: true });
});

afterAll(() => {
  inHome.shards = 0;
});
