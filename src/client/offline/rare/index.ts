// What an ordinary start doesn't run, and what needs a connection anyway. The entry reaches this folder only through on-demand.ts.
// The package bundles it by itself, so it must share no state, symbol or class with the entry, except the errors.

export { downloadFromNode, uploadFiles } from "./files.ts";
export { lostEdits } from "./lost-edits.ts";
export { afterRefusal, doubt, endMarked, noteRestore } from "./recovery.ts";
export { upgradeStored } from "./upgraded-queue.ts";
