/** `muon mcp` */
import { countText } from "../view/count.ts";
import type { Registry } from "../../../plugin.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { Catalog } from "../../../web/gateway/catalog.ts";
import { meshExposureOf } from "../../../web/gateway/mesh_exposure.ts";
import { serveGuarded } from "../../serving/guarded_server.ts";
import { createPerCallerHandler } from "../../mcp/callers.ts";
import { McpHttpHandler } from "../../mcp/http.ts";
import { createMcpServer, loadMcpSdk } from "../../mcp/protocol.ts";
import { StdioTransport } from "../../mcp/stdio.ts";
import { MeshTools } from "../../mcp/tools.ts";
import { openOps, OPS_FLAGS } from "../../serving/ops.ts";
import { authFlags, createCallerIdentifier } from "../internal/auth_flags.ts";
import { defineCommand, type Io, listOf, refuseArguments, untilInterrupted, wrongUse } from "../command.ts";
import { writeNote } from "../internal/errors.ts";
import { registryLabelOf } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { styleOf } from "../view/style.ts";
import { shell } from "../../shell.ts";

export default defineCommand({
  summary: "Makes methods tools of AI assistants, with the Model Context Protocol",
  usage: "",
  words: [],
  examples: [
    "mcp --expose shop.orders",
    "mcp --expose 'shop.*' --allow_changes",
    "mcp --mcp_address 127.0.0.1:8083",
  ],
  details:
    "It speaks over stdin and stdout, to the assistant that starts it; with --mcp_address over HTTP.\n" +
    "Methods that declare readOnly are tools. The others are with --allow_changes.",
  flags: {
    expose: {
      type: "string",
      help: "Methods besides those with http: shop.*, !shop.payments, shop.orders.place",
    },
    allow_changes: { type: "boolean", help: "Also offer methods that may change something" },
    mcp_address: { type: "string", help: "host:port to listen on with HTTP" },
    mcp_host: { type: "string", help: "Host name that clients use, behind a proxy" },
    mcp_token: { type: "string", help: "Secret that clients must send" },
    mcp_max_result: { type: "number", help: "Most characters of a tool's result (default: 100000)" },
    ...authFlags("mcp"),
    ...OPS_FLAGS,
  },
  serviceFlags: ["enable_tls", "insecure", "tls_client_ca_file"],
  logLevel: "warn",
  serves: true,
  needs: "mesh",
  async run(io, commandLine) {
    refuseArguments("mcp", commandLine.words, (name) => shell`muon mcp --expose ${name}`);
    const {
      expose: exposePatterns,
      allow_changes: allowChanges,
      mcp_address: address,
      mcp_host: host,
      mcp_token: token,
    } = commandLine.flags;
    const { mcp_max_result: maxResultLength } = commandLine.flags;
    if (maxResultLength !== undefined && maxResultLength < 1) {
      throw wrongUse(
        `--mcp_max_result must be at least 1: current value is ${maxResultLength}`,
        "muon help mcp",
      );
    }
    const exposure = meshExposureOf(exposePatterns, { log: commandLine.log });
    const sdk = await loadMcpSdk();
    const mesh = await commandLine.mesh();
    const { clock } = commandLine.system;
    const isOverHttp = address !== undefined;
    const { mcp_auth: authSetting, mcp_rules: usesRules } = commandLine.flags;
    if (!isOverHttp && (authSetting !== undefined || usesRules)) {
      throw wrongUse("--mcp_auth and --mcp_rules are for callers over HTTP", "--mcp_address 127.0.0.1:8083");
    }
    const identifyCaller = await createCallerIdentifier(commandLine, { server: "mcp", mesh });
    let onCatalogChange = () => {};
    await using catalog = await Catalog.open({
      mesh,
      clock,
      changed({ records }) {
        exposure.update(records);
        onCatalogChange();
      },
    });
    const toolOptions = { catalog, mesh, clock, exposure, allowChanges, maxResult: maxResultLength };
    const tools = new MeshTools(toolOptions);
    const registryHintInfo = {
      registry: mesh.registry,
      lacksExpose: exposePatterns === undefined && catalog.records.length > 0,
    };
    await using opsEndpoints = await openOps(commandLine, { mesh });
    if (!isOverHttp) {
      await reportOfferedTools(io, tools, registryHintInfo);
      const transport = new StdioTransport(sdk, io);
      const connection = sdk.serveStdio(() => {
        const server = createMcpServer(sdk, { tools, notifies: true });
        // Ignore a failure, which means that the client has not yet connected or has left.
        onCatalogChange = () => void server.sendToolListChanged().catch(() => {});
        return server;
      }, { transport });
      await transport.run().finally(() => connection.close());
      return 0;
    }
    const handler = new McpHttpHandler(sdk);
    await using httpServer = await serveGuarded(commandLine, {
      name: "mcp",
      address,
      hosts: host === undefined ? [] : [host],
      token,
      authenticates: authSetting !== undefined,
      ops: opsEndpoints,
      fetch: identifyCaller === undefined
        ? (request) => handler.handle(request, tools)
        : createPerCallerHandler((request, callerTools) => handler.handle(request, callerTools), {
          identify: identifyCaller,
          tools: toolOptions,
          host,
          issuers: issuersOf(commandLine),
        }),
    });
    const url = `${httpServer.url}/mcp`;
    io.out(io.json ? `${jsonLine({ url })}\n` : `muon mcp on ${styleOf(io).bold(url)}\n`);
    await reportOfferedTools(io, tools, registryHintInfo);
    return await untilInterrupted(io);
  },
});

/** Returns the OpenID providers whose tokens are accepted. */
function issuersOf({ flags, setting: readSetting }: CommandLine): readonly string[] {
  const acceptedIssuers = listOf(String(flags.mcp_auth)).flatMap((credentialSource) =>
    credentialSource === "auth:" ? listOf(readSetting("auth")) : credentialSource
  );
  return acceptedIssuers.filter((credentialSource) => /^https?:/.test(credentialSource));
}

/** Reports on stderr how many tools are offered, and why other methods are not. */
async function reportOfferedTools(
  io: Io,
  tools: MeshTools,
  { registry, lacksExpose: isExposeFlagMissing }: {
    readonly registry: Registry;
    readonly lacksExpose: boolean;
  },
): Promise<void> {
  const offeredTools = await tools.list();
  const { omittedMethodCount } = tools;
  const toolCountMessage = `muon mcp: ${countText(offeredTools.length, "tool")}`;
  if (omittedMethodCount > 0) {
    writeNote(
      io,
      `${toolCountMessage}; ${countText(omittedMethodCount, "method")} may change something, and ${
        omittedMethodCount === 1 ? "is" : "are"
      } left out`,
      "declare readOnly: true at those that do not, or start it with --allow_changes",
    );
  } else if (offeredTools.length === 0) {
    writeNote(
      io,
      `${toolCountMessage} in the ${registryLabelOf(registry)}${
        registry.address === undefined ? "" : ` at ${registry.address}`
      }`,
      isExposeFlagMissing
        ? "name the methods that assistants may call: muon mcp --expose SERVICE"
        : "check --expose, that the services run, and that this command has their TMPDIR, --registry and --namespace",
    );
  } else writeNote(io, toolCountMessage);
}
