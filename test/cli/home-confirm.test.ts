import { expect, test, vi } from "vitest";
import type { Context } from "../../src/cli/framework/context.ts";
import { CliError, EXIT } from "../../src/cli/framework/exit.ts";
import { confirm } from "../../src/cli/homes/home-confirm.ts";

const LEAVES = Promise.resolve({ regionChanges: ["the records leave eu"] });
const note = vi.fn();
const context = { out: { note } } as unknown as Context;
const answering = (answer: string) => vi.fn(async () => answer);

test("at a terminal, data leaves a region only after a yes", async () => {
  for (const answer of ["", "n", "yes please no"])
    await expect(confirm(context, LEAVES, {}, answering(answer))).rejects.toThrow("nothing was changed");
  for (const answer of ["y", " Yes "]) await confirm(context, LEAVES, {}, answering(answer));
  expect(note).toHaveBeenLastCalledWith("the records leave eu");
});

test("nobody is asked with --yes, or if no data leaves a region", async () => {
  const ask = answering("n");
  await confirm(context, LEAVES, { yes: true }, ask);
  await confirm(context, Promise.resolve({ regionChanges: [], warnings: ["backups"] }), {}, ask);
  expect(ask).not.toHaveBeenCalled();
});

test("without a terminal, data leaves a region only with --yes", async () => {
  await expect(confirm(context, LEAVES, {}, null)).rejects.toThrow("add --yes");
  await confirm(context, LEAVES, { yes: true }, null);
});

test("a refusal of the dry run stops the change", async () => {
  const refused = (message: string) => Promise.reject(new CliError(EXIT.refused, message));
  await expect(confirm(context, refused("no (409 prefix-taken)"), {}, null)).rejects.toThrow("prefix-taken");
});
