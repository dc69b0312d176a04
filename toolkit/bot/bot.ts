/**
 * Runs what a person says to `muon bot`: a command of `muon`, a method of a service, or a command service of Go Micro.
 *
 * @module
 */

import { asksForHelp } from "../../runtime/config/command_line.ts";
import { nearest } from "../../runtime/util/suggest.ts";
import { CommandError, type Io, wrongUse } from "../cli/command.ts";
import { COMMANDS, findCommand } from "../cli/commands.ts";
import { showCommand } from "../cli/commands/help.ts";
import { allowChange, type Guest, runAsGuest, writeGuestFailure } from "../cli/guest.ts";
import { allServices, type KnownService, memberOf, methodsOf } from "../cli/services.ts";
import { clean } from "../cli/view/style.ts";
import { fields } from "../dashboard/stats.ts";
import { wordsOf } from "./words.ts";
import { fromBase64, looseText } from "../../runtime/util/bytes.ts";

/** The endpoint of Go Micro's command services. Source: micro/micro 1.0, `bot/proto/bot.proto`. */
const EXEC = { name: "Command.Exec", request: null, response: null, metadata: {} };

/** Go Micro's default namespace of command services. */
export const BOT_NAMESPACE = "go.micro.bot";

/** Runs lines of text. */
export class Bot {
  readonly #guest: Guest;
  readonly #prefix: string;

  /** @param namespace The service `NAMESPACE.deploy` serves the command `deploy`. */
  constructor(guest: Guest, namespace: string = BOT_NAMESPACE) {
    this.#guest = guest;
    this.#prefix = `${namespace}.`;
  }

  /** Runs a line, and returns its exit code. It never throws: errors go to `io.err`. */
  async run(text: string, io: Io): Promise<number> {
    try {
      const words = wordsOf(text);
      // Errors suggest commands such as `muon list`, which people copy.
      const [name = "help", ...rest] = words[0] === "muon" ? words.slice(1) : words;
      const entry = await this.#hidesCommand(words[0], io) ? undefined : findCommand(name);
      if (entry?.name === "help") await (rest[0] === undefined ? this.#help(io) : showCommand(io, rest[0]));
      else if (entry?.remote !== true) return await this.#useService([name, ...rest], io);
      else if (asksForHelp(rest)) await showCommand(io, name);
      else return await runAsGuest([name, ...rest], io, this.#guest);
      return 0;
    } catch (error) {
      return writeGuestFailure(error, io, this.#guest);
    }
  }

  /** A service of the user's with the name `workflows` is older than that command, which `muon workflows` still runs. */
  async #hidesCommand(word: string | undefined, io: Io): Promise<boolean> {
    return word === "workflows" &&
      (await this.#services(io)).some(({ name }) => name.split(".").at(-1) === word);
  }

  /** `orders get id=o1` calls a method of `shop.orders`; `orders` alone describes the service. */
  async #useService([word = "", ...rest]: readonly string[], io: Io): Promise<number> {
    const services = await this.#services(io);
    if (this.#commands(services).includes(word)) return await this.#exec([word, ...rest], io);
    const names = services.map(({ name }) => name).filter((name) => !name.startsWith(this.#prefix));
    const found = names.includes(word) ? [word] : names.filter((name) => name.endsWith(`.${word}`));
    if (found.length === 1) {
      return await runAsGuest([rest.length === 0 ? "get" : "call", ...found, ...rest], io, this.#guest);
    }
    if (found.length > 1) throw wrongUse(`${word} could be ${found.join(" or ")}`, "write the whole name");
    const commands = COMMANDS.filter(({ remote }) => remote).map(({ name }) => name);
    const meant = nearest(word, [...commands, ...names, ...names.map((name) => name.split(".").at(-1)!)]);
    throw wrongUse(
      `There is no command or service ${word} here${meant === undefined ? "" : `; did you mean ${meant}?`}`,
      "help",
    );
  }

  async #exec(args: readonly string[], io: Io): Promise<number> {
    allowChange(this.#guest, args[0]!);
    const mesh = await this.#guest.line.mesh();
    const { result, error } = fields(
      await mesh.call(this.#prefix + args[0], EXEC.name, { args }, { signal: io.signal }),
    );
    if (error) throw new CommandError(String(error), { next: "help", status: "unknown" });
    // Go writes bytes as base64 in JSON.
    const bytes = result instanceof Uint8Array ? result : fromBase64(String(result ?? ""));
    io.out(`${looseText(bytes).split(/\r?\n/).map(clean).join("\n")}\n`);
    return 0;
  }

  async #help(io: Io): Promise<void> {
    const { line, exposure, confirm } = this.#guest;
    const changes = this.#guest.changes || confirm !== undefined;
    const rows: (readonly [string, string])[] = [];
    for (const { name, load } of COMMANDS.filter(({ remote }) => remote)) {
      const { default: command } = await load();
      if (changes || command.changes !== true) rows.push([`${name} ${command.usage}`, command.summary]);
    }
    const services = await this.#services(io);
    for (const service of services.filter(({ name }) => !name.startsWith(this.#prefix))) {
      const methods = methodsOf(service.records)
        .filter((method) =>
          exposure.allows(service, method) && (changes || method.metadata.readOnly === "true")
        );
      if (methods.length > 0) {
        rows.push([`${service.name} METHOD [INPUT]`, `Calls ${methods.map(memberOf).join(", ")}`]);
      }
    }
    const mesh = await line.mesh();
    rows.push(
      ...await Promise.all((changes ? this.#commands(services) : []).map(async (name) => {
        const help = mesh.call(this.#prefix + name, "Command.Help", {}, { signal: io.signal });
        const { usage = name, description = "" } = fields(
          await help.catch(() => ({ description: "(does not respond)" })),
        );
        return [String(usage), String(description)] as const;
      })),
    );
    const width = Math.max(...rows.map(([usage]) => usage.length));
    for (const [usage, summary] of rows) io.out(`${clean(`${usage.padEnd(width)}  ${summary}`)}\n`);
  }

  async #services({ signal }: Io): Promise<readonly KnownService[]> {
    return await allServices(await this.#guest.line.registry(), signal);
  }

  /** Names of the commands that exposed services in the namespace serve. */
  #commands(services: readonly KnownService[]): readonly string[] {
    return services
      .filter((service) =>
        service.name.startsWith(this.#prefix) && this.#guest.exposure.allows(service, EXEC)
      )
      .map(({ name }) => name.slice(this.#prefix.length));
  }
}
