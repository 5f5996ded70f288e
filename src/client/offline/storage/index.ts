// `starlingdb/client/offline/storage`: for applications that keep local stores in their own database.

export { fileOf, responseOf } from "../../portable-files.ts";
export { browserStorage } from "../browser.ts";
export type { Change, Device, Edit, FileBytes, News, Stored } from "../device.ts";
export { decode, encode } from "./encoding.ts";
export { storageOn } from "./one-process.ts";
export type * from "./types.ts";
