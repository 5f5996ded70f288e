import { Command } from "commander";
import { nameOfHome } from "../../core/metadata/generations.ts";
import { homeOf } from "../../core/metadata/homes.ts";
import { type ControlState, sorted } from "../../core/metadata/state.ts";
import { contextOf, withExamples } from "../framework/context.ts";

/** `starling config export`: prints a cluster's configuration as a file for `starling apply`. */
export function configExportCommand(): Command {
  const command = new Command("export")
    .description(
      "print buckets, schemas, policies, roles, issuers, tables, homes and limits as YAML for `starling apply`, without tokens or keys",
    )
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const [{ readCluster }, { configurationOf }, { yamlOf }] = await Promise.all([
        import("./read-cluster.ts"),
        import("./file-form.ts"),
        import("./yaml-text.ts"),
      ]);
      const { items, state } = await readCluster(client);
      const configuration = configurationOf(items.filter(({ isOfDev }) => !isOfDev));
      out.result(configuration, () => out.data(yamlOf(configuration)));
      for (const note of omissionsOf(state)) out.note(note);
    });
  return withExamples(
    command,
    ["to keep it in git", "config export > starling.config.yaml"],
    ["as JSON", "config export --json"],
  );
}

/** Whoever applies the export to another cluster must not assume that it protects the same data. */
function omissionsOf(state: ControlState): string[] {
  const byPrefix = (bucket: string): string => homeOf({ homes: state.homes }, bucket)?.home ?? "everywhere";
  const moved = sorted(state.pins).filter(({ bucket, home }) => nameOfHome(home) !== byPrefix(bucket));
  const moves = moved.map(({ bucket, home }) => `${bucket} to ${nameOfHome(home)}`).join(", ");
  const isEncrypted = state.bucketKeys.size > 0 || state.defaultKey !== undefined;
  return [
    ...(moves ? [`the export doesn't say that these buckets were moved: ${moves}`] : []),
    ...(isEncrypted ? ["the export doesn't say which buckets are encrypted: see `starling bucket ls`"] : []),
  ];
}
