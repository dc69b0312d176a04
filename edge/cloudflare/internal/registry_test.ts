import { createFollowedRegistry } from "../../../runtime/registry/internal/followed.ts";
import { testReadOnlyRegistry } from "../../../testing/conformance/registry_read_only.ts";
import { VirtualClock } from "../../../testing.ts";
import { Method, Service } from "../../mod.ts";
import { serviceBindingNameOf } from "./bindings.ts";
import { cloudflare } from "../mod.ts";
import { BindingsBackend } from "./registry.ts";

/** Returns a service binding to a new Worker. */
function workerOf(name: string) {
  @Service(name)
  class Any {
    @Method()
    hello() {}
  }
  const { internal } = cloudflare(Any);
  return {
    fetch: (url: string, init?: RequestInit) =>
      internal.fetch(new Request(url, init), {}, { waitUntil() {} }),
  };
}

// The bindings of a Worker on miniflare cannot change while it runs. cloudflare_test.ts calls through those.
testReadOnlyRegistry({
  name: "cloudflare",
  create() {
    const clock = new VirtualClock();
    const environment: Record<string, unknown> = {};
    const registry = createFollowedRegistry(new BindingsBackend(environment, undefined), { clock });
    return {
      registry,
      list(service, nodes) {
        const names = ["", "__B", "__C"].map((node) => serviceBindingNameOf(service) + node);
        for (const name of names) delete environment[name];
        for (const name of names.slice(0, nodes)) environment[name] = workerOf(service);
        const hosts = ["", "--b", "--c"].map((node) => `muon-service-${service}${node}.invalid:80`);
        return Promise.resolve(hosts.slice(0, nodes));
      },
      advance: (ms) => clock.advance(ms),
      [Symbol.asyncDispose]: async () => await registry[Symbol.asyncDispose](),
    };
  },
});
