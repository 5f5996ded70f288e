import { openEditors } from "../api/editors/editors.ts";
import type { HttpDeps } from "../api/http/deps.ts";
import type { ApiParts } from "../api/http/handler/api.ts";
import { Credentials } from "../api/listener/credentials.ts";
import { watchRequestRate } from "../api/listener/request-rate.ts";
import { LoadSampler } from "../api/metrics/load-sampler.ts";
import { OpenPorts } from "../api/metrics/open-ports.ts";
import { RequestStats } from "../api/metrics/request-stats.ts";
import { openDatabase } from "../db/database.ts";
import { SetBarrier } from "../db/mirror/set-barrier.ts";
import { openSetFeed } from "../db/mirror/set-feed.ts";
import { Access } from "../security/auth/access.ts";

/** Opens the database, access control and the request statistics, which all protocols of a node share. Call it once per node: the
 *  database registers its handlers for requests from other nodes. */
export function openProtocolParts(deps: HttpDeps): ApiParts {
  const { config, env } = deps;
  const requests = new RequestStats();
  // Access control reads role memberships from the database.
  const access: Access = new Access(config, deps, (...args) => openSetFeed(db.router, ...args));
  const db = openDatabase(
    { ...deps, noteNotMet: (kind, level) => requests.noteNotMet(kind, level) },
    { aead: env.aead, timers: env.timers, isBusy: watchRequestRate(requests, env.clock) },
  );
  return {
    ...deps,
    db,
    access,
    setBarrier: new SetBarrier(db.router, access.memberships),
    editors: openEditors(db, config),
    credentials: new Credentials(config.client),
    requests,
    ports: new OpenPorts(),
    load: new LoadSampler(requests, deps.replica, env.clock, deps.placement?.shards),
  };
}
