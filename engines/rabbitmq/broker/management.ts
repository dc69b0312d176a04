/**
 * Reads settings that AMQP does not expose from RabbitMQ's management API.
 *
 * @module
 */

import {
  type Address,
  type AddressFormat,
  parseAddress,
} from "../../../runtime/base/system/server_address.ts";
import type { EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { HttpCluster, type HttpClusterOptions, type HttpResponse } from "../../shared/http.ts";
import { toBase64, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { QueueSettings } from "./policies.ts";

const ADDRESS_FORMAT: AddressFormat = {
  engine: "RabbitMQ's management API",
  usage: "http://host:port or https://host:port",
  port: 15_672,
  schemes: { http: { secure: false, port: 80 }, https: { secure: true, port: 443 } },
  urls: true,
  path: /^[\w./-]+$/,
};

const REQUESTED_COLUMNS =
  "type,durable,auto_delete,arguments,policy,operator_policy,effective_policy_definition";

/** A read-only client for the management API at the address in `?management=`. */
export class RabbitManagementApi {
  readonly #cluster: HttpCluster;
  readonly #apiPath: string;
  readonly #vhost: string;
  readonly #authorization: string;

  /**
   * @param broker The broker's address. Its login is used, unless the URL in `?management=` has its own login.
   * @throws {TypeError} If the URL in `?management=` is invalid, or would send a password without TLS although the
   *   broker uses TLS.
   */
  constructor(broker: Address, options: Pick<HttpClusterOptions, "fetch" | "clock">) {
    const apiAddress = parseAddress(broker.options.get("management")!, ADDRESS_FORMAT);
    if (broker.secure && !apiAddress.servers.every(({ secure }) => secure)) {
      throw new TypeError("With amqps://, ?management= must begin with https://, as it gets a password");
    }
    const { user, password } = apiAddress.user === "" ? broker : apiAddress;
    this.#authorization = `Basic ${toBase64(utf8(user === "" ? "guest:guest" : `${user}:${password}`))}`;
    this.#apiPath = `/${apiAddress.path}/api`.replace(/\/+/g, "/");
    this.#vhost = encodeURIComponent(broker.path || "/");
    this.#cluster = new HttpCluster({
      ...options,
      engine: "RabbitMQ",
      servers: apiAddress.servers,
      ping: "/",
      judge: classifyResponse,
    });
  }

  /** Returns the settings of a queue, or `undefined` if there is no such queue. */
  queue(name: string): Promise<QueueSettings | undefined> {
    return this.#get("queues", name);
  }

  /** Returns the type of an exchange, or `undefined` if there is no such exchange. */
  async exchangeType(name: string): Promise<string | undefined> {
    return (await this.#get("exchanges", name))?.type;
  }

  async #get(kind: "queues" | "exchanges", name: string): Promise<QueueSettings | undefined> {
    const { status, text } = await this.#cluster.read({
      path: `${this.#apiPath}/${kind}/${this.#vhost}/${
        encodeURIComponent(name)
      }?columns=${REQUESTED_COLUMNS}`,
      headers: { authorization: this.#authorization },
    });
    return status === 404 ? undefined : Object(JSON.parse(text));
  }
}

function classifyResponse({ status }: HttpResponse): readonly [EngineFailure, string] | undefined {
  if (status === 200 || status === 404) return undefined;
  if (status !== 401 && status !== 403) return ["unreachable", `it responds with status ${status}`];
  return ["denied", 'it refuses the account: check the password, and give the user the tag "management"'];
}
