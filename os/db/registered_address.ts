/**
 * Makes the URL of a database from its nodes in the registry.
 *
 * Anyone who may register could name a server of their own, and would get the password and the data. So a record says only
 * where the database is and which engine it has, and the process decides whether it trusts that.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { DATABASES } from "../../runtime/model/record/foreign_nodes.ts";
import type { ServiceRecord } from "../../runtime/model/record/record.ts";
import type { ResourceContext } from "../../runtime/model/resource.ts";

/** The built-in stores that have no server of their own. No record may choose one. */
const WITHOUT_SERVER: readonly string[] = ["memory", "sqlite", "muon", "registry"];

const hasAuthority = (options: URLSearchParams): boolean => Boolean(options.get("ca"));
const hasMysqlAuthority = (options: URLSearchParams): boolean => Boolean(options.get("ssl-ca"));
/**
 * Whether the options of an engine make it check the server's certificate against a file. The system's authorities do not
 * count, as they certify anybody's host, and neither do those of the services.
 */
const VERIFIES: Readonly<Record<string, (options: URLSearchParams) => boolean>> = {
  postgres: (options) =>
    /^verify-(ca|full)$/.test(options.get("sslmode") ?? "") &&
    !["", "system"].includes(options.get("sslrootcert") ?? ""),
  mysql: hasMysqlAuthority,
  mariadb: hasMysqlAuthority,
  cassandra: hasAuthority,
  elasticsearch: hasAuthority,
  opensearch: hasAuthority,
};

const ADDRESS = /^(?:([^/?#]*)@)?([\w.-]+)(?:\/([^?#@]*))?(?:\?([^#]*))?$/;
const NODE = /^([\w.-]+|\[[\da-f:.]+\]):(\d{1,5})$/;
const HOST = /^(\*|(?:\*\.)?[\w.-]+|(?:\d+\.){1,3}\*|\[[\da-f:.]+\])(?::(\d{1,5}))?$/;

/** A node of a database. */
export interface DbNode {
  /** The engine. */
  readonly driver: string;
  /** `host:port`. */
  readonly address: string;
}

/** What `--db registry:…` and the settings say. */
export class RegisteredAddress {
  /** Name of the record. */
  readonly service: string;
  readonly #login: string;
  /** The path and the options. */
  readonly #rest: string;
  readonly #options: URLSearchParams;
  readonly #hosts: readonly string[];
  readonly #drivers: readonly string[];

  /**
   * @param from `builtIn`: the names of the built-in stores.
   * @throws {TypeError} If the address or the setting `db_hosts` is invalid.
   */
  constructor(
    address: string,
    { setting, builtIn }: Pick<ResourceContext, "setting"> & { readonly builtIn: readonly string[] },
  ) {
    const [, login, name, path = name, query = ""] = ADDRESS.exec(address) ?? [];
    if (name === undefined) {
      throw new TypeError(
        "A database in the registry must be registry:NAME, or registry://user:password@NAME/database?options",
      );
    }
    this.service = DATABASES + name;
    const own = [setting("db_user", ""), setting("db_password", "")].map(encodeURIComponent).join(":");
    this.#login = login ?? own.replace(/:$/, "");
    const passed = query.split("&").filter((option) => !/^(driver=|$)/.test(option)).join("&");
    this.#rest = `/${path}${passed && `?${passed}`}`;
    this.#options = new URLSearchParams(query);
    const driver = this.#options.get("driver");
    this.#drivers = (driver === null ? builtIn : [driver]).filter((one) => !WITHOUT_SERVER.includes(one));
    this.#hosts = setting("db_hosts", "").toLowerCase().split(/[\s,]+/).filter((host) => host !== "");
    const wrong = this.#hosts.find((host) => !HOST.test(host));
    if (wrong !== undefined) {
      throw new TypeError(
        `The setting db_hosts must list hosts, as db1:3306,*.db.internal,10.0.3.*: current value has "${wrong}"`,
      );
    }
    if (this.#hosts.length === 0 && !this.#drivers.some((one) => this.#verifies(one))) {
      throw new TypeError(
        `Anyone who can register ${this.service} would get the password and the data. List the hosts that you trust, ` +
          "as in --setting db_hosts=db1:3306,db2:3306, or name the authority of their certificates, as in ?ssl-ca=FILE",
      );
    }
  }

  /** Returns the nodes that may be used, sorted, and why the others may not. */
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
   * Returns the URL of a store on some nodes.
   *
   * @throws {MuonError} `failed_precondition`, if they have different engines.
   */
  urlOf(nodes: readonly DbNode[]): string {
    const drivers = [...new Set(nodes.map(({ driver }) => driver))];
    if (drivers.length > 1) throw this.refusal(`its nodes have different drivers: ${drivers.join(", ")}`);
    const servers = nodes.map(({ address }) => address).join();
    return `${drivers[0]}://${this.#login && `${this.#login}@`}${servers}${this.#rest}`;
  }

  /** Returns the error for a record that cannot be used. */
  refusal(reason: string): MuonError {
    return new MuonError("failed_precondition", `Cannot use the database ${this.service}: ${reason}`, {
      id: "muon.db",
    });
  }

  #problemOf({ driver, address }: DbNode): string | undefined {
    const [, host, port] = NODE.exec(address) ?? [];
    if (host === undefined) return "has no address of the form host:port";
    // Any other name could be that of a file or a package, which would be loaded.
    if (!this.#drivers.includes(driver)) {
      return `has the driver ${JSON.stringify(driver)}; its metadata must name one of: ${
        this.#drivers.join(", ")
      }`;
    }
    if (this.#hosts.length === 0) {
      return this.#verifies(driver) ? undefined : `has the driver ${driver}, for which no authority is named`;
    }
    return this.#hosts.some((allowed) => allows(allowed, host, port!)) ? undefined : "is not in db_hosts";
  }

  #verifies(driver: string): boolean {
    return Object.hasOwn(VERIFIES, driver) && VERIFIES[driver]!(this.#options);
  }
}

function allows(allowed: string, host: string, port: string): boolean {
  const [, pattern = "", only = port] = HOST.exec(allowed)!;
  if (only !== port) return false;
  if (pattern.startsWith("*")) return host.endsWith(pattern.slice(1));
  // A name may begin as an address does: 10.0.3.example.com.
  if (pattern.endsWith("*")) return host.startsWith(pattern.slice(0, -1)) && /^\d+(\.\d+){3}$/.test(host);
  return host === pattern;
}
