/**
 * What the pages with figures show of the results, and how they explain them.
 *
 * @module
 */
import { METHOD_COUNTS, withMethods } from "./app_start/question.ts";
import { REQUESTS, SHOPS } from "./application/question.ts";
import { DELETING_STORES, SELECTIONS } from "./deletions/question.ts";
import { LIST_STORES, SIZES, SQL_STORES } from "./lists/question.ts";
import type { Page, Row, Section, Table } from "./page.ts";
import type { Who } from "./question.ts";
import { SERVERS } from "./rest/question.ts";
import { TYPES } from "./types/question.ts";
import { GO, LIMITS, MUON } from "./unary/question.ts";

const INTRODUCTION = `# Performance

This page compares muon with other libraries, and with bare code that does the same work. In a clone,
\`deno task bench --write\` measures all figures and writes this page in about three hours. The folder \`bench\` has
the programs, the goals, and the figures for stores, discovery, the compiler and network faults.

The server and the client run in separate processes, and the client checks every response. muon's log is off. Unless the text says otherwise,
each process has its own core. The compared programs take turns for several rounds, and each figure is the median of those rounds. The ratio in parentheses
is the figure divided by the table's first row, unless the text names another comparison. Rely on the ratios, because
times differ between machines and runs. A dash means that the program does not run there, or was not measured.`;

const OWN: Who = { kind: "muon" };
const BARE: Who = { kind: "limit" };
const PEER: Who = { kind: "peer" };

/** Returns rows of one question and measure: for each title, the variant and what it is compared with. */
function rows(
  question: string,
  measure: string,
  variants: Readonly<Record<string, readonly [of: Who, by?: Who]>>,
): Row[] {
  return Object.entries(variants).map(([title, [of, by]]) => ({ title, question, measure, of, by }));
}

/** Returns a row for each variant, compared with the first. */
function beside(question: string, measure: string, variants: Readonly<Record<string, Who>>): Row[] {
  const [first] = Object.values(variants);
  return Object.entries(variants).map(([title, of]) => (
    { title, question, measure, of, by: of === first ? undefined : first }
  ));
}

/** Returns a row for each engine of a group of questions: muon, compared with the bare client. */
function engines(group: string, measure: string, titles: Readonly<Record<string, string>>): Row[] {
  return Object.entries(titles).flatMap(([engine, title]) =>
    rows(`${group}_${engine}`, measure, { [title]: [OWN, BARE] })
  );
}

/** Returns a row for each question about a workload: muon, compared with the cheapest peer. */
function workloads(titles: Readonly<Record<string, string>>): Row[] {
  return Object.entries(titles).map(([question, title]) => (
    { title, question, measure: "cpu", of: OWN, by: PEER, namesBest: true }
  ));
}

const DATA_HEAD = "muon's CPU for a call, µs";

const data: Section = {
  title: "Calls with real data",
  tables: [{
    text:
      `muon with its defaults, compared with the cheapest of NestJS over TCP, Moleculer over TCP and Hono over HTTP. All run the
same handlers, and check input and output with the same zod schemas. The figure is the CPU time of all processes, which share
one core. 16 calls run at a time, unless a row says otherwise.

The peers cache every verified token, and create a span in the client and a span in the server. All trace with OpenTelemetry's
context manager and batches. The peers' clients get dates as text, and muon's client gets \`Date\`s. Hono's gateway passes the
service's bytes on. The gateway of NestJS and Moleculer is Hono with their client. The three rows of the greeter, of the order
and of the page each take turns in one run. The peers send JSON, which has no type for bytes.`,
    head: DATA_HEAD,
    rows: [
      ...workloads({
        workload_hello: "the greeter, 64 at a time",
        workload_token: "the greeter with `allow`, 200 users",
        workload_users: "the same with 20,000 users",
        workload_order: "an order, 1 kB each way",
        workload_alone: "the order, one at a time",
        workload_traced: "the order, sampled by OpenTelemetry",
        workload_page: "a page of 50 rows with dates, 19 kB",
        workload_text: "the page, with dates as text",
        workload_gateway: "the page, through `muon api`",
        workload_rows: "5,000 rows, one call at a time",
        shapes_unicode: "50 rows of non-ASCII text",
        shapes_keys: "100 rows with differing keys",
        shapes_tree: "a tree that is 18 nodes deep",
        shapes_series: "1,000 points of a time series",
      }),
      ...rows("shapes_bytes", "cpu", { "1 MB of bytes, one call at a time": [OWN] }),
    ],
  }, {
    text:
      `Public data from npm, with schemas that check only the top level, so that the encoding is most of the cost. muon was
tuned on the first three sets, and not on the others. \`bench/README.md\` names the sources.`,
    head: DATA_HEAD,
    rows: workloads({
      documents_webhooks: "GitHub's webhook payloads",
      documents_countries: "ten countries, in many scripts",
      documents_versions: "19 maps whose keys are version numbers",
      documents_emoji: "40 emoji with Japanese labels",
      documents_browsers: "browser support of an HTML element",
      documents_licences: "a licence with its text",
      documents_map: "a world map in TopoJSON, one at a time",
    }),
  }],
};

/** The rows that compare a request to a whole application with the same request to its peer. */
export const APPLICATION_ROWS: readonly Row[] = Object.entries(REQUESTS).flatMap(([measure, { title }]) =>
  rows("application", measure, { [title]: [SHOPS.muon, SHOPS.peer] })
);

const application: Section = {
  title: "A whole application",
  tables: [{
    text:
      `A shop with logins, \`server: "native"\` and 300,000 orders in PostgreSQL, compared with one on Hono, Drizzle's prepared queries and
pg-boss. The figure is the CPU time of the shop and its database, which share
one core. \`bench/README.md\` has the indexes, the load and the method.`,
    head: "muon's CPU for a request, µs",
    rows: APPLICATION_ROWS,
  }],
};

/** Returns a row for each question about a site: one of muon's servers, compared with Hono. */
function site(of: string, titles: Readonly<Record<string, string>>): Row[] {
  return Object.entries(titles).flatMap(([question, title]) =>
    rows(`rest_${question}`, "server", { [title]: [of, SERVERS.hono] })
  );
}

const rest: Table = {
  text:
    `Browsers' requests from a proxy, with varying paths and headers and one \`OPTIONS\` in 50, compared with Hono on the runtime's own server.
All run \`requestId\` and \`secureHeaders\` on Hono 5, and check a method's input and output with zod. No tracer runs. On Node, \`server: "native"\` has no effect.
oRPC has no deadline or overload control, and its responses lose \`X-Request-Id\`.`,
  head: "the server's CPU for a request, µs",
  rows: [
    ...site(SERVERS.port, {
      middleware_get: "the default server: `GET` of a method",
      middleware_post: "the default server: `POST` of 1 kB",
    }),
    ...site(SERVERS.native, {
      middleware_get: '`server: "native"`: `GET` of a method',
      middleware_query: '`server: "native"`: `GET` with a query of three fields',
      middleware_post: '`server: "native"`: `POST` of 1 kB',
      middleware_own: '`server: "native"`: a route of the application',
      middleware_page: '`server: "native"`: a page of 100 kB',
    }),
    ...site(SERVERS.orpc, {
      middleware_get: "oRPC in Hono: `GET` of a method",
      middleware_post: "oRPC in Hono: `POST` of 1 kB",
    }),
    ...site(SERVERS.handler, {
      middleware_get: "`fetchHandler`: `GET` of a method",
      middleware_post: "`fetchHandler`: `POST` of 1 kB",
    }),
  ],
};

const calls: Section = {
  title: "Calls",
  tables: [
    {
      text:
        `A call is \`{name}\` → \`{greeting}\`, 64 at a time on one connection. The figure is the CPU time of client and
server together. Here muon validates input and output, and has three interceptors on each side, a deadline and metadata.
The other libraries run with the fastest settings that were found, and check at most the input. The bare loop sends batches of CBOR frames over a WebSocket, and has no
deadlines, validation or errors. The Go programs have one core each, as the others do.`,
      head: "CPU for a call, µs",
      rows: beside("unary", "cpu", {
        "muon": MUON.full,
        "muon without schemas and interceptors": MUON.bare,
        "a bare loop": [LIMITS.cut, LIMITS.turn],
        "NestJS over TCP": "NestJS TCP",
        "Moleculer over TCP": "Moleculer TCP",
        "Cap'n Web over WebSocket": "Cap'n Web ws",
        "tRPC over WebSocket": "tRPC ws",
        "NATS request and reply": "NATS request/reply",
        "Hono, called by `fetch`": "Hono, JSON over HTTP",
        "grpc-js": "grpc-js",
        "grpc-go": GO.grpc,
        "Go Micro": GO.micro,
      }),
    },
    {
      text:
        `The same calls, one after the other, so that muon cannot batch them. The bare echo sends 32 bytes there and back.
muon's extra time pays for encoding, validation, the deadline and the choice of a node.`,
      head: "median time of a call, ms",
      rows: beside("latency", "p50", {
        "muon": MUON.full,
        "a bare WebSocket echo": BARE,
        "the fastest JavaScript peer": PEER,
        "grpc-go": GO.grpc,
      }),
    },
    {
      text: "The same calls over gRPC, with protobuf and without TLS.",
      head: "CPU for a call, µs",
      rows: beside("grpc", "cpu", {
        "muon": "call: muon gRPC",
        "grpc-go": "call: grpc-go",
        "grpc-js": "call: grpc-js",
        "connect-node": "call: connect-node",
      }),
    },
    rest,
    {
      text:
        `JSON over HTTP/1.1 at the service's own port, on 64 connections. Hono with zod checks only the input, and bare Hono checks nothing. muon checks input and output, reads all
headers as metadata, and detects the protocol.`,
      head: "the server's CPU for a request, µs",
      rows: [
        ...beside("http_json", "server", {
          "Hono with zod": "Hono, input checked by zod",
          "bare Hono": "bare Hono",
          "muon": MUON.full,
        }),
      ],
    },
    {
      text:
        "Streams of 10,000 small items from the server. The bare loop has no backpressure and no validation.",
      head: "CPU for an item, µs",
      rows: beside("server_stream", "cpu", { "muon": MUON.full, "a bare loop": BARE }),
    },
  ],
};

const startUp: Section = {
  title: "Start-up",
  tables: [{
    text:
      `The CPU time of a new process until its first response, divided by that of Hono in the same form. Each program has
one method, and checks its input and output with zod. Moleculer checks only the input, with its own validator. NestJS runs as
a TCP microservice. Most of muon's extra time is the compilation of its code for flags, discovery and several protocols. The
\`build\` script of \`muon new\` creates a binary with bytecode, which avoids that compilation. Moleculer and NestJS were not measured as one file or as a binary.`,
    head: "CPU until the first response, ms",
    rows: rows("cold_start", "cpu", {
      "Hono": ["Hono"],
      "muon": ["muon", "Hono"],
      "Moleculer": ["Moleculer", "Hono"],
      "NestJS": ["NestJS", "Hono"],
      "Hono, bundled into one file": ["Hono, one file"],
      "muon, bundled into one file": ["muon, one file", "Hono, one file"],
      "Hono, a binary with bytecode": ["Hono, a binary"],
      "muon, a binary with bytecode": ["muon, a binary", "Hono, a binary"],
      "muon, a binary without bytecode": ["muon, a binary without bytecode"],
    }),
  }, {
    text:
      `An application with a site on \`server: "native"\` and a table in SQLite. Each method has its own route and zod schemas.
Each ratio is to Hono with the same routes and \`node:sqlite\`. muon also converts each schema to JSON Schema, and registers a service for every 20 methods.`,
    head: "CPU until the first response, ms",
    rows: METHOD_COUNTS.flatMap((count) => {
      const [hono, muon] = [withMethods("Hono", count), withMethods("muon", count)];
      return beside("app_start", "cpu", { [hono]: hono, [muon]: muon });
    }),
  }],
};

const compiler: Section = {
  title: "The compiler",
  tables: [{
    text:
      `The CPU time of TypeScript's native compiler on one thread, for a generated project of 30 services with 1,000 methods. Each
method has its own zod schemas for input and output, each third method calls another service, and each is called once more from
outside. The first row is a whole check. The others are the time of the language server from an edit to its answer. The ratio is
to the better of tRPC and oRPC. "No library" has the same schemas and functions, and checks nothing between them.`,
    head: "CPU time",
    columns: {
      "classes": TYPES.classes,
      "contracts": TYPES.contracts,
      "tRPC": "tRPC",
      "oRPC": "oRPC",
      "no library": "no library",
    },
    rows: Object.entries({
      check: "a whole check, s",
      completion: "completion of an input, ms",
      service: "errors of a service after its edit, ms",
      caller: "errors of a caller after an edit of a schema, ms",
    }).flatMap(([measure, title]) => rows("types", measure, { [title]: [OWN, PEER] })),
  }],
};

const BROKERS = {
  redis: "`redis`",
  jetstream: "`jetstream`",
  postgres: "`postgres`",
  rabbitmq: "`rabbitmq`",
  kafka: "`kafka`",
  nsq: "`nsq`",
} as const;

const events: Section = {
  title: "Events",
  tables: [{
    text:
      `One process publishes durable events of 200 bytes, 64 at a time, and handles them. Each broker is compared with its
client library alone, which stores and acknowledges each event, too. muon adds an id, a trace, a context for the handler,
retries and dead letters.`,
    head: "events a second",
    rows: [
      ...engines("publish", "rate", {
        sqlite: "`sqlite`",
        ...BROKERS,
        googlepubsub: "`googlepubsub`, on the emulator",
      }),
      ...rows("publish_redis", "rate", { "`redis`, compared with BullMQ": [OWN, PEER] }),
    ],
  }, {
    text: "The time from `publish` to a handler in another process, measured as half of a round trip.",
    head: "median time, ms",
    rows: rows("publish_latency", "p50", { "`sqlite`": [OWN] }),
  }],
};

function operations(engine: string, resource: string, works: readonly string[]): Row[] {
  return works.flatMap((work) =>
    rows(`buckets_${engine}`, "rate", {
      [`${engine}: ${work}`]: [`muon: ${resource}, ${work}`, `limit: bare, ${work}`],
    })
  );
}

function writers(place: string): Row[] {
  return ["redis", "postgres", "mysql", "mariadb", "etcd", "consul", "nats"].flatMap((engine) =>
    rows(`writers_${engine}`, "rate", { [engine]: [`muon: ${place}`, `limit: ${place}`] })
  );
}

const lists: Table = {
  text:
    `A query with \`has\` finds the newest 20 rows with a tag that 20 rows have, or a tenth of all. Only SQLite and PostgreSQL
have an index of tags. A query with \`in\` finds the 2,000 rows of 1,000 values of an indexed field, in an analyzed table. The
ratio compares with a table of 10,000 rows.`,
  head: "time with 100,000 rows, ms",
  rows: [
    ...LIST_STORES.flatMap((store) => bySize(`lists_${store}`, "rare", `${store}: rare tag`)),
    ...["sqlite", "postgres"].flatMap((store) => bySize(`lists_${store}`, "common", `${store}: common tag`)),
    ...SQL_STORES.flatMap((store) => bySize(`lists_in_${store}`, "many", `${store}: 1,000 values`)),
  ],
};

function bySize(question: string, measure: string, title: string): Row[] {
  return rows(question, measure, { [title]: [SIZES[1]!, SIZES[0]!] });
}

const stores: Section = {
  title: "Stores",
  tables: [
    {
      text:
        `Reads and writes of small values in a bucket, compared with the bare client. The figures include the server's CPU time. A bucket also
validates each value, and keeps revisions for watches and conditional writes. With \`--accept_data_loss\`, SQLite does not wait for the disk here.`,
      head: "CPU for an operation, µs",
      rows: [
        ...rows("buckets_sqlite", "cpu", {
          "sqlite: get": ["muon: bucket, get", "limit: node:sqlite, get"],
          "sqlite: set, one by one": ["muon: bucket, set, one by one", "limit: node:sqlite, set, one by one"],
          "sqlite: set, 64 at a time": [
            "muon: bucket, set, 64 at once",
            "limit: node:sqlite, set, one by one",
          ],
        }),
        ...rows("buckets_redis", "cpu", {
          "redis: get, 64 at a time": ["muon: bucket, get", "limit: ioredis, get"],
          "redis: set, 64 at a time": ["muon: bucket, set", "limit: ioredis, set"],
        }),
        ...rows("buckets_redis", "server", {
          "redis: set, only the server": ["muon: bucket, set", "limit: ioredis, set"],
        }),
        ...rows("writers_postgres", "cpu", {
          "postgres: set, twelve writers": ["muon: on loopback", "limit: on loopback"],
        }),
        ...["sqlite", "postgres", "redis"].flatMap((engine) =>
          rows(`transactions_${engine}`, "cpu", {
            [`${engine}: a transaction of two rows, 8 at a time`]: ["muon", "limit"],
          })
        ),
      ],
    },
    {
      text: "By default, a write to `sqlite` waits for the disk. It is compared with a write that does not.",
      head: "time for a write, µs",
      rows: ["one by one", "64 at once"].flatMap((how) =>
        rows("buckets_sync", "time", {
          [how]: [`muon: set, ${how}, with sync`, `muon: set, ${how}, without sync`],
        })
      ),
    },
    {
      text: "`rewrite` with a function, compared with writing the same rows anew, 100 at a time.",
      head: "time for a row, µs",
      rows: ["sqlite", "postgres"].flatMap((engine) =>
        rows(`transactions_rewrite_${engine}`, "time", { [engine]: ["muon", "limit"] })
      ),
    },
    {
      text:
        "`deleteMany` of 100,000 rows with an index of two fields, compared with writing them, 500 at a time.",
      head: "time for a row, µs",
      rows: DELETING_STORES.flatMap((store) =>
        SELECTIONS.flatMap((name) =>
          rows(`deletions_${store}`, "time", { [`${store}: by \`${name}\``]: [name, "set"] })
        )
      ),
    },
    {
      text:
        `Twelve writers with a bucket each, compared with a plain write of the server's client. First with 5 ms between them
and the server, as in a network, then on loopback, where the CPU is the limit.`,
      head: "writes a second, 5 ms away",
      rows: writers("5 ms away"),
    },
    {
      head: "writes a second, on loopback",
      rows: writers("on loopback"),
    },
    {
      text:
        "100 concurrent writes of different keys to Deno KV in memory, with each request delayed by 20 ms.",
      head: "time for all writes, ms",
      rows: rows("deno_kv", "time", { deno: ["muon: set", "limit: set"] }),
    },
    {
      text:
        `A system at two sizes. A page has 100 entries, from a \`denokv\` server that is 60 ms away, and is compared with the bare
client. The watches are for other keys of the written bucket, and are compared with ten watches. The nodes have PostgreSQL as
their store and broker, and all work at once.`,
      head: "a page of Deno KV, ms",
      rows: rows("growth_page", "time", {
        "4,000 entries": ["muon: 4000", "limit: 4000"],
        "40,000 entries": ["muon: 40000", "limit: 40000"],
      }),
    },
    {
      head: "PostgreSQL's CPU for a write, ms",
      rows: rows("growth_watches", "server", {
        "1,000 watches": ["muon: 1000", "muon: 10"],
        "10,000 watches": ["muon: 10000", "muon: 10"],
      }),
    },
    {
      head: "connections to PostgreSQL",
      rows: rows("growth_connections", "most", { "2 nodes": ["muon: 2"], "20 nodes": ["muon: 20"] }),
    },
    {
      text:
        `An outbox in a local PostgreSQL publishes 10,000 orders with keys, on two topics, until they are stored by the broker, or
handled by a subscriber. It is compared with 100 concurrent calls of \`publish\`.`,
      head: "events a second",
      rows: ["postgres", "redis"].flatMap((broker) =>
        [["5 ms away", "handled"], ["on loopback", "handled"], ["on loopback", "stored"]].flatMap((
          [place, measure],
        ) =>
          rows(`relay_${broker}`, measure!, {
            [`${broker}, ${place}: ${measure}`]: [`muon: ${place}`, `limit: ${place}`],
          })
        )
      ),
    },
    {
      text:
        `Caches, 64 operations at a time, and databases for tables, 16 at a time. Each is compared with its bare client at the
same consistency, and the ring with a service that has a \`Map\`. A \`find\` returns 10 of 1,000 rows.`,
      head: "operations a second",
      rows: [
        ...["memcached", "ring"].flatMap((engine) => operations(engine, "bucket", ["get", "set"])),
        ...["cassandra", "opensearch"].flatMap((engine) =>
          operations(engine, "table", ["get", "set", "find"])
        ),
      ],
    },
    lists,
  ],
};

const workflows: Section = {
  title: "Workflows",
  tables: [{
    text:
      `Runs of ten empty steps on one PostgreSQL without \`fsync\`, compared with \`@dbos-inc/dbos-sdk\`, whose
telemetry and admin server are off. Both record each step before the next begins. muon commits the steps of concurrent
runs together.`,
    head: "steps a second",
    rows: [
      ...rows("workflow_one", "rate", { "one run at a time": [OWN, PEER] }),
      ...rows("workflow_many", "rate", { "50 runs at a time": [OWN, PEER] }),
    ],
  }, {
    text:
      `The CPU time of the node and PostgreSQL together. The overview is compared with that among 1,000 runs.`,
    head: "among 100,000 finished runs, ms",
    rows: [
      ...rows("workflow_history_waiting", "cpu", { "list the one run that waits": ["muon", PEER] }),
      ...rows("workflow_history_latest", "cpu", { "list the latest 50 runs": ["muon", PEER] }),
      ...rows("workflow_history_new", "cpu", { "a new run of ten steps": ["muon", PEER] }),
      ...rows("workflow_history_overview", "cpu", { "the overview": ["muon", "muon among 1,000"] }),
    ],
  }],
};

/** Returns a row for each measure of a Worker, compared with Hono. */
function worker(question: string, titles: Readonly<Record<string, string>>, of = "muon"): Row[] {
  return Object.entries(titles).flatMap(([measure, title]) =>
    rows(question, measure, { [title]: [of, PEER] })
  );
}

const ISOLATE = {
  cold: "the global scope and the first request, ms",
  first: "the first request alone, ms",
};

const edge: Section = {
  title: "The edge",
  tables: [{
    text:
      `The CPU time of workerd's main thread, with its HTTP server, compared with Hono with the same zod schemas. A new isolate
starts in a warm process. muon compiles its code in the global scope, and the first client of an isolate may wait for that, too.`,
    head: "one route",
    onWorkerd: true,
    rows: [
      ...worker("edge_route", { ...ISOLATE, read: "a later request, µs" }),
      ...worker("edge_middleware", { read: "the same with a browser's headers and middleware, µs" }),
      ...worker(
        "edge_route",
        { cold: "`leanEdge`: the global scope and the first request, ms" },
        "muon, leanEdge",
      ),
    ],
  }, {
    text:
      `This includes the CPU time of a Durable Object. All requests have the same token. Hono verifies its signature each time.
muon does that once in an isolate, and asks for revoked tokens every 2 s.`,
    head: "a store and a login",
    onWorkerd: true,
    rows: worker("edge_store", { ...ISOLATE, read: "a later read, µs", write: "a later write, µs" }),
  }, {
    text:
      `The shop has two services, a workflow and the page for its API. It is compared with the same small Worker of Hono. Its first
request lists the books. Cloudflare allows the global scope one second.`,
    head: "the tutorial's shop",
    onWorkerd: true,
    rows: worker("edge_shop", { size: "the minified bundle, kB", ...ISOLATE }),
  }],
};

const discovery: Table = {
  text: "From the registration of a node until a caller knows of it, compared with the server's own watch.",
  head: "median time, ms",
  rows: engines("lookup", "p50", {
    consul: "`consul`",
    kubernetes: "`kubernetes`",
    zookeeper: "`zookeeper`",
  }),
};

const growth: Section = {
  title: "Discovery and growth",
  tables: [discovery, {
    text:
      `These costs should stay the same as a system grows. The ten million calls include streams, cancellations and timeouts, and
memory is measured after garbage collections. The idle services have each called one other. The outbox and the workflows
use PostgreSQL. A bound stands for a figure that is only noise.`,
    head: "",
    rows: [
      ...rows("many_nodes", "cpu", {
        "CPU for a call with 1,000 nodes, compared with 20, µs": ["muon, 1,000 nodes", "muon, 20 nodes"],
      }),
      ...rows("calls_at_once", "cpu", {
        "CPU for each of 16,000 calls at once from a handler, compared with a program, µs": [
          "muon, from one handler",
          "muon, from a program",
        ],
      }),
      ...rows("deployment", "ms", { "CPU in a client while 1,000 nodes are replaced, ms": [OWN] }),
      ...rows("idle_processes", "more", { "CPU for discovery in 50 idle services, cores": [OWN] }),
      ...[
        ...rows("memory", "growth", { "memory that stays of each of ten million calls, bytes": [OWN] }),
        ...rows("outbox_postgres", "kept", {
          "an outbox's rate after 100,000 events, as a share of its first": ["muon: outbox"],
        }),
        ...rows("workflow_growth", "kept", {
          "a node's rate of workflow runs after 100,000, as a share of its first": [OWN],
        }),
        ...rows("workflow_growth", "memory", { "a node's memory for a million waiting runs, MB": [OWN] }),
      ].map((row): Row => ({ ...row, showsBound: true })),
    ],
  }, {
    text: "The peak memory for a backlog of 1,000,000 events, divided by the peak for 100,000 events. " +
      "The peak includes garbage: during the longer run, Node can enlarge its heap although the live data does not grow.",
    head: "growth of memory",
    rows: Object.entries(BROKERS).flatMap(([broker, title]) =>
      rows(`publish_backlog_${broker}`, "growth", { [title]: [OWN] })
    ),
  }],
};

/** The rows that compare a call with the same call of other libraries. */
export const DATA_ROWS: readonly Row[] = data.tables.flatMap(({ rows }) => rows).filter(({ by }) =>
  by !== undefined
);

/** The pages with figures, by their paths. */
export const PAGES: Readonly<Record<string, Page>> = {
  "contributing/performance.md": {
    introduction: INTRODUCTION,
    sections: [data, application, calls, startUp, edge, events, workflows],
  },
  "bench/figures.md": {
    introduction: `# Further figures

[Performance](../contributing/performance.md) has the main figures, and explains how they are measured and how to read them.`,
    sections: [compiler, stores, growth],
  },
};
