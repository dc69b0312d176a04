/** The tests of each feature pass with the oldest version of its package that muon promises. */
// test: once
// test: posix
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { FLOORS } from "../support/drivers.ts";
import { assertPassWith } from "../support/other_version.ts";

const NATS = ["transport-node", "nats-core", "jetstream", "kv"].map((name) => `@nats-io/${name}`);
const CODECS = ["runtime/codec/packages_test", "go_micro/bson_rpc_codec_test", "runtime/values/values_test"];
/** The other tests of the store need git's history, which the copy of the sources lacks. */
const POSTGRES_STORE = ["compound_index", "growth", "postgres", "running_searches", "watch", "writer"]
  .map((name) => `engines/postgres/store/${name}_test`);

/** The packages, the tests that use them, and their server. */
const SUITES = [
  [["bson", "@msgpack/msgpack"], CODECS],
  [["@bufbuild/protobuf"], ["interop/protobuf/internal/"]],
  [["croner"], ["os/sync/every_test"]],
  [["jose"], ["os/auth/jwt_test", "os/auth/oidc_test", "os/auth/authenticator_test"]],
  [["yaml", "smol-toml"], ["os/config/config_test", "os/config/internal/conversions_test"]],
  [["ioredis"], ["engines/redis/"], "redis"],
  [["postgres"], [...POSTGRES_STORE, "engines/postgres/broker/"], "postgres"],
  [["mysql2"], ["engines/mysql/store/"], "mariadb"],
  [NATS, ["engines/nats/"], "nats"],
];

for (const [packages, files, server] of SUITES) {
  const versions = Object.fromEntries(packages.map((name) => [name, FLOORS[name][0]]));
  const title = packages.map((name) => `${name} ${versions[name]}`).join(", ");
  test(
    `the tests pass with ${title}`,
    { skip: server !== undefined && without(server) },
    () => assertPassWith(versions, files),
  );
}
