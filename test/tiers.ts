// Which test files run when. vitest.config.ts makes a project of each list; what no list names is in the project `parts`.

/** What `npm test` runs, by the folder of the product that it tries. Set-up, build and lint leave these tests 100 s of processor time, so
 *  who adds a file measures what it costs. A name is a path below test/, without `.test.ts`. */
export const QUICK_BY_FOLDER: Readonly<Record<string, readonly string[]>> = {
  crdt: ["property/laws-{counter,set,types,write}"],
  gossip: [
    "gossip/{broadcasts,formulas,lifeguard,members,one-probe,probing}",
    "wire/memberlist",
    "antientropy/session",
    "discovery/{finder,notation}",
  ],
  "src/core/kernel": ["replication/changes", "property/version-vector"],
  "src/core/conflicts": ["conflicts/{ancestry,proposal}"],
  "src/core/raft": ["consensus/{history,lost-log,safety,stories}"],
  "src/core/metadata": ["control/{checks,levels,past,rotation,versions}"],
  "src/storage": ["contract/{blobs,checksum,sqlite-version,store}"],
  "src/runtime/config": ["config/*"],
  "src/runtime/env": ["contract/{env-clients,env-real}"],
  "src/runtime/logging": ["observability/{lasting-faults,log}"],
  "src/runtime/tracing": ["observability/tracer"],
  "src/runtime/transport": ["replication/{link,listener}"],
  "src/replica": [
    "replication/{closing,durability,encryption,levels,migration,outbox,pipeline,retention,sessions}",
    "documents/engines",
    "sim/first-seeds",
  ],
  "src/replica/documents/threads": ["e2e/engine-threads"],
  "src/cluster/backup": ["backup/{archive,chain,format,replaying,schedule,verify}"],
  "src/cluster/bootstrap": ["joining/{invitations,search}"],
  "src/cluster/control-plane": ["control-plane/{autopilot-runner,going,raft-membership,rpc}"],
  "src/cluster/followers": ["followers/joining"],
  "src/cluster/placement": ["homes/{records-access,seen}"],
  "src/cluster/raft-driver": ["consensus/{coalesce,driver-seat,sender,wire}"],
  "src/security/audit": ["audit/*"],
  "src/security/auth": ["http/limits"],
  "src/security/oidc": ["users/providers"],
  "src/security/pki": ["authority/*"],
  "src/db": ["db/{ranges,records}", "http/{atomic,batch,conflicts,deleting,kv,listing,session}"],
  "src/db/sql": ["queries/{erasing,homes,pure,queries,rules}"],
  "src/client": ["client/{answers,repeating,tokens,values}", "client/offline/{copy,sign-out,test-kit}"],
  "src/api/console": ["console/*"],
  "src/api/consul": ["gateways/{dns-names,services-fan-out}"],
  "src/api/editors": ["documents/{many-open,readers}"],
  "src/api/gateway": ["objects/errors"],
  "src/api/health": ["http/cluster"],
  "src/api/hkp": ["gateways/key-server-work"],
  "src/api/http": ["http/{buckets,cluster,counters,every-operation,limits,origins,tokens}"],
  "src/api/listener": ["http/origins"],
  "src/api/metrics": ["http/metrics", "observability/merged-text"],
  "src/api/postgres": ["postgres/{listener,statements}"],
  "src/api/s3": ["objects/{bodies,errors}"],
  "src/node": ["config/{gossip-memory,peer-address}", "e2e/cut"],
  "src/cli": ["cli/{client,dev-regions,format,help,import-order,local-files,restore,role}"],
};

const files = (...names: readonly string[]): string[] => names.map((name) => `test/${name}.test.ts`);

export const QUICK: readonly string[] = files("tidy", ...new Set(Object.values(QUICK_BY_FOLDER).flat()));

/** Tests that start processes, or measure their own: what such a test leaves behind ends with its file. */
export const ISOLATED: readonly string[] = files("{e2e,mutants,fuzz,contract}/**/*");

/** Tests that need the machine for themselves. One counts how much a node bears. The other adds and removes network interfaces,
 *  at which Chromium ends the requests of all its pages with ERR_NETWORK_CHANGED. */
export const ALONE: readonly string[] = files("e2e/flood", "e2e/faults-network");

/** Tests that make the package anew, or measure time and memory. They run when no cluster does. */
export const LAST: readonly string[] = files("e2e/package", "fuzz/fuzz");

/** Tests that only compute, of the simulator's seeds and of the tools that test. */
export const CAMPAIGNS: readonly string[] = files(
  "sim/{campaign,seeds,seeds-2,shrink}",
  "e2e/replay",
  "mutants/mutants",
);

/** Long scenarios in virtual time. */
export const SIMULATIONS: readonly string[] = files(
  "{sim,stories}/**/*",
  "gossip/{goals,pool}",
  "gateways/services",
  "homes/{backups,bucket-settings,changes,holders,migration,tables}",
  "homes/balancer/members",
  "control-plane/{campaign,quorum,watchers}",
  "replication/{copies,lost-sums}",
  "control/{autopilot-laws,machine}",
  "consensus/{driver-seeds,seeds}",
);

/** Other tests that use nothing of the machine, so that CI may give them the fastest Node. */
export const PURE: readonly string[] = files(
  "{control,homes,objects,control-plane,property}/**/*",
  "replication/!(large-leaves)",
  "gateways/{key-server,locks}",
  "wire/homes",
);
