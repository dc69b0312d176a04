/**
 * The HTTP API of a sidecar, through which programs in any language use the mesh.
 *
 * | path | does |
 * | --- | --- |
 * | `POST /SERVICE/METHOD` | calls |
 * | `POST /publish/TOPIC` | publishes |
 * | `GET /health` | checks the program |
 * | `POST /-/command` | runs a command of `muon`, for `--proxy_address` |
 * | `/rpc`, `/registry`, `/broker` | as Go Micro's sidecar |
 *
 * @module
 */

import { eventCredentials } from "../../runtime/events/credentials.ts";
import { redactCredentials } from "../../runtime/base/log/redact.ts";
import type { CommandService } from "../process/command_line.ts";
import { MuonError, type Peer, SILENT } from "../../mod.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { restErrorJson } from "../../web/rest/errors.ts";
import { checkHostAndOrigin, type EntryPointPolicy } from "../../web/rest/entry_checks.ts";
import { JSON_CODEC } from "../../web/rest/json.ts";
import { refuseRestRequest, RestServer, type RestTarget } from "../../web/rest/rest_server.ts";
import { Cors } from "../../runtime/base/http/cors.ts";
import type { BareAnswer, MessageSocket, RequestHead } from "../../runtime/base/http/host.ts";
import { responseOf } from "../../runtime/base/http/response.ts";
import type { IncomingCall } from "../../runtime/transport/transport.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import type { EndpointRecord, ServiceRecord } from "../../plugin.ts";
import type { Recheck } from "../../runtime/server/guard.ts";
import type { Catalog } from "../../web/gateway/catalog.ts";
import { CommandError, type EventPublisher } from "../cli/command.ts";
import { checkChangeAllowed, exposedMethod, type RemoteUser } from "../cli/remote_user.ts";
import { checkFields } from "../inspect/unknown_fields.ts";
import { COMMAND_PATH } from "../cli/proxy.ts";
import { findNode, findService } from "../cli/services.ts";
import {
  ANONYMOUS,
  type Called,
  type Caller,
  exposureFor,
  type Identify,
  identifyAndRemember,
  metadataOf,
} from "../../web/access/authorize.ts";
import { redactedError } from "../../runtime/base/model/outside_error.ts";
import { checkedSocket } from "../../web/access/checked_socket.ts";
import { createForwarder } from "../../web/gateway/forward.ts";
import { readRpc, type RpcRequest } from "../../web/handlers/rpc.ts";
import { createExposedMethod, type ExposedMethod } from "../../web/routing/routes.ts";
import { checkAuditTopic, encodeEventAccount, publishAs } from "../../web/access/publishing.ts";
import { serveCommand } from "./internal/commands.ts";
import {
  publishRaw,
  serveBrokerSocket,
  serveRegistryRequest,
  serveRegistrySocket,
} from "./internal/go_micro.ts";
import type { HealthCheck } from "./health.ts";
import { adaptForCallByName } from "../../web/routing/by_name.ts";
import { SchemaLoader } from "../../web/gateway/schemas.ts";

/** All the paths that a sidecar serves. */
export const SIDECAR_PATHS: readonly string[] = [
  "POST /SERVICE/METHOD",
  "POST /publish/TOPIC",
  "POST /rpc",
  `POST ${COMMAND_PATH}`,
  "GET, POST, DELETE /registry",
  "GET, POST /broker",
  "GET /health",
];

const ERROR_OPTIONS = { id: "muon.sidecar" };
/**
 * The name that a key or a rule must cover to allow anything other than calls and events: commands, the registry and
 * WebSockets.
 */
const SIDECAR_ACCESS_NAME = "muon.sidecar";
/** The scope that grants a token access to {@link SIDECAR_ACCESS_NAME} if no rules apply. */
const SIDECAR_ACCESS_SCOPE = "muon:sidecar";

/** The topic of an event that a client publishes, and the identity of its publisher. */
interface EventTarget extends RestTarget {
  readonly publisher: EventPublisher | undefined;
}

/** One client of the sidecar, and its permissions. */
interface SidecarClient {
  readonly remoteUser: RemoteUser;
  /** The request headers that are not copied into the call's metadata. */
  readonly without: readonly string[];
  /**
   * @throws {MuonError} If the client's key or the rules do not allow it to use a method, a topic or
   *   {@link SIDECAR_ACCESS_NAME}.
   */
  check(name: string, method?: EndpointRecord): void;
  /** Repeats the checks that the client has passed, against the current state of its key, its token and the rules. */
  readonly recheck?: Recheck;
}

/** Options of {@link SidecarServer}. */
export interface SidecarServerOptions {
  /** The service through which the sidecar calls methods and publishes events. */
  readonly service: CommandService;
  /** The services of the mesh. */
  readonly catalog: Catalog;
  /** The permissions that clients have as remote users. */
  readonly remoteUser: RemoteUser;
  /** Origins whose pages may call. */
  readonly origins: readonly string[];
  /** The request headers that are not copied into metadata, because they hold the sidecar's token. */
  readonly secretHeaders: readonly string[];
  /** Identifies the caller from the credentials of a request. @default {clients are not told apart} */
  readonly identify?: Identify | undefined;
  /** Whether publishing to an audit topic requires a key that names that topic. @default {false} */
  readonly guardsAudit?: boolean;
  /** Checks the health of the program, if the sidecar has one. */
  readonly check: HealthCheck | undefined;
}

/** Handles the requests that passed the guard. */
export class SidecarServer {
  readonly #options: SidecarServerOptions;
  readonly #policy: EntryPointPolicy;
  readonly #schemaLoader: SchemaLoader;
  /**
   * A cache of the called methods with their schemas. An entry is stale if its records were replaced, which happens
   * whenever a service changes.
   */
  readonly #methodCache = new WeakMap<
    EndpointRecord,
    { records: readonly ServiceRecord[]; target: ExposedMethod }
  >();
  readonly #callServer: RestServer<ExposedMethod>;
  readonly #events: RestServer<EventTarget>;

  constructor(options: SidecarServerOptions) {
    const { service: mesh, origins, remoteUser: { commandLine: { system: { clock } } } } = options;
    this.#options = options;
    this.#schemaLoader = new SchemaLoader(options.catalog, clock);
    // Accept any host name here, because the guard in front of this server already refuses foreign names.
    const cors = new Cors({
      origins,
      routesByHost: true,
      setting: "--sidecar_cors",
      methods: "GET, POST, DELETE",
    });
    this.#policy = { ...ERROR_OPTIONS, cors };
    this.#callServer = new RestServer({
      clock,
      limits: LIMITS,
      accept: createForwarder({
        mesh,
        log: SILENT,
        details: true,
        clock,
        checkInput: (input, method) => checkFields(input, this.#schemaLoader.completeInputOf(method)),
      }),
    });
    this.#events = new RestServer({
      clock,
      limits: LIMITS,
      accept: (call, { publisher }) => void this.#publishEvent(call, publisher),
    });
  }

  /** Responds to a request. */
  async fetch(request: Request, peer: Peer): Promise<Response> {
    const admissionResult = checkHostAndOrigin(request, this.#policy, { arrival: { peer } });
    if ("status" in admissionResult) return responseOf(admissionResult);
    const response = await this.#routeRequest(request, peer).catch((error) =>
      refuseRestRequest(request, errorForClient(error))
    );
    return responseOf({ ...response, headers: { ...admissionResult.headers, ...response.headers } });
  }

  /** Whether a WebSocket can be opened at a path. */
  takesSocket(path: string): boolean {
    const [pathWithoutQuery] = path.split("?", 1);
    const { remoteUser, identify } = this.#options;
    return pathWithoutQuery === "/registry" ||
      pathWithoutQuery === "/broker" && (remoteUser.mayMakeChanges || identify !== undefined);
  }

  /** Serves a WebSocket. */
  socket(socket: MessageSocket, _peer: Peer, head: RequestHead): void {
    if (this.#options.identify === undefined) {
      return this.#serveSocket(socket, head, this.#remoteUserOf(undefined));
    }
    this.#clientOf((name) => head.header(name)).then((client) => {
      client.check(SIDECAR_ACCESS_NAME);
      const { remoteUser, recheck } = client;
      this.#serveSocket(
        checkedSocket(socket, remoteUser.commandLine.system.clock, recheck!),
        head,
        remoteUser,
      );
    }).catch((error) => {
      socket.listen({ message() {}, drain() {}, close() {} });
      socket.send(utf8(`{"error":${restErrorJson(errorForClient(error))}}`));
      socket.close(1008);
    });
  }

  #serveSocket(socket: MessageSocket, head: RequestHead, guest: RemoteUser): void {
    const { registry, broker } = this.#options.service;
    const { pathname, searchParams: query } = new URL(head.path, "http://sidecar");
    if (pathname === "/registry") serveRegistrySocket(socket, { registry, query });
    else {
      checkChangeAllowed(guest, "A WebSocket at /broker");
      const { keep } = this.#options.service.use(eventCredentials);
      serveBrokerSocket(socket, {
        broker,
        query,
        keep,
        publisher: guest.publisher,
        contentType: head.header("content-type") ?? "text/plain",
      });
    }
  }

  /** Waits for the running calls to end. When the signal is aborted, ends the streams that are still open. */
  async drain(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#callServer.drain(signal), this.#events.drain(signal)]);
  }

  #remoteUserOf(caller: Caller | undefined): RemoteUser {
    const { remoteUser, guardsAudit } = this.#options;
    if (caller === undefined && !guardsAudit) return remoteUser;
    const account = caller?.account;
    return {
      ...remoteUser,
      publisher: {
        account: encodeEventAccount(account),
        checkMayPublish: (topic) => checkAuditTopic(topic, account),
      },
    };
  }

  async #clientOf(header: (name: string) => string | null): Promise<SidecarClient> {
    const { identify, secretHeaders } = this.#options;
    if (identify === undefined) {
      return { remoteUser: this.#remoteUserOf(undefined), without: secretHeaders, check() {} };
    }
    const { caller, current } = await identifyAndRemember(identify, header);
    const remoteUser = this.#remoteUserOf(caller);
    const metadata = metadataOf(caller, header("authorization"));
    const checkedCalls: Called[] = [];
    return {
      remoteUser: {
        ...remoteUser,
        exposure: exposureFor(caller, remoteUser.exposure),
        metadata,
        onCall: (calledMethod) => checkedCalls.push(calledMethod),
      },
      without: caller.account.secrets ?? [],
      check(name, method = { name: "", request: null, response: null, metadata: {} }) {
        const calledMethod = { record: { name }, method };
        checkCaller(caller, calledMethod);
        checkedCalls.push(calledMethod);
      },
      async recheck() {
        const currentCaller = await current();
        for (const calledMethod of checkedCalls) checkCaller(currentCaller, calledMethod);
      },
    };
  }

  async #routeRequest(request: Request, peer: Peer): Promise<BareAnswer> {
    const { service, check } = this.#options;
    const { method } = request;
    const { pathname: path, searchParams: query } = new URL(request.url);
    const client = await this.#clientOf((name) => request.headers.get(name));
    const { remoteUser, without } = client;
    switch (`${method} ${path}`) {
      case "GET /health": {
        const problem = await check?.();
        if (problem !== undefined) throw new MuonError("unavailable", problem, ERROR_OPTIONS);
        return { status: 200, headers: {}, body: null };
      }
      case `POST ${COMMAND_PATH}`:
        client.check(SIDECAR_ACCESS_NAME);
        return await serveCommand(request, remoteUser, client.recheck);
      case "POST /rpc":
        return await this.#callMethod(request, { peer, client, ...await readRpc(request) });
      case "POST /broker":
        checkChangeAllowed(remoteUser, "Publishing");
        client.check(query.get("topic") ?? "");
        return await publishRaw(request, { service, query, without, publisher: remoteUser.publisher });
      case "GET /registry":
      case "POST /registry":
      case "DELETE /registry":
        client.check(SIDECAR_ACCESS_NAME);
        if (method !== "GET") checkChangeAllowed(remoteUser, "Changing the registry");
        return await serveRegistryRequest(request, {
          registry: await remoteUser.commandLine.registry(),
          query,
        });
    }
    const [, firstSegment, secondSegment] = /^\/([^/]+)\/([^/]+)$/.exec(path)?.map(decodeURIComponent) ?? [];
    if (method !== "POST" || firstSegment === undefined || secondSegment === undefined) {
      const detail = `nothing is served at ${method} ${
        path.slice(0, 200)
      }: use POST /SERVICE/METHOD or POST /publish/TOPIC`;
      throw new MuonError("not_found", detail, ERROR_OPTIONS);
    }
    if (firstSegment !== "publish") {
      return await this.#callMethod(request, {
        peer,
        client,
        service: firstSegment,
        endpoint: secondSegment,
      });
    }
    checkChangeAllowed(remoteUser, "Publishing");
    client.check(secondSegment);
    const { publisher } = remoteUser;
    publisher?.checkMayPublish(secondSegment);
    const target = { service: "", endpoint: secondSegment, input: {}, publisher };
    return await this.#events.respond(request, {
      peer,
      match: { target, parameters: {} },
      without,
      metadata: remoteUser.metadata,
    });
  }

  async #callMethod(
    request: Request,
    { peer, client, service, endpoint, input, address }: RpcRequest & {
      readonly peer: Peer;
      readonly client: SidecarClient;
    },
  ): Promise<BareAnswer> {
    const { catalog, remoteUser, service: { registry } } = this.#options;
    const { without, remoteUser: { metadata } } = client;
    const catalogRecords = catalog.recordsOf(service);
    // Query the registry if the catalog lacks the service, because the service may have started a moment ago.
    const records = catalogRecords.length > 0
      ? catalogRecords
      : await findService(registry, service).catch((error) => {
        throw error instanceof CommandError
          ? new MuonError("unavailable", error.message, ERROR_OPTIONS)
          : error;
      });
    const record = exposedMethod(remoteUser, { records, method: endpoint });
    client.check(records.at(-1)!.name, record);
    const method = this.#withSchemas(record, records);
    // Accept only the address of a registered node, because clients must not reach other hosts through the sidecar.
    const node = address === undefined ? undefined : findNode(records, address);
    const nodeVersion = node && method.versions!.find((version) => version.record.nodes.includes(node));
    const target = adaptForCallByName(
      await this.#schemaLoader.choose(nodeVersion ?? method, node),
      "program",
    );
    return await this.#callServer.respond(request, {
      peer,
      match: { target: { ...target, ...node && { node }, recheck: client.recheck }, parameters: {} },
      input,
      without,
      metadata,
    });
  }

  #withSchemas(method: EndpointRecord, records: readonly ServiceRecord[]): ExposedMethod {
    const cachedMethod = this.#methodCache.get(method);
    if (
      cachedMethod?.records.length === records.length &&
      cachedMethod.records.every((record, at) => record === records[at])
    ) {
      return cachedMethod.target;
    }
    const versions: ExposedMethod[] = [];
    for (const record of records) {
      const versionEndpoint = record.endpoints.find(({ name }) => name === method.name);
      if (versionEndpoint !== undefined) createExposedMethod(record, versionEndpoint, versions);
    }
    const target = versions.at(-1) ?? createExposedMethod(records.at(-1)!, method);
    // Load schemas only for methods that declare one. Programs in other languages must not get requests that they do
    // not understand.
    if (method.metadata.schema !== undefined) this.#schemaLoader.load([target]);
    this.#methodCache.set(method, { records, target });
    return target;
  }

  async #publishEvent(call: IncomingCall, publisher: EventPublisher | undefined): Promise<void> {
    const { head: { endpoint: topic, metadata }, body, signal } = call;
    try {
      const event = JSON_CODEC.decode(body!) ?? {};
      const { service } = this.#options;
      const publication = { topic, event, metadata, signal };
      const { id, accepted } = await publishAs(service, publisher?.account, publication);
      call.reply(JSON_CODEC.encode({ id, accepted }));
    } catch (error) {
      call.fail(errorForClient(error));
    }
  }
}

function checkCaller(caller: Caller, calledMethod: Called): void {
  const refusal = caller.refusal(calledMethod);
  if (refusal !== undefined) throw refusal;
  if (calledMethod.record.name === SIDECAR_ACCESS_NAME) checkSidecarAccess(caller);
}

/**
 * Checks that a caller may use commands, the registry and WebSockets. A valid token alone is not enough to read all
 * logs and events, because an issuer also gives tokens to customers.
 */
function checkSidecarAccess({ account, key, needsRules }: Caller): void {
  const isKey = key !== undefined && account.claims === undefined;
  if (needsRules || isKey || account.scopes?.includes(SIDECAR_ACCESS_SCOPE)) return;
  throw new MuonError(
    account === ANONYMOUS ? "unauthenticated" : "permission_denied",
    `commands, /registry and WebSockets need a token with the scope ${SIDECAR_ACCESS_SCOPE}, a key alone, ` +
      `or a rule for ${SIDECAR_ACCESS_NAME} with --sidecar_rules`,
    ERROR_OPTIONS,
  );
}

/**
 * Converts an error to the `MuonError` that the client receives. A `TypeError` or a `RangeError` becomes
 * `invalid_argument`, because muon throws these for invalid values.
 */
function errorForClient(error: unknown): MuonError {
  if (error instanceof CommandError) {
    return new MuonError(error.status, redactCredentials(`${error.message} (${error.next})`), ERROR_OPTIONS);
  }
  const isInvalidValue = error instanceof TypeError || error instanceof RangeError ||
    error instanceof URIError;
  return isInvalidValue
    ? new MuonError("invalid_argument", redactCredentials(error.message), ERROR_OPTIONS)
    : redactedError(error);
}
