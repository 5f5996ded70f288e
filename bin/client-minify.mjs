/** How the entries for browsers are compressed. Names and lines stay: Node prints the line of an uncaught error. */
export const CLIENT_MINIFY = { compress: true, mangle: false, codegen: { removeWhitespace: false } };
