/** `muon config` */
import { formatSetting } from "../../../os/config/live.ts";
import { remoteConfigStore } from "../../../os/config/service.ts";
import {
  type AuditEntry,
  type ChangeOptions,
  CONFIG_BUCKET,
  type ConfigStore,
  configStore,
  type StoredConfig,
} from "../../../os/config/store.ts";
import { isEqual, jsonOrText, leaves, merge, type Tree, treeOf } from "../../../os/config/tree.ts";
import { stores } from "../../../os/kv/stores.ts";
import { checked, defineCommand, type Io, wrongUse } from "../command.ts";
import { reportConfigEffect } from "../config_effect.ts";
import { writeNote } from "../errors.ts";
import { readInput } from "../input.ts";
import { warnOfOtherStores } from "../other_backends.ts";
import { jsonLine } from "../view/json.ts";
import { table } from "../view/table.ts";

const HELP_COMMAND = "muon help config";
/** The most configs or audit log entries that one request fetches. */
const PAGE_SIZE = 20;

export default defineCommand({
  summary: "Shows and changes the settings in the store; running services follow at once",
  usage: "[ACTION NAME ...]",
  words: ["any"],
  examples: [
    "config",
    "config set shop discount=0.2 --comment sale",
    "config set shop@staging discount=0.9",
    "config unset shop discount",
    "config log shop",
    "config rollback shop 1",
  ],
  details: "ACTION is get, set, unset, log or rollback.\n" +
    "set takes PATH=VALUE, with VALUE as JSON or else as text; or one JSON object, @FILE, or - for stdin.\n" +
    "NAME@ENVIRONMENT overrides NAME in one environment. With MUON_ENVIRONMENT, NAME means that, unless --shared is set.\n" +
    "A service ignores a change that does not fit its schema, also at its start: muon get SERVICE shows what it uses.\n" +
    "Values with names like password are hidden, except with --json.",
  flags: {
    comment: { type: "string", help: "Reason for the change, for the audit log" },
    author: { type: "string", help: "Author of the change, for the audit log; your user name by default" },
    shared: {
      type: "boolean",
      help: "Use the settings of all environments, although MUON_ENVIRONMENT is set",
    },
  },
  needs: "mesh",
  changes: true,
  async run(io, line) {
    const [action, givenName, ...words] = line.words;
    const environment = line.flags.shared ? undefined : line.setting("environment");
    const name = environment && givenName?.includes("@") === false
      ? `${givenName}@${environment}`
      : givenName;
    const { platform } = line.system;
    const { comment, author = platform.env("USER") || platform.env("USERNAME") || platform.hostname } =
      line.flags;
    const mesh = await line.mesh();
    const kv = mesh.use(stores).of(CONFIG_BUCKET);
    kv.leaveEvents();
    const store = mesh.use(
      /^muon:?$/.test(kv.url) ? remoteConfigStore : configStore,
    );
    await checked(async () => {
      if (action === undefined) {
        return printConfigs(
          io,
          await fetchAllPages<StoredConfig>((lastItem) =>
            store.search({ limit: PAGE_SIZE, ...lastItem && { after: lastItem.name } })
          ),
        );
      }
      if (name === undefined) {
        throw wrongUse("Write an action and the name of a config", "muon config get shop");
      }
      if (action === "log" && words.length === 0) return await printAuditLog(io, store, name);
      if (action === "get" && words.length === 0 && name !== givenName) {
        const environmentConfig = await store.read(name);
        return printConfigs(io, [
          await store.read(givenName!),
          ...environmentConfig.version > 0 ? [environmentConfig] : [],
        ]);
      }
      if (action === "get" && words.length === 0) return printConfigs(io, [await store.read(name)]);
      const { config, paths } = await applyChange(store, {
        action,
        name,
        words,
        io,
        options: { author, comment },
      });
      printConfigs(io, [config]);
      const otherStoreUsers = await warnOfOtherStores(io, line, { config: name.split("@")[0]!, url: kv.url });
      const storedPaths = [...leaves(config.values).keys()];
      await reportConfigEffect(io, line, {
        layer: name,
        version: config.version,
        paths,
        stored: storedPaths,
        elsewhere: otherStoreUsers,
      });
    }, HELP_COMMAND);
    return 0;
  },
});

/** Performs `set`, `unset` or `rollback`. Returns the new config, and the paths of the settings that the action affects. */
async function applyChange(store: ConfigStore, { action, name, words, io, options }: {
  readonly action: string;
  readonly name: string;
  readonly words: readonly string[];
  readonly io: Io;
  readonly options: ChangeOptions;
}): Promise<{ readonly config: StoredConfig; readonly paths: readonly string[] }> {
  if (action === "set" && words.length > 0) {
    const configPatch = await parseSettingValues(words, io);
    return { config: await store.update(name, configPatch, options), paths: [...leaves(configPatch).keys()] };
  }
  if (action === "unset" && words.length > 0) {
    const { values } = await store.read(name);
    const configPatch = words.reduce<Tree>((mergedPatch, path) => {
      const keys = splitPathIntoKeys(values, path);
      if (keys === undefined) {
        throw wrongUse(
          `The store has no setting ${path} for ${name}`,
          `muon config get ${name.split("@")[0]}`,
        );
      }
      return merge(mergedPatch, treeOf(keys, null));
    }, {});
    return { config: await store.update(name, configPatch, options), paths: words };
  }
  if (action === "rollback" && /^\d{1,9}$/.test(words.join(" "))) {
    const leavesBefore = leaves((await store.read(name)).values);
    const config = await store.rollback(name, Number(words[0]), options);
    const leavesAfter = leaves(config.values);
    const settingPaths = [...new Set([...leavesBefore.keys(), ...leavesAfter.keys()])];
    return {
      config,
      paths: settingPaths.filter((path) => !isEqual(leavesBefore.get(path), leavesAfter.get(path))),
    };
  }
  throw wrongUse(
    "Write get NAME, set NAME PATH=VALUE, unset NAME PATH, log NAME, or rollback NAME VERSION",
    HELP_COMMAND,
  );
}

async function parseSettingValues(words: readonly string[], io: Io): Promise<Tree> {
  const assignmentMatches = words.map((word) => /^([^\s{@:=]+):?=(.*)$/s.exec(word));
  if (!assignmentMatches.every((pair) => pair !== null)) {
    return toStorable(await readInput(words, { io })) as Tree;
  }
  return assignmentMatches.reduce<Tree>((mergedPatch, [word, path, text]) => {
    const [value] = jsonOrText(text!);
    if (typeof value === "number" && String(value) !== text && word.startsWith(`${path}=`)) {
      writeNote(io, `${path} is stored as the number ${value}`, `for a text, write ${path}='"${text}"'`);
    }
    return merge(mergedPatch, treeOf(path!.split("."), toStorable(value)));
  }, {});
}

/** Replaces each bigint in a value with a string of its digits, because the store would round an integer beyond 2⁵³. */
function toStorable(value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(toStorable);
  return Object.fromEntries(Object.entries(value).map(([key, childValue]) => [key, toStorable(childValue)]));
}

/**
 * Splits a dotted path into the keys that exist in a tree. A plain split would not work, because a key may itself
 * contain dots, as a service name does.
 */
function splitPathIntoKeys(tree: unknown, path: string): string[] | undefined {
  if (typeof tree !== "object" || tree === null || Array.isArray(tree)) return undefined;
  for (const [key, subtree] of Object.entries(tree)) {
    const remainingKeys = path === key
      ? []
      : path.startsWith(`${key}.`)
      ? splitPathIntoKeys(subtree, path.slice(key.length + 1))
      : undefined;
    if (remainingKeys !== undefined) return [key, ...remainingKeys];
  }
  return undefined;
}

async function fetchAllPages<T>(fetchPage: (last: T | undefined) => Promise<T[]>): Promise<T[]> {
  for (const allItems: T[] = [];;) {
    const page = await fetchPage(allItems.at(-1));
    allItems.push(...page);
    if (page.length < PAGE_SIZE) return allItems;
  }
}

function printConfigs(io: Io, configs: readonly StoredConfig[]): void {
  if (io.json) return configs.forEach((entry) => io.out(`${jsonLine(entry)}\n`));
  const rows = configs.flatMap(({ name, version, values, authors }) =>
    [...leaves(values)].map((
      [path, value],
    ) => [name, String(version), path, formatSetting(path, value), authors[path] ?? ""])
  );
  const columns = ["CONFIG", "VERSION", "SETTING", "VALUE", "SET BY"].map((title) => ({
    title,
    flexible: title === "VALUE",
  }));
  io.out(rows.length === 0 ? "No settings in the store\n" : table(columns, rows, { io }));
}

async function printAuditLog(io: Io, store: ConfigStore, name: string): Promise<void> {
  const auditEntries = await fetchAllPages<AuditEntry>((last) =>
    store.auditLog(name, { limit: PAGE_SIZE, ...last && { before: last.version } })
  );
  if (io.json) return auditEntries.forEach((entry) => io.out(`${jsonLine(entry)}\n`));
  const rows = auditEntries.map(({ version, time, author, comment, paths, values }) => {
    const currentValues = leaves(values);
    const changeTexts = paths.map((path) =>
      currentValues.has(path) ? `${path}=${formatSetting(path, currentValues.get(path))}` : `${path} removed`
    );
    return [
      String(version),
      new Date(time).toISOString().replace(/\.\d+/, ""),
      author,
      changeTexts.join(", "),
      comment,
    ];
  });
  const columns = ["VERSION", "TIME", "AUTHOR", "CHANGE", "COMMENT"].map((title) => ({
    title,
    flexible: title === "CHANGE",
  }));
  io.out(rows.length === 0 ? `No changes of ${name}\n` : table(columns, rows, { io }));
}
