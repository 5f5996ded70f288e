// npm run -s test:left-out: prints the test files that the gate leaves out, one in each line. Build first.

import { e2eFiles } from "./files.ts";
import { IN_GATE } from "./selection.ts";

for (const file of e2eFiles(process.cwd()).sort()) if (!IN_GATE.includes(file)) console.log(file);
