/** `muon completion` */
import { BROKER_SERVICE } from "../../../runtime/base/model/record/record.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { type ArgumentKind, COMMON_FLAGS, defineCommand, wrongUse } from "../command.ts";
import { COMMANDS, findCommand } from "../commands.ts";
import { allServices, methodNameOf, methodsOf } from "../services.ts";
import { sanitize } from "../view/style.ts";

/** The command that the shell scripts run to get completions for the words after `--`. */
const COMPLETE_COMMAND = "muon completion words --";

const SCRIPTS_BY_SHELL: Readonly<Record<string, string>> = {
  // Do not use `compgen -W`: it would execute any shell command that is embedded in a name from the registry.
  bash: `_muon() {
  local word _
  COMPREPLY=()
  while IFS=$'\\t' read -r word _; do
    printf -v word %q "$word"
    COMPREPLY+=("$word")
  done < <(${COMPLETE_COMMAND} "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _muon muon
`,
  zsh: `#compdef muon
_muon() {
  local -a found
  local word help
  ${COMPLETE_COMMAND} "\${(@)words[2,CURRENT]}" 2>/dev/null | while IFS=$'\\t' read -r word help; do
    word=\${word//\\\\/\\\\\\\\}
    found+=("\${word//:/\\\\:}\${help:+:$help}")
  done
  (( \${#found} )) && _describe muon found || _files
}
compdef _muon muon
`,
  fish: `complete -c muon -f -a '(${COMPLETE_COMMAND} (commandline -opc)[2..] (commandline -ct) 2>/dev/null)'
`,
};

const INSTALL_COMMANDS: Readonly<Record<string, string>> = {
  bash: `echo 'eval "$(muon completion bash)"' >> ~/.bashrc`,
  zsh: `echo 'eval "$(muon completion zsh)"' >> ~/.zshrc`,
  fish: "muon completion fish > ~/.config/fish/completions/muon.fish",
};

/** Timeout for finding completions, in ms. It is short because the shell blocks at each press of Tab. */
const COMPLETION_TIMEOUT = 1_000;

export default defineCommand({
  summary: "Prints a script that completes commands, flags, services and methods in a shell",
  usage: "bash|zsh|fish",
  words: ["shell"],
  examples: ["completion bash"],
  details: `To install it:\n${
    Object.values(INSTALL_COMMANDS).map((installCommand) => `  ${installCommand}`).join("\n")
  }`,
  needs: "registry",
  async run(io, commandLine) {
    const [shellName = "", ...typedWords] = commandLine.words;
    if (shellName === "words") {
      // On a timeout or an error, offer no completions: the shell must not wait, and cannot use an error.
      const emptyOnTimeoutPromise = new Promise<readonly string[]>((resolve) =>
        setTimeout(resolve, COMPLETION_TIMEOUT, []).unref()
      );
      const completions = await Promise.race([
        completionCandidates(commandLine, typedWords).catch(() => []),
        emptyOnTimeoutPromise,
      ]);
      io.out(completions.map((word) => `${word}\n`).join(""));
      return 0;
    }
    if (!Object.hasOwn(SCRIPTS_BY_SHELL, shellName)) {
      const problemText = shellName === "" ? "Which shell?" : `There is no completion for ${shellName}:`;
      throw wrongUse(`${problemText} Write bash, zsh or fish after completion`, "muon completion bash");
    }
    io.out(SCRIPTS_BY_SHELL[shellName]!);
    return 0;
  },
});

/** Returns the completions for the last word. Commands and flags are followed by a tab and their description. */
export async function completionCandidates(
  commandLine: CommandLine,
  typedWords: readonly string[],
): Promise<readonly string[]> {
  const lastWord = unquoteWord(typedWords.at(-1) ?? "");
  const earlierWords = typedWords.slice(0, -1).filter((word) => !word.startsWith("-"));
  const [commandName, ...commandArgs] = earlierWords;
  const commandEntry = findCommand(commandName ?? "");
  const command = commandEntry === undefined ? undefined : (await commandEntry.load()).default;
  if (lastWord.startsWith("-")) {
    const flags = { ...command?.flags, ...COMMON_FLAGS };
    return Object.entries(flags).map(([flag, { help }]) => `--${flag}\t${help}`).filter((flag) =>
      flag.startsWith(lastWord)
    );
  }
  const argumentKind: ArgumentKind | undefined = commandName === undefined
    ? "command"
    : command?.words[commandArgs.length];
  const completions = argumentKind === undefined
    ? []
    : await completionsOfKind(argumentKind, commandLine, commandArgs);
  return completions.filter((word) => word.startsWith(lastWord));
}

/** Removes shell quoting from a word. Shells pass the word under the cursor as it is typed: `\$SYS` or `'$SYS`. */
function unquoteWord(word: string): string {
  return word.replaceAll(/\\(.?)|'([^']*)'?|"([^"]*)"?/g, "$1$2$3");
}

async function completionsOfKind(
  kind: ArgumentKind,
  commandLine: CommandLine,
  commandArgs: readonly string[],
): Promise<readonly string[]> {
  switch (kind) {
    case "command":
      return await Promise.all(
        COMMANDS.map(async ({ name, load }) => `${name}\t${(await load()).default.summary}`),
      );
    case "shell":
      return Object.keys(SCRIPTS_BY_SHELL);
    case "service":
      return (await allServices(await commandLine.registry())).map(({ name }) => sanitize(name));
    case "method": {
      const records = await (await commandLine.registry()).getService(commandArgs[0]!);
      return methodsOf(records).map((method) => sanitize(methodNameOf(method)));
    }
    case "topic": {
      const services = await allServices(await commandLine.registry());
      const topics = services.flatMap(({ records }) =>
        records.flatMap(({ endpoints }) => endpoints.flatMap(({ metadata }) => metadata.topic ?? []))
      );
      const brokerTopics = (await (await commandLine.registry()).getService(BROKER_SERVICE))
        .flatMap(({ nodes }) => nodes.flatMap(({ metadata }) => metadata.topic ?? []));
      return [...new Set([...topics, ...brokerTopics])].map(sanitize).sort();
    }
    default:
      return [];
  }
}
