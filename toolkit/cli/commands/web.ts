/** `muon web` */
import { parseOrigin } from "../../../runtime/base/http/cors.ts";
import { checkListening, serveGuarded } from "../../serving/guarded_server.ts";
import { openOps, OPS_FLAGS } from "../../serving/ops.ts";
import { MeshMonitor } from "../../dashboard/monitor.ts";
import { createDashboardHandler } from "../../dashboard/server.ts";
import { dashboardAccess, WEB_TOKEN_FLAG } from "../../dashboard/token.ts";
import { checked, defineCommand, listOf, refuseArguments, untilInterrupted, wrongUse } from "../command.ts";
import { printJson } from "../view/json.ts";
import { styleOf } from "../view/style.ts";

/** The default address of the dashboard, which is the same as Go Micro's. */
const DEFAULT_ADDRESS = "127.0.0.1:8082";
/** The default namespace of web apps, which is the same as Go Micro's. */
const DEFAULT_WEB_NAMESPACE = "go.micro.web";

export default defineCommand({
  summary: "Shows all services in the browser, and calls their methods",
  usage: "",
  words: [],
  examples: [
    "web",
    "web --web_address :9000",
    "web --web_namespace com.example.web",
    "web --web_address 0.0.0.0:8082 --web_token $TOKEN --insecure",
  ],
  details:
    "It asks each node once a second while a page is open, and none otherwise. Beyond this machine it needs --web_token\n" +
    "or client certificates, and TLS.",
  flags: {
    web_address: { type: "string", help: "host:port to listen on", default: DEFAULT_ADDRESS },
    web_host: { type: "string", help: "Host name that browsers use, behind a proxy" },
    ...WEB_TOKEN_FLAG,
    web_namespace: { type: "string", help: "Serve the web app NAMESPACE.shop at /shop" },
    web_cors: { type: "string", help: "Origins whose pages may call web apps, separated by commas" },
    web_apps_address: { type: "string", help: "host:port for the pages of web apps (default: a free port)" },
    ...OPS_FLAGS,
  },
  serviceFlags: ["enable_tls", "insecure", "tls_client_ca_file"],
  serves: true,
  needs: "mesh",
  async run(io, commandLine) {
    refuseArguments("web", commandLine.words, () => "muon help web");
    const { web_address: address, web_host: host, web_token: token } = commandLine.flags;
    const { web_namespace: namespace, web_cors: corsOriginsText, web_apps_address: webAppsAddress } =
      commandLine.flags;
    const listenOptions = { name: "web", address, token, hosts: host === undefined ? [] : [host] };
    const corsOrigins = await checked(
      () => listOf(corsOriginsText).map((origin) => parseOrigin(origin, "--web_cors")),
      "muon help web",
    );
    if (namespace === "") throw wrongUse("--web_namespace is empty", "--web_namespace go.micro.web");
    if (namespace?.split(".").includes("")) {
      throw wrongUse(`--web_namespace has an empty part: ${namespace}`, "--web_namespace go.micro.web");
    }
    const access = await dashboardAccess(commandLine, token);
    await checkListening(commandLine, listenOptions);
    await using monitor = new MeshMonitor(commandLine);
    monitor.followRegistry();
    await using opsEndpoints = await openOps(commandLine, { mesh: await commandLine.mesh() });
    await using webAppsServer = (namespace ?? corsOriginsText ?? webAppsAddress) === undefined
      ? undefined
      : await (await import("../../dashboard/apps.ts")).serveWebApps(commandLine, {
        ...listenOptions,
        address: webAppsAddress ?? `${address.replace(/:\d*$/, "")}:0`,
        namespace: namespace ?? DEFAULT_WEB_NAMESPACE,
        origins: corsOrigins,
        dashboardToken: access.token,
        ops: opsEndpoints,
      });
    await using server = await serveGuarded(commandLine, {
      ...listenOptions,
      token: access.token,
      isDashboard: true,
      fetch: createDashboardHandler({ line: commandLine, monitor }),
      section: webAppsServer?.section,
      ops: opsEndpoints,
    });
    const { url } = server;
    if (io.json) printJson(io, { url, link: access.linkTo(url), apps: webAppsServer?.url });
    else {
      io.out(`muon web on ${styleOf(io).bold(access.linkTo(url))}\n`);
      if (webAppsServer !== undefined) {
        io.out(
          `  ${url}/NAME is the web app ${
            namespace ?? DEFAULT_WEB_NAMESPACE
          }.NAME, with its pages on ${webAppsServer.url}\n`,
        );
      }
    }
    return await untilInterrupted(io);
  },
});
