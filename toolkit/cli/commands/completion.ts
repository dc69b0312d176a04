/** `muon completion` */
import { BROKER_SERVICE } from "../../../runtime/model/record/record.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { COMMON_FLAGS, defineCommand, type Word, wrongUse } from "../command.ts";
import { COMMANDS, findCommand } from "../commands.ts";
import { allServices, memberOf, methodsOf } from "../services.ts";
import { clean } from "../view/style.ts";

/** Called by the shell to complete the words after `--`. */
const ASK = "muon completion words --";

const SCRIPTS: Readonly<Record<string, string>> = {
  // Not `compgen -W`, which would run the commands in a name from the registry.
  bash: `_muon() {
  local word _
  COMPREPLY=()
  while IFS=$'\\t' read -r word _; do
    printf -v word %q "$word"
    COMPREPLY+=("$word")
  done < <(${ASK} "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _muon muon
`,
  zsh: `#compdef muon
_muon() {
  local -a found
  local word help
  ${ASK} "\${(@)words[2,CURRENT]}" 2>/dev/null | while IFS=$'\\t' read -r word help; do
    word=\${word//\\\\/\\\\\\\\}
    found+=("\${word//:/\\\\:}\${help:+:$help}")
  done
  (( \${#found} )) && _describe muon found || _files
}
compdef _muon muon
`,
  fish: `complete -c muon -f -a '(${ASK} (commandline -opc)[2..] (commandline -ct) 2>/dev/null)'
`,
};

const INSTALL: Readonly<Record<string, string>> = {
  bash: `echo 'eval "$(muon completion bash)"' >> ~/.bashrc`,
  zsh: `echo 'eval "$(muon completion zsh)"' >> ~/.zshrc`,
  fish: "muon completion fish > ~/.config/fish/completions/muon.fish",
};

/** A shell waits for it at each press of Tab, in ms. */
const PATIENCE = 1_000;

export default defineCommand({
  summary: "Prints a script that completes commands, flags, services and methods in a shell",
  usage: "bash|zsh|fish",
  words: ["shell"],
  examples: ["completion bash"],
  details: `To install it:\n${Object.values(INSTALL).map((line) => `  ${line}`).join("\n")}`,
  needs: "registry",
  async run(io, line) {
    const [shell = "", ...words] = line.words;
    if (shell === "words") {
      // A shell must not wait, and has no use for an error.
      const late = new Promise<readonly string[]>((resolve) => setTimeout(resolve, PATIENCE, []).unref());
      const found = await Promise.race([candidates(line, words).catch(() => []), late]);
      io.out(found.map((word) => `${word}\n`).join(""));
      return 0;
    }
    if (!Object.hasOwn(SCRIPTS, shell)) {
      const what = shell === "" ? "Which shell?" : `There is no completion for ${shell}:`;
      throw wrongUse(`${what} Write bash, zsh or fish after completion`, "muon completion bash");
    }
    io.out(SCRIPTS[shell]!);
    return 0;
  },
});

/** What may stand in the place of the last word, each with a tab and what it is. */
export async function candidates(line: CommandLine, words: readonly string[]): Promise<readonly string[]> {
  const last = unquoted(words.at(-1) ?? "");
  const before = words.slice(0, -1).filter((word) => !word.startsWith("-"));
  const [name, ...given] = before;
  const entry = findCommand(name ?? "");
  const command = entry === undefined ? undefined : (await entry.load()).default;
  if (last.startsWith("-")) {
    const flags = { ...command?.flags, ...COMMON_FLAGS };
    return Object.entries(flags).map(([flag, { help }]) => `--${flag}\t${help}`).filter((flag) =>
      flag.startsWith(last)
    );
  }
  const kind: Word | undefined = name === undefined ? "command" : command?.words[given.length];
  const found = kind === undefined ? [] : await wordsOf(kind, line, given);
  return found.filter((word) => word.startsWith(last));
}

/** Shells pass the word under the cursor as it is typed: `\$SYS` or `'$SYS`. */
function unquoted(word: string): string {
  return word.replaceAll(/\\(.?)|'([^']*)'?|"([^"]*)"?/g, "$1$2$3");
}

async function wordsOf(kind: Word, line: CommandLine, given: readonly string[]): Promise<readonly string[]> {
  switch (kind) {
    case "command":
      return await Promise.all(
        COMMANDS.map(async ({ name, load }) => `${name}\t${(await load()).default.summary}`),
      );
    case "shell":
      return Object.keys(SCRIPTS);
    case "service":
      return (await allServices(await line.registry())).map(({ name }) => clean(name));
    case "method": {
      const records = await (await line.registry()).getService(given[0]!);
      return methodsOf(records).map((method) => clean(memberOf(method)));
    }
    case "topic": {
      const services = await allServices(await line.registry());
      const topics = services.flatMap(({ records }) =>
        records.flatMap(({ endpoints }) => endpoints.flatMap(({ metadata }) => metadata.topic ?? []))
      );
      const listened = (await (await line.registry()).getService(BROKER_SERVICE))
        .flatMap(({ nodes }) => nodes.flatMap(({ metadata }) => metadata.topic ?? []));
      return [...new Set([...topics, ...listened])].map(clean).sort();
    }
    default:
      return [];
  }
}
