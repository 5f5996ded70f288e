declare module "undici/lib/llhttp/llhttp-wasm.js" {
  const bytes: Uint8Array;
  export default bytes;
}
