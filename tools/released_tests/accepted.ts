/**
 * What the tests of the last release may find changed. Any other failure is a break: repair the source. Empty both lists when
 * `LAST_RELEASE` changes.
 *
 * @module
 */

import type { AcceptedLine } from "./golden.ts";
import type { AcceptedFailure } from "./verdict.ts";

const EDITION_ADVICE = "On stderr, muon check also lists what the edition would change.";

/** The accepted failures, sorted by file. None of them accepts a change of a golden file. */
export const ACCEPTED: readonly AcceptedFailure[] = [
  {
    file: "os/auth/scheme_test.ts",
    test: "a scheme that is no word, or that browsers send, fails the start",
    kind: "corrected wrong result",
    reason:
      "The test expects a failed start for the setting auth_scheme, which a program of eefecb9 may have as its own. " +
      "The service now starts with a warning. The flag still fails.",
  },
  {
    file: "os/limits/backlog_test.ts",
    test: 'with {"rate":2,"burst":1}, half of the waiting events are deleted, and keep no turn',
    kind: "corrected wrong result",
    reason:
      "The test drops events in an interceptor, and its time limit expects that interceptor to run at each recheck. " +
      "It now runs at an event's turn, as in eefecb9, so the other events take 78 s instead of at most 73 s.",
  },
  ...[
    "a header that nobody reads",
    "a cookie that nobody reads",
    "a header that a guard removes unread",
    "a token for the account that the gateway names",
    "a renewed token that nobody reads",
    "a new login",
    "a new login of an account that is a value",
  ].map((what): AcceptedFailure => ({
    file: "os/responses/caller_test.ts",
    test: `cached heeds ${what}`,
    kind: "corrected wrong result",
    reason:
      "The test expects a miss for metadata that nobody reads, without a middleware in front. The call is now a hit, " +
      "as in eefecb9.",
  })),
  {
    file: "os/responses/misses_test.ts",
    test: "one warning names the header or value because of which a cache keeps missing",
    kind: "corrected wrong result",
    reason:
      "The test expects a warning about the misses that an unread header causes. These calls are now hits.",
  },
  {
    file: "tests/discovery/odd_registry_test.ts",
    test: "null is an empty list and an empty map, as in Go",
    kind: "corrected wrong result",
    reason:
      "The test expects that a service cannot call itself while its registry knows no node of it. The call now stays in the process.",
  },
  ...([
    ["tests/doors/public_statuses_test.ts", "another method than those of a route gets 405"],
    // This test runs at two doors.
    ["tests/doors/public_statuses_test.ts", "another method than those of a route gets 405"],
    ["toolkit/gateway/gateway_test.ts", "serves the routes that methods declare, and nothing else"],
  ] as const).map(([file, test]): AcceptedFailure => ({
    file,
    test,
    kind: "corrected wrong result",
    reason: "The test expects an Allow without HEAD, although each GET route takes HEAD.",
  })),
  {
    file: "toolkit/cli/commands/check_test.ts",
    test: "a file is compared with the running versions of its services",
    kind: "text of a message",
    reason: EDITION_ADVICE,
  },
  {
    file: "toolkit/cli/commands/check_test.ts",
    test: "events of subscribe() and buckets outside of uses are compared, and --accept passes what it names",
    kind: "text of a message",
    reason: EDITION_ADVICE,
  },
  {
    file: "toolkit/cli/golden_test.ts",
    test: "the text of each error in toolkit/ is in a golden file",
    kind: "private detail",
    reason: "The test reads the current source, which has texts that the golden files of the release lack.",
  },
  {
    file: "toolkit/gateway/handlers/static_files_test.ts",
    test: "muon api serves a folder, with 304, ranges and a fallback for pages",
    kind: "corrected wrong result",
    reason:
      "The test expects about.html at /about without web. That second path passed the guards that programs of " +
      "eefecb9 have on the page's own path.",
  },
  {
    file: "runtime/selector/registry_selector_test.ts",
    test: "timeouts eject a node that answers other calls only for the endpoints that have had them",
    kind: "corrected wrong result",
    reason:
      "The test expects one count of failures for a node and all its methods, so that one failure extends an ejection. " +
      "Each method now has its own count, because answers of other methods kept a hanging method from being ejected.",
  },
];

const KEEPALIVE_FLAGS = [
  "  --keepalive_time TIME           Time between pings on a connection (default: the protocol's)",
  "  --keepalive_timeout TIME        Time for the answer to a ping (default: the protocol's)",
];
/** What the release prints for `muon help flags --json`. */
const FLAGS_AS_JSON =
  '{"text":"Flags of muon; each is a variable, too: --server_name is MUON_SERVER_NAME or MICRO_SERVER_NAME.\\nA flag beats MUON_*, then come MICRO_*, the file of --config_file, and code. - and _ are alike.\\nOnly a flag beats a registry, broker, transport or selector that code passes as an object or plugin.\\nA duration is 500ms, 5s, 1m30s; a bare number is seconds.\\n  --namespace NAME                Keeps services, topics and data apart from others (default: none)\\n  --registry TEXT                 Registry: file, consul, denokv, dns, etcd, gossip, kubernetes, mdns, muon, nats, zookeeper, memory (default: file)\\n  --registry_address TEXT         Where it is: file\'s directory, denokv\'s file or URL\\n  --selector TEXT                 Strategy: random, roundrobin, leastconn, p2c (default: random)\\n  --selector_ejection WHEN        Leave out nodes that fail: FAILURES[:TIME[:LONGEST]], off (default: 3:5s:60s)\\n  --selector_subset N             Nodes of each service to call while they are not busy, or off: all (default: 20)\\n  --selector_filter FILTER        Nodes to call: version=, label:KEY=, address=, endpoint; may be repeated\\n  --selector_weight WEIGHT        How much nodes get: label:KEY=VALUE:SHARE, own; may be repeated\\n  --broker TEXT                   Broker: sqlite, http, jetstream, nats, nsq, googlepubsub, kafka, postgres, rabbitmq, redis, memory (default: sqlite)\\n  --broker_address TEXT           Where its server is, if it has one\\n  --transport TEXT                Transport: grpc, http, mucp, nats, rabbitmq, ws, memory (default: ws)\\n  --transport_address TEXT        Where its server is, if it has one\\n  --client_request_timeout TIME   Time for a call, retries included (default: 5s)\\n  --client_retries N              Tries after the first (default: 2)\\n  --wait_for NAME                 Services to wait for before it starts; may be repeated\\n  --wait_timeout TIME             How long to wait for them (default: 30s)\\n  --client_pool_size N            No effect\\n  --client_pool_ttl TIME          No effect\\n  --client TEXT                   No effect\\n  --tls_cert_file TEXT            File: certificate chain, PEM\\n  --tls_key_file TEXT             File: its key, PEM\\n  --tls_ca_file TEXT              File: authorities for the nodes that are called, PEM (default: the system\'s)\\n  --log_level debug|info|warn|error Least that is written (default: info)\\n  --log_format text|json          How it is written (default: text on a terminal, else json)\\n  --log_file TEXT                 File to append it to, as JSON lines (default: stderr)\\n  --kv TEXT                       Store of keys and values: URL, as redis://10.0.0.2:6379\\n  --db TEXT                       Store that can be searched: URL\\n  --auth TEXT                     Issuer of tokens: URL of an OpenID provider (default: store:)\\n  --auth_audience TEXT            Audience that tokens must have (default: muon)\\n  --auth_audience_claims TEXT     Claims that may hold the audience, as aud,client_id (default: aud)\\n  --auth_scope_claims TEXT        Claims whose values are scopes, as scp,roles (default: scope, else scp)\\n  --auth_issuer TEXT              Issuers that tokens may name, if not the URL of --auth\\n  --auth_expired_streams end|keep Open streams whose token has expired (default: keep)\\n  --auth_scheme TEXT              Scheme that tokens may have besides Bearer, as Token\\n  --auth_id TEXT                  Account of this process; its secret is MUON_AUTH_SECRET\\n  --event_credentials drop|keep   Tokens and cookies in events that are published (default: drop)\\n  --setting K=V                   key=value for a resource; may be repeated\\n  --config_file TEXT              JSON, YAML or TOML file of flags and settings; may be repeated\\n  --help, -h                      Show this and end\\n\\nFor services that this machine cannot reach:\\n  --proxy_address TEXT  Run the command at this muon sidecar: host:port or URL\\n  --proxy_token TEXT    The token of that sidecar\\n"}';

const API_AS_JSON =
  '{"url":"http://127.0.0.1:8080","routes":[{"method":"POST","path":"/shop.payments/…","service":"shop.payments","methods":["refund"],"stream":false,"by":"by --expose"}],"paths":["GET /.well-known/muon/timeout","POST /shop.payments/refund","GET /openapi.json","GET /docs"]}';

/** The accepted changes of golden files, sorted by file and line. */
export const ACCEPTED_LINES: readonly AcceptedLine[] = [
  ...[7, 15, 25, 29, 42, 152].map((line): AcceptedLine => ({
    file: "api.txt",
    line,
    ...line === 29
      ? { was: API_AS_JSON, now: [API_AS_JSON.replace(/]}$/, ',"GET /.well-known/muon/routes"]}')] }
      : { was: "  GET    /docs", now: ["  GET    /docs", "  GET    /.well-known/muon/routes"] },
    kind: "text of a message",
    reason: "muon api also lists the path at which the typed client asks for the routes.",
  })),
  {
    file: "check.txt",
    line: 2,
    was: "! shop.orders 1.4.0: nothing to compare, no other version is running",
    now: [
      "! shop.orders 1.4.0: nothing to compare, no other version is running",
      "2> ! shop.orders 1.4.0 has no edition. This would change with edition: 2027",
      '2>     subscription to "payment.failed": The queue is durable, so the start fails with a broker that does not keep events.',
      "2>         → To accept such a broker, write durable: false.",
    ],
    kind: "text of a message",
    reason: EDITION_ADVICE,
  },
  {
    file: "check.txt",
    line: 5,
    was: "[]",
    now: [
      "[]",
      '2> {"note":"shop.orders 1.4.0 has no edition. This would change with edition: 2027"}',
      '2> {"note":"subscription to \\"payment.failed\\": The queue is durable, so the start fails with a broker that does not keep events.","next":"To accept such a broker, write durable: false."}',
    ],
    kind: "text of a message",
    reason: EDITION_ADVICE,
  },
  {
    file: "help.txt",
    line: 529,
    was:
      "  --tls_client_ca_file TEXT   File: authorities for those who call, PEM; callers must show a certificate",
    now: [
      "  --tls_client_ca_file TEXT   File: authorities for those who call, PEM; callers must show a certificate",
      "  --overload_queue            Queue calls while the thread is busy; false turns it off",
    ],
    kind: "text of a message",
    reason: "The help names a further flag.",
  },
  {
    file: "help.txt",
    line: 769,
    was: "  --wait_timeout TIME             How long to wait for them (default: 30s)",
    now: ["  --wait_timeout TIME             How long to wait for them (default: 30s)", ...KEEPALIVE_FLAGS],
    kind: "text of a message",
    reason: "The help names further flags.",
  },
  {
    file: "help.txt",
    line: 810,
    was: FLAGS_AS_JSON,
    now: [FLAGS_AS_JSON.replace("  --client_pool_size", `${KEEPALIVE_FLAGS.join("\\n")}\\n$&`)],
    kind: "text of a message",
    reason: "The help names further flags.",
  },
];
