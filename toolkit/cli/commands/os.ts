/** `muon os` */
import { SERVICE_DEFAULTS } from "../../../runtime/config/options.ts";
import { isLoopback, parseAddress } from "../../../runtime/base/system/host_port.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { Service } from "../../../mod.ts";
import { OS_PARTS, type OsPart, serveDiscoveryReader, serveOs } from "../../../os/services.ts";
import { checked, defineCommand, wrongUse } from "../command.ts";
import { withoutOwnRecord } from "../own_record.ts";
import { jsonLine } from "../view/json.ts";
import { styleOf } from "../view/style.ts";

/** Callers such as Workers have public addresses. Beyond loopback, `checkSettings` insists on `--auth` for them. */
const OWN_PORT_OPTIONS = { allowPublicPeers: true } as const;

export default defineCommand({
  summary: "Runs the services of the OS: store, locks, settings, discovery and more",
  usage: "[PART...]",
  words: ["any"],
  examples: [
    "os",
    "os kv --kv redis://10.0.0.2:6379",
    "os --server_address :8090",
    "os discovery --read_only --registry muon://10.0.0.2:8090",
  ],
  flags: {
    read_only: {
      type: "boolean",
      help: "With discovery: serve a copy of the registry, also while the registry is down",
    },
  },
  details:
    "Each part is the service muon.PART. Without names, it runs all of them. Beyond this machine it needs --auth,\n" +
    "and TLS or --insecure.",
  serviceFlags: [
    "server_address",
    "server_advertise",
    "server_id",
    "server_metadata",
    "max_concurrent_calls",
    "register_ttl",
    "register_interval",
    "stop_timeout",
    "tls_client_ca_file",
    "insecure",
  ],
  logLevel: "warn",
  serves: true,
  needs: "mesh",
  changes: true,
  async run(io, commandLine) {
    const osParts = commandLine.words.length === 0 ? OS_PARTS : [...new Set(commandLine.words)] as OsPart[];
    const { read_only: readOnly } = commandLine.flags;
    if (readOnly) checkReadOnlyFlag(commandLine, osParts);
    const service = readOnly
      ? await createDiscoveryReader(commandLine)
      : await commandLine.service(OWN_PORT_OPTIONS);
    if (!readOnly) await checked(() => serveOs(service, osParts), "muon help os");
    checkSettings(commandLine, readOnly ? [] : osParts);
    io.setExitTimeout?.((commandLine.options.stopTimeout ?? SERVICE_DEFAULTS.stopTimeout) + 1_000);
    const serviceStoppedPromise = new Promise((resolve) =>
      io.signal.addEventListener("abort", () => resolve(service.stop()))
    );
    io.signal.throwIfAborted();
    await service.start();
    const { address = "" } = service;
    const serviceNames = osParts.map((osPart) => `muon.${osPart}`);
    io.out(
      io.json
        ? `${jsonLine({ address, services: serviceNames })}\n`
        : `muon os on ${styleOf(io).bold(address)}\n${serviceNames.map((name) => `  ${name}\n`).join("")}`,
    );
    await serviceStoppedPromise;
    throw io.signal.reason;
  },
});

/**
 * Creates a discovery reader, which serves a read-only copy of the registry. The reader does not register itself, so it
 * can start while the writer is down, and gets none of the writer's calls.
 */
async function createDiscoveryReader(
  commandLine: Pick<CommandLine, "registry" | "service">,
): Promise<Service> {
  const sourceRegistry = await commandLine.registry();
  return serveDiscoveryReader(
    await commandLine.service({ ...OWN_PORT_OPTIONS, registry: withoutOwnRecord(sourceRegistry) }),
    sourceRegistry,
  );
}

/** Returns the settings of the registry plugin if that plugin is `muon`, and otherwise `undefined`. */
function muonRegistrySettingsOf(
  { options: { registry } }: Pick<CommandLine, "options">,
): Readonly<Record<string, unknown>> | undefined {
  return typeof registry === "object" && "plugin" in registry && registry.plugin.name === "muon"
    ? registry.settings
    : undefined;
}

/**
 * @throws {CommandError} If `--read_only` is used with any part other than `discovery`, or if the reader could end up
 *   copying from itself.
 */
function checkReadOnlyFlag(commandLine: Pick<CommandLine, "options">, osParts: readonly string[]): void {
  if (osParts.join() !== "discovery") {
    throw wrongUse("--read_only is for the part discovery alone", "muon os discovery --read_only");
  }
  if (muonRegistrySettingsOf(commandLine)?.discovery_readers) {
    throw wrongUse(
      "A reader takes no --discovery_readers: it could copy itself, and would never see a change",
      "name only the writer, in --registry_address",
    );
  }
}

/**
 * @throws {CommandError} If unauthenticated callers on other hosts could reach the services, or if a service would call
 *   itself.
 */
function checkSettings(
  commandLine: Pick<CommandLine, "options" | "setting">,
  osParts: readonly string[],
): void {
  const { address = "" } = commandLine.options;
  if (!isLoopback(parseAddress(address).hostname) && commandLine.setting("auth") === undefined) {
    throw wrongUse(
      `muon os does not listen on ${address} without --auth, which says whose tokens it accepts`,
      "add --auth https://your.issuer",
    );
  }
  if (osParts.includes("discovery") && muonRegistrySettingsOf(commandLine) !== undefined) {
    throw wrongUse(
      "muon.discovery cannot use the registry muon, which is itself",
      "muon os --registry file, or muon os discovery --read_only",
    );
  }
  for (const osPart of ["kv", "db"]) {
    if (osParts.includes(osPart) && /(^|[,=])\s*muon:?\s*(,|$)/.test(commandLine.setting(osPart) ?? "")) {
      throw wrongUse(
        `muon.${osPart} cannot use the store muon:, which is itself`,
        `muon os --${osPart} sqlite:`,
      );
    }
  }
}
