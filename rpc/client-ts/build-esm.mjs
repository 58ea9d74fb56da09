// Completes dist/esm after tsc. Both formats share one set of declarations, so that their classes
// have the same types.

import { writeFileSync } from "node:fs";

const write = (name, text) => writeFileSync(new URL(`dist/esm/${name}`, import.meta.url), text);
// Node.js gives CommonJS a default export, so applications may use one.
const exportAll = (path) => `export * from "${path}";\nexport * as default from "${path}";\n`;

write("package.json", '{ "type": "module", "sideEffects": false }\n');
for (const entry of ["index", "express", "fetch", "testing"]) {
  write(`${entry}.js`, exportAll(`./src/${entry}.js`));
  write(`${entry}.d.ts`, exportAll(`../${entry}.js`));
}
