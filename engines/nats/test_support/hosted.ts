/**
 * A NATS server as a company runs it: an account with limits, and a user with the rights that the manual lists.
 *
 * @module
 */
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { startServer } from "../../../tools/servers/server.ts";

const PAGE = readFileSync(new URL("../../../docs/reference/servers/nats.md", import.meta.url), "utf8");
const TABLE = /### Rights[^|]*([^#]*)/.exec(PAGE)![1]!;
const RIGHTS = Array.from(TABLE.matchAll(/`(.*?)`/g), ([, subject]) => subject!);

/** Options of {@link hostedNats}. */
export interface HostedOptions {
  /** Path of another build of the server. */
  readonly program?: string | undefined;
  /** The topics that the user may publish to. */
  readonly topics?: readonly string[];
  /** Subjects that the user may not publish to, although the manual lists them. */
  readonly deny?: readonly string[];
  /** More limits of the account. */
  readonly account?: object;
  /** The limits of the server. */
  readonly limits?: object;
}

/** Starts the server. `url` has the restricted user, while `adminUrl`, `streams` and `consumers` have all rights. */
export async function hostedNats(options: HostedOptions = {}) {
  const { program, topics = ["t"], deny = [], account, limits = { max_request_batch: 25 } } = options;
  const permissions = { publish: { allow: [...RIGHTS, ...topics], deny }, subscribe: ["_INBOX.>"] };
  const users = [{ user: "admin", password: "pw" }, { user: "app", password: "pw", permissions }];
  const jetstream = {
    max_file: 2 ** 31,
    max_mem: 0,
    max_bytes_required: true,
    max_ack_pending: 2_000,
    ...account,
  };
  const config = { max_pending: 2 ** 25, jetstream: { limits }, accounts: { shop: { jetstream, users } } };
  const server = await startServer("nats", {
    ...program && { program },
    args: ["-c", "nats.conf"],
    kind: {
      prepare: ({ folder }) => writeFileSync(join(folder, "nats.conf"), JSON.stringify(config, null, 1)),
    },
  });
  const admin = await connect({ servers: server.address, user: "admin", pass: "pw" });
  const { streams, consumers } = await jetstreamManager(admin);
  return {
    url: `nats://app:pw@${server.address}`,
    adminUrl: `nats://admin:pw@${server.address}`,
    /** Returns a set of the manual's rights. A right leaves the set when somebody uses it. */
    watchUnusedRights(): ReadonlySet<string> {
      const unused = new Set(RIGHTS);
      for (const right of RIGHTS) {
        admin.subscribe(right, {
          max: 1,
          callback: () => void unused.delete(right),
        });
      }
      return unused;
    },
    streams,
    consumers,
    async [Symbol.asyncDispose]() {
      await admin.close();
      await server[Symbol.asyncDispose]();
    },
  };
}
