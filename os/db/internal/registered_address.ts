/**
 * Builds the URL of a database from its nodes in the registry.
 *
 * A record says only where the database is and which engine it has, and the process decides whether to trust it.
 * Otherwise anyone who may register could name their own server, and would receive the password and the data.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { DATABASE_RECORD_PREFIX } from "../../../runtime/base/model/record/foreign_nodes.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import type { ResourceContext } from "../../../runtime/base/model/resource.ts";

/** The built-in stores that have no server of their own. A registry record must not choose any of them. */
const STORES_WITHOUT_SERVER: readonly string[] = ["memory", "sqlite", "muon", "registry"];

const hasCaFile = (options: URLSearchParams): boolean => Boolean(options.get("ca"));
const hasMysqlCaFile = (options: URLSearchParams): boolean => Boolean(options.get("ssl-ca"));
/**
 * For each engine, tests whether the URL options make it verify the server's certificate against a CA file. The
 * system's certificate authorities do not count, because they certify anybody's host. Neither do the authorities of the
 * services.
 */
const VERIFIES_CERTIFICATE: Readonly<Record<string, (options: URLSearchParams) => boolean>> = {
  postgres: (options) =>
    /^verify-(ca|full)$/.test(options.get("sslmode") ?? "") &&
    !["", "system"].includes(options.get("sslrootcert") ?? ""),
  mysql: hasMysqlCaFile,
  mariadb: hasMysqlCaFile,
  cassandra: hasCaFile,
  elasticsearch: hasCaFile,
  opensearch: hasCaFile,
};

const ADDRESS_PATTERN = /^(?:([^/?#]*)@)?([\w.-]+)(?:\/([^?#@]*))?(?:\?([^#]*))?$/;
const NODE_ADDRESS_PATTERN = /^([\w.-]+|\[[\da-f:.]+\]):(\d{1,5})$/;
const TRUSTED_HOST_PATTERN = /^(\*|(?:\*\.)?[\w.-]+|(?:\d+\.){1,3}\*|\[[\da-f:.]+\])(?::(\d{1,5}))?$/;

/** A node of a database. */
export interface DbNode {
  /** The name of the database engine, such as `postgres`. */
  readonly driver: string;
  /** The address of the node, as `host:port`. */
  readonly address: string;
}

/** The parsed address of `--db registry:…`, with the settings that say which nodes to trust. */
export class RegisteredDbAddress {
  /** The name of the database's record in the registry. */
  readonly service: string;
  readonly #login: string;
  /** The end of the database's URL: the path and the query. */
  readonly #pathAndQuery: string;
  readonly #options: URLSearchParams;
  readonly #trustedHosts: readonly string[];
  readonly #allowedDrivers: readonly string[];

  /**
   * @param from `builtIn`: the names of the built-in stores.
   * @throws {TypeError} If the address or the setting `db_hosts` is invalid.
   */
  constructor(
    address: string,
    { setting, builtIn }: Pick<ResourceContext, "setting"> & { readonly builtIn: readonly string[] },
  ) {
    const [, login, name, path = name, query = ""] = ADDRESS_PATTERN.exec(address) ?? [];
    if (name === undefined) {
      throw new TypeError(
        "A database in the registry must be registry:NAME, or registry://user:password@NAME/database?options",
      );
    }
    this.service = DATABASE_RECORD_PREFIX + name;
    const loginFromSettings = [setting("db_user", ""), setting("db_password", "")].map(encodeURIComponent)
      .join(":");
    this.#login = login ?? loginFromSettings.replace(/:$/, "");
    const forwardedQuery = query.split("&").filter((option) => !/^(driver=|$)/.test(option)).join("&");
    this.#pathAndQuery = `/${path}${forwardedQuery && `?${forwardedQuery}`}`;
    this.#options = new URLSearchParams(query);
    const driver = this.#options.get("driver");
    this.#allowedDrivers = (driver === null ? builtIn : [driver]).filter((candidate) =>
      !STORES_WITHOUT_SERVER.includes(candidate)
    );
    this.#trustedHosts = setting("db_hosts", "").toLowerCase().split(/[\s,]+/).filter((host) => host !== "");
    const invalidHost = this.#trustedHosts.find((host) => !TRUSTED_HOST_PATTERN.test(host));
    if (invalidHost !== undefined) {
      throw new TypeError(
        `The setting db_hosts must list hosts, as db1:3306,*.db.internal,10.0.3.*: current value has "${invalidHost}"`,
      );
    }
    if (
      this.#trustedHosts.length === 0 &&
      !this.#allowedDrivers.some((candidate) => this.#verifiesCertificate(candidate))
    ) {
      throw new TypeError(
        `Anyone who can register ${this.service} would get the password and the data. List the hosts that you trust, ` +
          "as in --setting db_hosts=db1:3306,db2:3306, or name the authority of their certificates, as in ?ssl-ca=FILE",
      );
    }
  }

  /** Returns the nodes that may be used, sorted, and the reason for each node that may not. */
  nodesIn(records: readonly ServiceRecord[]): { readonly nodes: DbNode[]; readonly refusals: string[] } {
    const [nodes, refusals] = [new Map<string, DbNode>(), [] as string[]];
    for (const record of records) {
      for (const { address, metadata } of record.nodes) {
        const node = {
          address: address.toLowerCase(),
          driver: metadata.driver ?? record.metadata.driver ?? "",
        };
        const problem = this.#problemOf(node);
        if (problem === undefined) nodes.set(`${node.address} ${node.driver}`, node);
        else refusals.push(`the node ${JSON.stringify(address)} ${problem}`);
      }
    }
    return { nodes: [...nodes.keys()].sort().map((id) => nodes.get(id)!), refusals };
  }

  /**
   * Returns the URL of the store that runs on these nodes.
   *
   * @throws {MuonError} `failed_precondition`, if the nodes have different engines.
   */
  urlOf(nodes: readonly DbNode[]): string {
    const drivers = [...new Set(nodes.map(({ driver }) => driver))];
    if (drivers.length > 1) throw this.refusal(`its nodes have different drivers: ${drivers.join(", ")}`);
    const servers = nodes.map(({ address }) => address).join();
    return `${drivers[0]}://${this.#login && `${this.#login}@`}${servers}${this.#pathAndQuery}`;
  }

  /** Returns the error for a record that cannot be used. */
  refusal(reason: string): MuonError {
    return new MuonError("failed_precondition", `Cannot use the database ${this.service}: ${reason}`, {
      id: "muon.db",
    });
  }

  #problemOf({ driver, address }: DbNode): string | undefined {
    const [, host, port] = NODE_ADDRESS_PATTERN.exec(address) ?? [];
    if (host === undefined) return "has no address of the form host:port";
    // Accept only the allowed drivers, because any other name could be a file or a package, which would then be loaded.
    if (!this.#allowedDrivers.includes(driver)) {
      return `has the driver ${JSON.stringify(driver)}; its metadata must name one of: ${
        this.#allowedDrivers.join(", ")
      }`;
    }
    if (this.#trustedHosts.length === 0) {
      return this.#verifiesCertificate(driver)
        ? undefined
        : `has the driver ${driver}, for which no authority is named`;
    }
    return this.#trustedHosts.some((allowed) => matchesTrustedHost(allowed, host, port!))
      ? undefined
      : "is not in db_hosts";
  }

  #verifiesCertificate(driver: string): boolean {
    return Object.hasOwn(VERIFIES_CERTIFICATE, driver) && VERIFIES_CERTIFICATE[driver]!(this.#options);
  }
}

function matchesTrustedHost(allowed: string, host: string, port: string): boolean {
  const [, pattern = "", allowedPort = port] = TRUSTED_HOST_PATTERN.exec(allowed)!;
  if (allowedPort !== port) return false;
  if (pattern.startsWith("*")) return host.endsWith(pattern.slice(1));
  // Require a real IPv4 address, because a host name may begin like an address: 10.0.3.example.com.
  if (pattern.endsWith("*")) return host.startsWith(pattern.slice(0, -1)) && /^\d+(\.\d+){3}$/.test(host);
  return host === pattern;
}
