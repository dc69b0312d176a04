/** muon with its defaults, for a workload. The gateway runs as in `muon api`. See ends.ts for the command line. */
import { connect, createService, Method, Service, SILENT, system } from "../../mod.ts";
import { settings } from "../load.ts";
import { runEnd } from "./ends.ts";

const options = { registryAddress: settings().directory, log: SILENT };

async function guard() {
  const [{ allow }, { startProvider, REQUIRED }] = await Promise.all([
    import("../../os/mod.ts"),
    import("./tokens.ts"),
  ]);
  const { scope, audience } = REQUIRED;
  return {
    interceptors: [allow(scope)],
    settings: { auth: await startProvider(), auth_audience: audience },
  };
}

await runEnd({
  script: "workload/muon.ts",

  async serve({ schemas, handle, users }) {
    const { interceptors = [], settings = {} } = users === undefined ? {} : await guard();
    // The order has no field `name`, and is not called through the gateway.
    const hasName = schemas!.input.safeParse({ name: "" }).success;

    @Service("bench.shop")
    class Shop {
      @Method({ ...schemas!, interceptors, ...hasName && { http: "GET /call/:name" } })
      call(input: unknown) {
        return handle(input);
      }
    }

    const service = createService({ ...options, settings }).handle(Shop);
    await service.start();
    return service.address!;
  },

  async connect() {
    const shop = (await connect(options)).client<{ call(input: unknown): unknown }>("bench.shop");
    return (input, headers) => shop.call(input, headers && { metadata: headers as Record<string, string> });
  },

  async gateway() {
    const { createGateway } = await import("../../web/gateway/mod.ts");
    const { defineWeb } = await import("../../web/site/mod.ts");
    const { serveGuarded } = await import("../../toolkit/serving/guarded_server.ts");
    const gateway = await createGateway({ mesh: await connect(options), web: defineWeb({ hosts: [] }) });
    const { url } = await serveGuarded({ system: await system(), options: {} }, {
      name: "api",
      door: "gateway",
      address: "127.0.0.1:0",
      fetch: (request, peer) => gateway.fetch(request, { peer }),
      answer: (request, peer) => gateway.answer(request, peer),
    });
    return new URL(url).host;
  },
});
