// test: very heavy
// test: once
/** A store or a broker that is down at the start, or refuses the login. The long test has the other servers. */
import { psql } from "../../../tools/servers/postgres.ts";
import { testOutages } from "../../support/server_outages.ts";

const wrongPassword = (url) => url.replace(":s3cret@", ":wrong@");

testOutages([
  {
    server: "postgres",
    prepare: (server) => psql(server, "CREATE ROLE locked NOLOGIN"),
    parts: ["store", "broker"],
    urls: ({ url }) => ({ store: url, broker: url }),
    withWrongLogin: (url) => url.replace("postgres@", "locked@"),
  },
  {
    server: "redis",
    start: { args: ["--requirepass", "s3cret"] },
    parts: ["store", "broker"],
    urls: ({ address }) => ({ store: `redis://:s3cret@${address}`, broker: `redis://:s3cret@${address}` }),
    withWrongLogin: wrongPassword,
  },
  {
    server: "nats",
    start: { args: ["--user", "ann", "--pass", "s3cret"] },
    parts: ["store", "nats", "jetstream"],
    urls: ({ address }) => ({
      store: `nats://ann:s3cret@${address}`,
      nats: `nats://ann:s3cret@${address}`,
      jetstream: `jetstream://ann:s3cret@${address}`,
    }),
    withWrongLogin: wrongPassword,
  },
  {
    server: "mariadb",
    parts: ["store"],
    urls: ({ url }) => ({ store: url }),
    withWrongLogin: (url) => url.replace("root@", "root:wrong@"),
  },
]);
