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
import { reportConfigEffect } from "../internal/config_effect.ts";
import { writeNote } from "../internal/errors.ts";
import { readInput } from "../input.ts";
import { warnOfOtherStores } from "../internal/other_backends.ts";
import { printJson } from "../view/json.ts";
import { formatTable } from "../view/table.ts";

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
    "The exit code is 1 if a running node does not take the change, which is stored all the same.\n" +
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
  async run(io, commandLine) {
    const [action, configNameArgument, ...actionArgs] = commandLine.words;
    const environment = commandLine.flags.shared ? undefined : commandLine.setting("environment");
    const configName = environment && configNameArgument?.includes("@") === false
      ? `${configNameArgument}@${environment}`
      : configNameArgument;
    const { platform } = commandLine.system;
    const { comment, author = platform.env("USER") || platform.env("USERNAME") || platform.hostname } =
      commandLine.flags;
    const mesh = await commandLine.mesh();
    const configKvStore = mesh.use(stores).of(CONFIG_BUCKET);
    configKvStore.leaveEvents();
    const store = mesh.use(
      /^muon:?$/.test(configKvStore.url) ? remoteConfigStore : configStore,
    );
    let isTaken = true;
    await checked(async () => {
      if (action === undefined) {
        return printConfigs(
          io,
          await fetchAllPages<StoredConfig>((lastItem) =>
            store.search({ limit: PAGE_SIZE, ...lastItem && { after: lastItem.name } })
          ),
        );
      }
      if (configName === undefined) {
        throw wrongUse("Write an action and the name of a config", "muon config get shop");
      }
      if (action === "log" && actionArgs.length === 0) return await printAuditLog(io, store, configName);
      if (action === "get" && actionArgs.length === 0 && configName !== configNameArgument) {
        const environmentConfig = await store.read(configName);
        return printConfigs(io, [
          await store.read(configNameArgument!),
          ...environmentConfig.version > 0 ? [environmentConfig] : [],
        ]);
      }
      if (action === "get" && actionArgs.length === 0) {
        return printConfigs(io, [await store.read(configName)]);
      }
      const { config, paths: settingPaths } = await applyChange(store, {
        action,
        name: configName,
        words: actionArgs,
        io,
        options: { author, comment },
      });
      printConfigs(io, [config]);
      const servicesWithOtherStore = await warnOfOtherStores(io, commandLine, {
        config: configName.split("@")[0]!,
        url: configKvStore.url,
      });
      const storedPaths = [...leaves(config.values).keys()];
      isTaken = await reportConfigEffect(io, commandLine, {
        layerName: configName,
        version: config.version,
        changedPaths: settingPaths,
        storedPaths,
        servicesWithOtherStore,
      });
    }, HELP_COMMAND);
    return isTaken ? 0 : 1;
  },
});

/** Performs `set`, `unset` or `rollback`. Returns the new config, and the paths of the settings that the action affects. */
async function applyChange(store: ConfigStore, { action, name: configName, words: actionArgs, io, options }: {
  readonly action: string;
  readonly name: string;
  readonly words: readonly string[];
  readonly io: Io;
  readonly options: ChangeOptions;
}): Promise<{ readonly config: StoredConfig; readonly paths: readonly string[] }> {
  if (action === "set" && actionArgs.length > 0) {
    const configPatch = await parseSettingValues(actionArgs, io);
    return {
      config: await store.update(configName, configPatch, options),
      paths: [...leaves(configPatch).keys()],
    };
  }
  if (action === "unset" && actionArgs.length > 0) {
    const { values } = await store.read(configName);
    const configPatch = actionArgs.reduce<Tree>((mergedPatch, path) => {
      const keys = splitPathIntoKeys(values, path);
      if (keys === undefined) {
        throw wrongUse(
          `The store has no setting ${path} for ${configName}`,
          `muon config get ${configName.split("@")[0]}`,
        );
      }
      return merge(mergedPatch, treeOf(keys, null));
    }, {});
    return { config: await store.update(configName, configPatch, options), paths: actionArgs };
  }
  if (action === "rollback" && /^\d{1,9}$/.test(actionArgs.join(" "))) {
    const oldValuesByPath = leaves((await store.read(configName)).values);
    const config = await store.rollback(configName, Number(actionArgs[0]), options);
    const newValuesByPath = leaves(config.values);
    const settingPaths = [...new Set([...oldValuesByPath.keys(), ...newValuesByPath.keys()])];
    return {
      config,
      paths: settingPaths.filter((path) => !isEqual(oldValuesByPath.get(path), newValuesByPath.get(path))),
    };
  }
  throw wrongUse(
    "Write get NAME, set NAME PATH=VALUE, unset NAME PATH, log NAME, or rollback NAME VERSION",
    HELP_COMMAND,
  );
}

async function parseSettingValues(actionArgs: readonly string[], io: Io): Promise<Tree> {
  const assignmentMatches = actionArgs.map((assignmentText) => /^([^\s{@:=]+):?=(.*)$/s.exec(assignmentText));
  if (!assignmentMatches.every((assignmentMatch) => assignmentMatch !== null)) {
    return toStorable(await readInput(actionArgs, { io })) as Tree;
  }
  return assignmentMatches.reduce<Tree>((mergedPatch, [assignmentText, path, valueText]) => {
    const value = jsonOrText(valueText!);
    if (typeof value === "number" && String(value) !== valueText && assignmentText.startsWith(`${path}=`)) {
      writeNote(io, `${path} is stored as the number ${value}`, `for a text, write ${path}='"${valueText}"'`);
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

async function fetchAllPages<T>(fetchPage: (lastItem: T | undefined) => Promise<T[]>): Promise<T[]> {
  for (const allItems: T[] = [];;) {
    const page = await fetchPage(allItems.at(-1));
    allItems.push(...page);
    if (page.length < PAGE_SIZE) return allItems;
  }
}

function printConfigs(io: Io, configs: readonly StoredConfig[]): void {
  if (io.json) return configs.forEach((config) => printJson(io, config));
  const tableRows = configs.flatMap(({ name, version, values, authors: authorByPath }) =>
    [...leaves(values)].map((
      [path, value],
    ) => [name, String(version), path, formatSetting(path, value), authorByPath[path] ?? ""])
  );
  const columns = ["CONFIG", "VERSION", "SETTING", "VALUE", "SET BY"].map((title) => ({
    title,
    flexible: title === "VALUE",
  }));
  io.out(tableRows.length === 0 ? "No settings in the store\n" : formatTable(columns, tableRows, { io }));
}

async function printAuditLog(io: Io, store: ConfigStore, configName: string): Promise<void> {
  const auditEntries = await fetchAllPages<AuditEntry>((lastItem) =>
    store.auditLog(configName, { limit: PAGE_SIZE, ...lastItem && { before: lastItem.version } })
  );
  if (io.json) return auditEntries.forEach((auditEntry) => printJson(io, auditEntry));
  const tableRows = auditEntries.map(({ version, time, author, comment, paths, values }) => {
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
  io.out(tableRows.length === 0 ? `No changes of ${configName}\n` : formatTable(columns, tableRows, { io }));
}
