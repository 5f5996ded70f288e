// `starlingdb/app`: declares an application once. The client's types, its checks, the JSON Schemas and the columns of tables follow from that.

export type { DeclaredBucket } from "../codec.ts";
export type * from "./configuration.ts";
export {
  type App,
  type BucketDeclaration,
  type Declaration,
  defineApp,
  type KeysOf,
  type RecordOf,
  type TableDeclaration,
} from "./define.ts";
export { counter, file, flag, hold, type Kind, map, mapOf, setOf, storedAs, type TypeOf } from "./kinds.ts";
export { DeclarationError } from "./shape.ts";
