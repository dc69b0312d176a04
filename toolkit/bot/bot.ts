/**
 * Runs a line that a person sends to `muon bot`. The line names a `muon` command, a method of a service, or a Go Micro
 * command service.
 *
 * @module
 */

import { asksForHelp } from "../../runtime/config/settings.ts";
import { nearest } from "../../runtime/base/util/suggest.ts";
import { CommandError, type Io, wrongUse } from "../cli/command.ts";
import { COMMANDS, findCommand } from "../cli/commands.ts";
import { showCommandHelp } from "../cli/commands/help.ts";
import {
  checkChangeAllowed,
  isExposed,
  type RemoteUser,
  runAsRemoteUser,
  writeRemoteUserFailure,
} from "../cli/remote_user.ts";
import { allServices, type KnownService, methodNameOf, methodsOf } from "../cli/services.ts";
import { sanitize } from "../cli/view/style.ts";
import { objectOrEmpty } from "../dashboard/stats.ts";
import { wordsOf } from "./words.ts";
import { fromBase64, looseText } from "../../runtime/base/util/bytes.ts";

/** The endpoint of Go Micro's command services. Source: micro/micro 1.0, `bot/proto/bot.proto`. */
const EXEC_ENDPOINT = { name: "Command.Exec", request: null, response: null, metadata: {} };

/** Go Micro's default namespace of command services. */
export const BOT_NAMESPACE = "go.micro.bot";

/** Runs a line of text as a `muon` command or as a call to a service, with the permissions of a remote user. */
export class Bot {
  readonly #remoteUser: RemoteUser;
  readonly #prefix: string;

  /** @param namespace The service `NAMESPACE.deploy` serves the command `deploy`. */
  constructor(remoteUser: RemoteUser, namespace: string = BOT_NAMESPACE) {
    this.#remoteUser = remoteUser;
    this.#prefix = `${namespace}.`;
  }

  /** Runs a line, and returns its exit code. It never throws: errors go to `io.err`. */
  async run(text: string, io: Io): Promise<number> {
    try {
      const words = wordsOf(text);
      // Accept a leading `muon`: error messages suggest commands such as `muon list`, and people copy them.
      const [name = "help", ...commandArgs] = words[0] === "muon" ? words.slice(1) : words;
      const commandEntry = await this.#isCommandShadowed(words[0], io) ? undefined : findCommand(name);
      if (commandEntry?.name === "help") {
        await (commandArgs[0] === undefined ? this.#showHelp(io) : showCommandHelp(io, commandArgs[0]));
      } else if (commandEntry?.remote !== true) {
        return await this.#callOrDescribeService([name, ...commandArgs], io);
      } else if (asksForHelp(commandArgs)) await showCommandHelp(io, name);
      else return await runAsRemoteUser([name, ...commandArgs], io, this.#remoteUser);
      return 0;
    } catch (error) {
      return writeRemoteUserFailure(error, io, this.#remoteUser);
    }
  }

  /**
   * Whether `word` is `workflows` and also names one of the user's services. The service then takes precedence, because
   * it is older than the built-in command. `muon workflows` still runs the command.
   */
  async #isCommandShadowed(word: string | undefined, io: Io): Promise<boolean> {
    return word === "workflows" &&
      (await this.#listServices(io)).some(({ name }) => name.split(".").at(-1) === word);
  }

  /**
   * Calls or describes the service that the first word names. `orders get id=o1` calls a method of `shop.orders`;
   * `orders` alone describes the service.
   */
  async #callOrDescribeService([word = "", ...rest]: readonly string[], io: Io): Promise<number> {
    const services = await this.#listServices(io);
    if (this.#serviceCommandNames(services).includes(word)) {
      return await this.#runServiceCommand([word, ...rest], io);
    }
    const serviceNames = services.map(({ name }) => name).filter((name) => !name.startsWith(this.#prefix));
    const matchingServices = serviceNames.includes(word)
      ? [word]
      : serviceNames.filter((name) => name.endsWith(`.${word}`));
    if (matchingServices.length === 1) {
      return await runAsRemoteUser(
        [rest.length === 0 ? "get" : "call", ...matchingServices, ...rest],
        io,
        this.#remoteUser,
      );
    }
    if (matchingServices.length > 1) {
      throw wrongUse(`${word} could be ${matchingServices.join(" or ")}`, "write the whole name");
    }
    const commandNames = COMMANDS.filter(({ remote }) => remote).map(({ name }) => name);
    const suggestion = nearest(word, [
      ...commandNames,
      ...serviceNames,
      ...serviceNames.map((name) => name.split(".").at(-1)!),
    ]);
    throw wrongUse(
      `There is no command or service ${word} here${
        suggestion === undefined ? "" : `; did you mean ${suggestion}?`
      }`,
      "help",
    );
  }

  async #runServiceCommand(args: readonly string[], io: Io): Promise<number> {
    checkChangeAllowed(this.#remoteUser, args[0]!);
    const mesh = await this.#remoteUser.commandLine.mesh();
    const { result, error } = objectOrEmpty(
      await mesh.call(this.#prefix + args[0], EXEC_ENDPOINT.name, { args }, { signal: io.signal }),
    );
    if (error) throw new CommandError(String(error), { next: "help", status: "unknown" });
    // Go writes bytes as base64 in JSON.
    const bytes = result instanceof Uint8Array ? result : fromBase64(String(result ?? ""));
    io.out(`${looseText(bytes).split(/\r?\n/).map(sanitize).join("\n")}\n`);
    return 0;
  }

  async #showHelp(io: Io): Promise<void> {
    const { commandLine, exposure, askForConfirmation } = this.#remoteUser;
    const mayChange = this.#remoteUser.mayMakeChanges || askForConfirmation !== undefined;
    const usageRows: (readonly [string, string])[] = [];
    for (const { name, load } of COMMANDS.filter(({ remote }) => remote)) {
      const { default: command } = await load();
      if (mayChange || command.changes !== true) {
        usageRows.push([`${name} ${command.usage}`, command.summary]);
      }
    }
    const services = await this.#listServices(io);
    for (const service of services.filter(({ name }) => !name.startsWith(this.#prefix))) {
      const methods = methodsOf(service.records)
        .filter((method) =>
          isExposed(exposure, service.records, method) && (mayChange || method.metadata.readOnly === "true")
        );
      if (methods.length > 0) {
        usageRows.push([`${service.name} METHOD [INPUT]`, `Calls ${methods.map(methodNameOf).join(", ")}`]);
      }
    }
    const mesh = await commandLine.mesh();
    usageRows.push(
      ...await Promise.all((mayChange ? this.#serviceCommandNames(services) : []).map(async (name) => {
        const helpCall = mesh.call(this.#prefix + name, "Command.Help", {}, { signal: io.signal });
        const { usage = name, description = "" } = objectOrEmpty(
          await helpCall.catch(() => ({ description: "(does not respond)" })),
        );
        return [String(usage), String(description)] as const;
      })),
    );
    const usageWidth = Math.max(...usageRows.map(([usage]) => usage.length));
    for (const [usage, summary] of usageRows) {
      io.out(`${sanitize(`${usage.padEnd(usageWidth)}  ${summary}`)}\n`);
    }
  }

  async #listServices({ signal }: Io): Promise<readonly KnownService[]> {
    return await allServices(await this.#remoteUser.commandLine.registry(), signal);
  }

  /** Returns the names of the chat commands that the exposed services in the bot's namespace provide. */
  #serviceCommandNames(services: readonly KnownService[]): readonly string[] {
    return services
      .filter((service) =>
        service.name.startsWith(this.#prefix) && this.#remoteUser.exposure.allows(service, EXEC_ENDPOINT)
      )
      .map(({ name }) => name.slice(this.#prefix.length));
  }
}
