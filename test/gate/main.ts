// npm run -s test:left-out: prints the test files that the gate leaves out, one in each line. Build first.

import { leftOutFiles } from "./files.ts";

for (const file of leftOutFiles(process.cwd())) console.log(file);
