// npm run memory -- --minutes N
//
// This runs from its source, because the helpers of test/e2e find the built nodes from their own location.

import { isolateFromAws } from "../../without-aws.ts";
import { runCampaign } from "./campaign.ts";
import { parseOptions, USAGE } from "./options.ts";

async function main(args: readonly string[]): Promise<number> {
  if (args.includes("--help")) {
    console.log(USAGE);
    return 0;
  }
  let options: ReturnType<typeof parseOptions>;
  try {
    if (process.platform !== "linux") throw new Error("this campaign needs Linux");
    options = parseOptions(args);
  } catch (error) {
    console.error(`memory: ${(error as Error).message}\n${USAGE}`);
    return 2;
  }
  isolateFromAws(process.env);
  // However the run ends, it must still remove its nodes and cgroups. The hunt ends it by closing the channel and the pipes.
  const interruption = new AbortController();
  for (const event of ["SIGINT", "SIGTERM", "SIGHUP", "disconnect"]) process.on(event, () => interruption.abort());
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => interruption.abort());
  const { failures, report } = await runCampaign({ ...options, print: console.log, interrupted: interruption.signal });
  if (failures.length === 0) console.log(report);
  else console.error(report);
  return failures.length === 0 ? 0 : 1;
}

// After a failure, the helpers of test/e2e may still wait for the removed nodes.
process.exit(await main(process.argv.slice(2)));
