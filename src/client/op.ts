/** An operation as `POST /v1/ops` takes it. */
export type Op = { readonly op: string; readonly [name: string]: unknown };
