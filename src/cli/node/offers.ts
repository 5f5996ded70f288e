import type { JoinOffer } from "../../cluster/bootstrap/messages.ts";
import type { Wait } from "../../cluster/bootstrap/wait.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { isOpenToAll, type OwnCluster } from "../../runtime/config/config.ts";
import type { Values } from "../../runtime/config/settings.ts";
import { address } from "../../runtime/config/value-parsers.ts";
import type { Env } from "../../runtime/env/env.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { mustBeFresh, readOwnCluster } from "./cluster-file.ts";
import { joinBySecret } from "./discovery.ts";
import { enterCluster } from "./enrollment.ts";
import { lastRunOfEmptyDir } from "./last-run.ts";

/** Waits for an operator: for `starling init` or `join` on this machine, or for the offer of `starling cluster join` at a member.
 *  An offer is unauthenticated, so a node accepts it only if it is open to all anyway, or if the member then proves the cluster's secret.
 *  @param secureValues the settings with which the node would run in a secured cluster */
export function waitForOperator(values: Values, secureValues: () => Values, why: string, env: Env): Wait<OwnCluster> {
  const dataDir = values["node.data_dir"];
  const takes = values["cluster.secret_file"] === "" ? "token" : "secret";
  let isJoining = false;
  const wait = { poll: () => readOwnCluster(dataDir), why: () => why };
  // The disk of a former member may only be unmounted.
  if (lastRunOfEmptyDir(dataDir)?.cluster != null || (takes === "token" && !isOpenToAll(values))) return wait;

  const join = async ({ member, token }: JoinOffer): Promise<void> => {
    const at = address.parse(member);
    mustBeFresh(dataDir, "to join, use an empty data directory");
    if (takes === "secret") return joinBySecret(values, at, env);
    if (token === undefined) throw new CliError(EXIT.usage, "the offer has no join token");
    const isSecure = token.split(".").length > 2;
    const { off } = await enterCluster(isSecure ? secureValues() : values, { address: address.show(at), token });
    if (off !== null) env.log.warn("node.warning", { detail: off });
  };
  const refusal = (reason: string): ProblemError =>
    new ProblemError("not-joined", `${values["node.id"]} did not join: ${reason}`, { status: 409 });
  const accept = async (offer: JoinOffer): Promise<void> => {
    if (isJoining) throw refusal("it is busy with another offer");
    isJoining = true;
    try {
      await join(offer);
      env.log.info("joining.offer-taken", { member: offer.member });
    } catch (error) {
      throw error instanceof CliError ? refusal(error.message) : error;
    } finally {
      isJoining = false;
    }
  };
  return { ...wait, offers: { takes, accept } };
}
