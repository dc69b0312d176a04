/** `muon dev` */
import { relative } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { isLoopback, parseAddress } from "../../../runtime/base/system/host_port.ts";
import { dashboardAccess, WEB_TOKEN_FLAG } from "../../dashboard/token.ts";
import { UNDER_DEBUGGER } from "../../../runtime/base/system/under_dev.ts";
import { checked, defineCommand, type Io, untilInterrupted, wrongUse } from "../command.ts";
import { findEntries, NAME_ENTRIES_ADVICE, requireEntries } from "../dev/entries.ts";
import { adoptRegistryVariables, withJoinedEnvFiles } from "../dev/env_files.ts";
import type { DevServers } from "../dev/servers.ts";
import { type DevEvent, NO_SERVICE_DETAIL, Supervisor } from "../dev/supervisor.ts";
import { Watcher } from "../dev/watcher.ts";
import { Workspace } from "../dev/workspace.ts";
import { writeNote } from "../internal/errors.ts";
import { projectFiles } from "../internal/project_defaults.ts";
import { printJson } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";
import { API_FLAGS } from "../api/flags.ts";
import { FileRuntimes } from "../dev/file_runtime.ts";

/** Delay before the next attempt if the project's files could not be read, in ms. */
const RETRY_DELAY = 100;

export default defineCommand({
  summary: "Runs services, and replaces each without losing a call when its file changes",
  usage: "[FILE…] [-- ARGUMENTS]",
  words: ["any"],
  examples: ["dev", "dev users.ts orders.ts", "dev users.ts --json -- --inspect"],
  details: "Without a file it runs those below this folder that import run or createService from muon.\n" +
    'muon.json can name the files and flags instead: { "dev": { "files": ["services/*/main.ts"] } }\n' +
    "Arguments for the runtime stand after --.\n" +
    "It also serves the page of muon web, and the gateway of muon api, to this machine alone.\n" +
    "Without --api_web or --expose, the gateway serves all methods, as with --expose '*'.",
  flags: {
    no_web: { type: "boolean", help: "Serve neither the page nor the API" },
    web_address: { type: "string", help: "Address of the page, on loopback", default: "127.0.0.1:8082" },
    ...WEB_TOKEN_FLAG,
    ...API_FLAGS,
    api_address: { type: "string", help: "Address of the API, on loopback", default: "127.0.0.1:8080" },
  },
  needs: "mesh",
  hasProjectSection: true,
  withoutVariables: Object.keys(API_FLAGS).filter((name) => name !== "api_address" && name !== "api_cors"),
  prepare(typedArgs) {
    const args = withJoinedEnvFiles(typedArgs);
    adoptRegistryVariables(args);
    // Set it in this process, because its gateway and its dashboard call the halted service, too.
    const runtimeArgs = args.includes("--") ? args.slice(args.indexOf("--")) : [];
    if (runtimeArgs.some((argument) => argument.startsWith("--inspect"))) {
      process.env[UNDER_DEBUGGER] = "true";
    }
    return args;
  },
  async run(io, commandLine) {
    const fileArguments = commandLine.words.slice(
      0,
      commandLine.words.length - commandLine.afterDashes.length,
    );
    const entryPaths = fileArguments.length > 0 ? fileArguments : await projectFiles("dev");
    const addressByServer = { web: commandLine.flags.web_address, api: commandLine.flags.api_address };
    for (const [serverName, address] of commandLine.flags.no_web ? [] : Object.entries(addressByServer)) {
      const { hostname } = await checked(
        () => parseAddress(address, `--${serverName}_address`),
        "muon help dev",
      );
      if (!isLoopback(hostname)) {
        throw wrongUse(
          `dev serves every method, so it will not listen on ${address}`,
          `muon help ${serverName}`,
        );
      }
    }
    const webAccess = commandLine.flags.no_web
      ? undefined
      : await dashboardAccess(commandLine, commandLine.flags.web_token);
    const registry = await commandLine.registry();
    if (registry.name === "memory") {
      throw wrongUse(
        "The memory registry is within one process, and dev starts others",
        "muon dev --registry file",
      );
    }
    let lastWarningText: string | undefined;
    const warnOnce = ({ message }: Error): void => {
      if (message !== lastWarningText) writeNote(io, message);
      lastWarningText = message;
    };
    const initialEntryFiles = await requireEntries(entryPaths, warnOnce);
    using watcher = new Watcher();
    await watcher.add({ files: initialEntryFiles, folders: [process.cwd()] });
    const fileRuntimes = new FileRuntimes({ runtimeArgs: commandLine.afterDashes, signal: io.signal });
    const workspace = new Workspace(watcher, {
      folder: process.cwd(),
      runtimeArgs: commandLine.afterDashes,
      runtimes: fileRuntimes,
    });
    await using supervisor = new Supervisor({
      registry,
      clock: commandLine.system.clock,
      signal: io.signal,
      env: commandLine.variables,
      runtimes: fileRuntimes,
      runtimeArgs: commandLine.afterDashes,
      stdoutTarget: io.json ? 2 : 1,
      findBrokenFile: (file) => workspace.brokenFile(file),
      report: (event) => reportDevEvent(io, event, { isGuess: entryPaths.length === 0 }),
    });
    await Promise.all([
      ...initialEntryFiles.map((file) => supervisor.replace(file)),
      workspace.track(initialEntryFiles),
    ]);
    io.signal.throwIfAborted();
    // Load the dashboard and the gateway only after the services have started, because the services matter most.
    await using servers = webAccess === undefined
      ? undefined
      : await (await import("../dev/servers.ts")).startDevServers(commandLine, {
        web: addressByServer.web,
        webToken: webAccess.token,
        runtimes: fileRuntimes,
        warn: (noticeText) => writeNote(io, noticeText),
        writeSiteOutput: (outputText) => io.json ? io.err(outputText) : io.out(outputText),
        report: (event) => void (io.signal.aborted || reportDevEvent(io, event, { isGuess: false })),
      });
    const siteProcess = servers?.siteProcess;
    if (siteProcess !== undefined) {
      await Promise.race([
        Promise.all([siteProcess.start(), workspace.track([siteProcess.file])]),
        untilInterrupted(io),
      ]);
    }
    if (servers !== undefined) reportServers(io, servers, webAccess!.linkTo(servers.web));
    for (let changedFiles: readonly string[] = [];;) {
      try {
        if (changedFiles.length === 0) changedFiles = await watcher.next(io.signal);
        const entryFiles = await findEntries(entryPaths, warnOnce);
        const affectedEntryFiles = await workspace.affected(
          changedFiles,
          entryFiles.concat(siteProcess?.file ?? []),
          siteProcess?.file,
        );
        changedFiles = [];
        lastWarningText = undefined;
        for (const file of supervisor.files) if (!entryFiles.includes(file)) supervisor.stop(file);
        // Do not await the restarts, so that a start that hangs does not delay the handling of the next saved file.
        for (const file of affectedEntryFiles) {
          void (file === siteProcess?.file ? siteProcess.start() : supervisor.replace(file));
        }
        await workspace.track(affectedEntryFiles);
      } catch (error) {
        io.signal.throwIfAborted();
        // Report the error and retry, so that the services keep running while the files cannot be read.
        warnOnce(error as Error);
        await delay(RETRY_DELAY, undefined, { signal: io.signal });
      }
    }
  },
});

/** Prints the URLs of the dashboard and the API. */
function reportServers(
  io: Io,
  { web: dashboardUrl, api: apiUrl, servedRoutes }: DevServers,
  link: string,
): void {
  if (io.json) {
    return printJson(io, {
      event: "serving",
      web: dashboardUrl,
      link,
      api: apiUrl,
      ...servedRoutes && { paths: servedRoutes },
    });
  }
  const { bold, dim } = styleOf(io);
  const allMethodsNote = servedRoutes === undefined ? "every method, " : "";
  io.out(
    `web  ${bold(link)}\napi  ${bold(apiUrl)}  ${dim(`(${allMethodsNote}this machine only)`)}\n`,
  );
  for (const path of servedRoutes ?? []) io.out(`  ${dim(sanitize(path))}\n`);
}

/**
 * Prints an event of a supervised process, such as a start or a failure. `isGuess` means that the entry files were
 * detected, and not named by the user.
 */
function reportDevEvent(
  io: Io,
  event: DevEvent,
  { isGuess: wereEntriesDetected }: { readonly isGuess: boolean },
): void {
  const file = relative("", event.file);
  const brokenFile = event.event === "failed" && event.broken ? relative("", event.broken) : undefined;
  if (io.json) {
    return printJson(io, { ...event, hint: undefined, file, ...brokenFile && { broken: brokenFile } });
  }
  const { green, red, yellow } = styleOf(io);
  const fileLabel = sanitize(file);
  if (event.event === "waiting") {
    const statusText = `is not ready (${sanitize(event.unready)}); the old process keeps running`;
    return io.out(`${yellow("waiting")}  ${fileLabel}  ${statusText}\n`);
  }
  if (event.event === "ready" && event.unready !== undefined) {
    return io.out(
      `${yellow("started")}  ${fileLabel}  in ${event.ms} ms, but is not ready (${
        sanitize(event.unready)
      })\n`,
    );
  }
  if (event.event === "ready") {
    return io.out(
      `${green("ready")}  ${fileLabel}  in ${event.ms} ms${event.runtime ? `, on ${event.runtime}` : ""}\n`,
    );
  }
  if (event.event === "stopped") {
    return io.out(`stopped  ${fileLabel}  was removed, or no longer runs a service\n`);
  }
  if (event.event === "starting") {
    return io.out(`${yellow("starting")}  ${fileLabel}  ${sanitize(event.detail)}\n`);
  }
  if (
    wereEntriesDetected && event.event === "failed" && event.detail === NO_SERVICE_DETAIL && !event.running
  ) {
    io.err(`${yellow("skipped")}  ${fileLabel}  imports run or createService, but starts no service\n`);
    return io.err(`    → ${NAME_ENTRIES_ADVICE}\n`);
  }
  const oldProcessNote = event.event === "failed" && event.running ? "; the old process keeps running" : "";
  io.err(`${red(event.event)}  ${fileLabel}: ${sanitize(event.detail)}${oldProcessNote}\n`);
  io.err(`    → fix ${sanitize(brokenFile ?? file)} and save it to start it again\n`);
  if (event.event === "failed" && event.hint !== undefined) io.err(`    → ${sanitize(event.hint)}\n`);
}
