import { expect, it, onTestFinished } from "vitest";
import { serveTrialIssuer } from "../../src/cli/demo/trial-issuer.ts";

it("the trial issuer serves its keys at once, but signs nobody in before the nodes know it", async () => {
  const events: string[] = [];
  let register = () => {};
  const registered = new Promise<void>((resolve) => {
    register = resolve;
  });
  const { issuer, close } = await serveTrialIssuer(0, "seed", registered);
  onTestFinished(close);
  const signIn = fetch(`${issuer.url}/token?name=ada`).then(({ status }) => events.push(`sign-in ${status}`));
  for (let round = 0; round < 5; round++)
    expect(await (await fetch(`${issuer.url}/keys`)).json()).toHaveProperty("keys");
  events.push("registered");
  register();
  await signIn;
  expect(events).toEqual(["registered", "sign-in 200"]);
});
