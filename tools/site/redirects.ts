/**
 * Keeps the addresses of pages alive whose subject is now on another page.
 *
 * @module
 */

/** The present place of each former page. Both are paths below `docs/`, without an extension. */
const MOVED_PAGES: Readonly<Record<string, string>> = {
  "guides/caching": "guides/idempotency_keys#cache-responses",
  "guides/chat_bot": "guides/ai_assistants#a-chat-bot",
  "guides/coming_from_go_micro": "guides/go_micro#coming-from-go-micro",
  "guides/contracts": "guides/versions#write-a-contract",
  "guides/database_layers": "reference/outbox#libraries",
  "guides/declared_errors": "guides/errors#declared-errors",
  "guides/error_trackers": "guides/logs_and_tracing#error-trackers",
  "guides/event_history": "reference/events#search-stored-events",
  "guides/events_of_other_programs": "reference/events#events-of-other-programs",
  "guides/events_that_are_not_lost": "guides/events",
  "guides/find_a_failure": "guides/see_what_is_running#find-the-cause-of-a-failure",
  "guides/identity_providers": "reference/identity_providers",
  "guides/join_grpc": "guides/grpc#join-a-grpc-system",
  "guides/namespaces": "guides/several_hosts#namespaces",
  "guides/nextjs": "guides/node#nextjs",
  "guides/personal_data": "guides/backup_and_moving#erase-a-customers-data",
  "guides/plugins/broker": "guides/plugins#a-broker",
  "guides/plugins/codec": "guides/plugins#a-codec",
  "guides/plugins/registry": "guides/plugins#a-registry",
  "guides/plugins/selector": "guides/plugins#a-selector",
  "guides/plugins/store": "guides/plugins#a-store",
  "guides/plugins/transport": "guides/plugins#a-transport",
  "guides/protobuf": "guides/grpc",
  "guides/routing": "guides/load_balancing#release-a-canary",
  "guides/structure": "tutorial",
  "guides/tables": "guides/key_value_store#tables",
  "guides/toolchains": "guides/node",
  "guides/whole_application": "tutorial",
  "project/limits": "project/concepts#limits",
  "project/network_faults": "project/performance",
  "project/patches": "tested#patches",
  "reference/brokers/googlepubsub": "reference/servers/googlepubsub",
  "reference/brokers/kafka": "reference/servers/kafka",
  "reference/brokers/nats": "reference/servers/nats",
  "reference/brokers/nsq": "reference/servers/nsq",
  "reference/brokers/postgres": "reference/servers/postgres#the-broker",
  "reference/brokers/rabbitmq": "reference/servers/rabbitmq",
  "reference/brokers/redis": "reference/servers/redis",
  "reference/callers": "guides/idempotency_keys",
  "reference/configuration": "guides/configuration",
  "reference/defaults": "reference/flags#defaults",
  "reference/discovery": "reference/os#the-registry-muon",
  "reference/earlier_releases": "guides/upgrading",
  "reference/edition": "guides/upgrading",
  "reference/errors": "guides/errors",
  "reference/go_micro": "guides/go_micro",
  "reference/grpc": "guides/grpc",
  "reference/http": "guides/http",
  "reference/load_balancing": "guides/load_balancing",
  "reference/logs_and_traces": "guides/logs_and_tracing",
  "reference/metadata": "reference/services#metadata",
  "reference/micro_cli": "guides/go_micro#the-toolkit",
  "reference/monitoring": "guides/health_and_metrics",
  "reference/namespaces": "reference/stored_formats#namespaces",
  "reference/older_programs": "guides/upgrading",
  "reference/protocol": "reference/transports#ws",
  "reference/rate_limits": "guides/shared_limits",
  "reference/resources": "guides/databases",
  "reference/rest_api": "guides/public_api",
  "reference/testing": "guides/testing",
  "reference/web": "guides/web_application",
};

/**
 * Returns the HTML of each redirect, by its path in the site.
 *
 * @param base The path at which the site will be served, with a slash at both ends.
 */
export function redirectsOf(base: string): Map<string, string> {
  return new Map(
    Object.entries(MOVED_PAGES).map(([from, to]) => [
      `docs/${from}.html`,
      redirectTo(`${base}docs/${to.replace(/(?=#)|$/, ".html")}`),
    ]),
  );
}

/** Most headings have kept their names, so the script passes the heading of the old address on. */
function redirectTo(target: string): string {
  const [page] = target.split("#");
  return `<!DOCTYPE html>
<meta charset="utf-8">
<title>This page has moved</title>
<link rel="icon" href="data:,">
<script>location.replace(location.hash ? "${page}" + location.hash : "${target}");</script>
<a href="${target}">This page has moved.</a>
`;
}
