/** `muon store` */
import { countText } from "../view/count.ts";
import { stores } from "../../../os/kv/stores.ts";
import { parseStoreUrls } from "../../../os/kv/urls.ts";
import type { Db, DbField } from "../../../os/store/db.ts";
import { isName } from "../../../os/store/names.ts";
import type { Resource } from "../../../mod.ts";
import type { Clock } from "../../../plugin.ts";
import { parseValue } from "../../../runtime/config/values.ts";
import { type BackupOptions, backupSource, streamBackup, writeBackup } from "../../store/backup_file.ts";
import { sourceWithSelection } from "../../store/chosen_source.ts";
import { adaptedTo, type Destination } from "../../store/destination.ts";
import { isStoreUrl, OpenedStores } from "../../store/opened_stores.ts";
import { isPipe, openPipe, spoolToTemporaryFile } from "../../store/pipes.ts";
import { restore } from "../../store/restore.ts";
import type { BucketSelection } from "../../store/selection.ts";
import { type Snapshot, takeSnapshot } from "../../store/snapshot.ts";
import {
  bucketGroupsIn,
  countHeldLocks,
  hasEntries,
  type OpenStore,
  preconditionError,
  storeSource,
  type TransferContext,
  type TransferSource,
} from "../../store/transfer.ts";
import { uniqueFieldsOf } from "../../store/unique_fields.ts";
import { checkedForChanges } from "../../store/whole_source.ts";
import { checked, defineCommand, type Io, wrongUse } from "../command.ts";
import { writeNote } from "../internal/errors.ts";
import { printBuckets, printEntry, printRows } from "../internal/store_entries.ts";
import { jsonLine, printJson } from "../view/json.ts";

const HELP_COMMAND = "muon help store";
/** Time between two progress lines, in ms. */
const PROGRESS_INTERVAL = 2_000;
/** The allowed numbers of arguments for each action. */
const ARGUMENT_COUNTS: Readonly<Record<string, readonly number[]>> = {
  buckets: [0, 1],
  get: [2],
  backup: [1, 2],
  restore: [1, 2],
  copy: [2],
  migrate: [0, 1],
  drop_unique: [2, 3],
};

/** The URLs of the stores that `--kv` and `--db` choose. */
const chosenStoreUrlsResource: Resource<readonly string[]> = {
  name: "chosen stores",
  open(context) {
    const urlsFromFlags = [
      ...parseStoreUrls(context, "kv").values(),
      ...parseStoreUrls(context, "db").values(),
    ];
    return [...new Set([context.use(stores).urlOf(""), ...urlsFromFlags])];
  },
};

const brokerNameResource: Resource<string> = {
  name: "name of the broker",
  open: (context) => context.brokerName(),
};

export default defineCommand({
  summary: "Shows, backs up, restores, copies and migrates a store",
  usage: "ACTION ...",
  words: ["any"],
  examples: [
    "store backup shop.jsonl",
    "store restore shop.jsonl postgres://db/shop --logins keep",
    "store copy sqlite: postgres://db/shop",
    "store copy sqlite: sqlite: --from_namespace= --namespace shop",
    "store migrate --dry_run",
  ],
  details: "ACTION is backup FILE [STORE], restore FILE [STORE], copy FROM TO, or migrate [STORE].\n" +
    "A store is a URL, as for --kv, which is the default. Entries keep their expiries; locks are left out.\n" +
    "FILE may be - for stdout or stdin. Stop the services before restore and copy.\n" +
    "backup fails if a store without snapshots changes meanwhile. Waiting events go to the broker of --broker.\n" +
    "migrate converts a store to the newest format. A process that may do so also migrates it at its start.\n" +
    "The action drop_unique TABLE FIELD [STORE] allows duplicates in a field that no program declares unique any more.\n" +
    "The actions buckets [STORE], get BUCKET KEY and find TABLE [QUERY] show your data, but no entry of muon's own.\n" +
    "QUERY is pairs such as team=red score:=700, or the JSON of a table's query, with where, order and limit.",
  flags: {
    force: {
      type: "boolean",
      help: "Write over entries with the same keys; read an empty or a changing store",
    },
    replace: { type: "boolean", help: "The same, and delete its other entries" },
    logins: {
      type: "string",
      help: "Signing keys and sessions: keep in a recovery or move, omit for staging",
    },
    allow_lower_tokens: { type: "boolean", help: "Write to a store whose fencing tokens are lower" },
    without_expiries: { type: "boolean", help: "Read a store that cannot tell when its entries expire" },
    from_namespace: {
      type: "string",
      help: "Namespace that copy reads, if it is not --namespace; empty: none",
    },
    buckets: { type: "string", help: "Only these buckets and tables, as orders,muon.*" },
    except: { type: "string", help: "All buckets and tables but these" },
    dry_run: { type: "boolean", help: "Only show what migrate would do" },
  },
  needs: "mesh",
  changes: true,
  async run(io, commandLine) {
    const [action = "", ...actionArgs] = commandLine.words;
    const isFindAction = action === "find" && actionArgs.length > 0;
    if (
      !isFindAction &&
      !(Object.hasOwn(ARGUMENT_COUNTS, action) && ARGUMENT_COUNTS[action]!.includes(actionArgs.length))
    ) {
      throw wrongUse(
        action === "drop_unique"
          ? "Write drop_unique TABLE FIELD [STORE]"
          : "Write buckets [STORE], get BUCKET KEY, find TABLE [QUERY], backup FILE [STORE], restore FILE [STORE], copy FROM TO, or migrate [STORE]",
        HELP_COMMAND,
      );
    }
    const isDurableObjectUrl = Reflect.get(commandLine.flags, "worker") !== undefined &&
      actionArgs[0]?.startsWith("cloudflare:");
    if (action === "backup" && (isDurableObjectUrl || isStoreUrl(actionArgs[0]!))) {
      throw wrongUse(
        "The word after backup names a store, but the file comes first. For a file of that name, begin with ./",
        "muon store backup FILE STORE",
      );
    }
    const { flags, system } = commandLine;
    if (flags.dry_run && action !== "migrate") throw wrongUse("Only migrate has --dry_run", HELP_COMMAND);
    const { logins } = flags;
    if (
      logins !== undefined &&
      (logins !== "keep" && logins !== "omit" || !["restore", "copy"].includes(action))
    ) {
      throw wrongUse("Only restore and copy have --logins, which is keep or omit", HELP_COMMAND);
    }
    const bucketSelection = bucketSelectionOf(action, flags);
    const { namespace = "" } = commandLine.options;
    const { from_namespace: sourceNamespace = namespace } = flags;
    if (flags.from_namespace !== undefined && action !== "copy") {
      throw wrongUse("Only copy has --from_namespace", HELP_COMMAND);
    }
    await checked(() => parseValue("namespace", [sourceNamespace], "--from_namespace"), HELP_COMMAND);
    if (sourceNamespace !== namespace && /^muon(:|$)/.test(actionArgs[0]!)) {
      throw wrongUse("muon: has only the namespace of its service", "name the store that muon os uses");
    }
    const mesh = await commandLine.mesh();
    const storeUrls = await checked(() => mesh.use(chosenStoreUrlsResource), HELP_COMMAND);
    await using openedStores = new OpenedStores(mesh);
    const resolveStoreUrl = (url: string | undefined): string => {
      if (url !== undefined || storeUrls.length === 1) return url ?? storeUrls[0]!;
      throw wrongUse(
        "--kv and --db choose several stores: name one at a time",
        `muon store ${action} ${action === "drop_unique" ? "TABLE FIELD" : "FILE"} STORE`,
      );
    };
    const transferContext = {
      system,
      signal: io.signal,
      note: (noticeText: string) => writeNote(io, noticeText),
    };
    const readOptions = { ...transferContext, withoutExpiries: flags.without_expiries === true };
    const reportProgress = createProgressReporter(io, system.clock);

    const applySelection = (unfilteredSource: TransferSource, target?: OpenStore): TransferSource =>
      sourceWithSelection(unfilteredSource, bucketSelection, {
        ...transferContext,
        allowsEmpty: flags.force === true,
        groupsOfTarget: target && (() => bucketGroupsIn(target, transferContext)),
      });
    /**
     * Fails if a source store is empty, unless `--force` is set. Takes a snapshot of a live store, whose services
     * continue to write while it is read.
     */
    const prepareSource = async (store: OpenStore): Promise<Snapshot | undefined> => {
      if (!flags.force && !await hasEntries(store, transferContext)) {
        throw preconditionError(`${store.url} ${NO_ENTRIES_TEXT}, or add --force`);
      }
      const liveStore = store.kv.live;
      return liveStore && await takeSnapshot(liveStore, { ...transferContext, progress: reportProgress });
    };
    const openSource = async (url: string): Promise<OpenStore> => {
      const store = await openedStores.inspect(url, sourceNamespace);
      if (store.isCreated || flags.force) return await openedStores.open(url, sourceNamespace);
      throw preconditionError(`${store.url} does not exist: check its address and namespace`);
    };
    /** Returns the selected entries of a store. Unless `--force` is set, they must be those of one moment. */
    const wholeSource = (
      store: OpenStore,
      snapshot: Snapshot | undefined,
      target?: OpenStore,
    ): TransferSource => {
      const onChange = (): void => {
        const problem = `${store.url} has changed meanwhile, so the ${action} is no snapshot of one moment`;
        if (flags.force) return transferContext.note(problem);
        throw preconditionError(
          `${problem}. Stop the services that write, or use the server's own backup. --force accepts that it may have half a transaction`,
        );
      };
      const source = applySelection(storeSource(store, readOptions, snapshot), target);
      if (snapshot?.lacksChanges) onChange();
      const isOfOneMoment = snapshot !== undefined || (store.kv.can.snapshots && store.kv.dump !== undefined);
      return isOfOneMoment ? source : checkedForChanges(source, { clock: system.clock, onChange });
    };
    if (action === "get") return await printEntry(io, actionArgs, { mesh, openedStores, namespace });
    if (action === "find") return await printRows(io, actionArgs, { mesh, openedStores, namespace });
    if (action === "buckets") {
      const listedStores: OpenStore[] = [];
      for (const url of actionArgs.length > 0 ? actionArgs : storeUrls) {
        const store = await openedStores.inspect(url, namespace);
        if (store.isCreated && store.canList) listedStores.push(await openedStores.open(url, namespace));
        else transferContext.note(`${store.url} ${store.canList ? NO_ENTRIES_TEXT : "cannot list its keys"}`);
      }
      return await printBuckets(io, listedStores, transferContext);
    }
    if (action === "migrate") {
      for (const url of actionArgs.length > 0 ? actionArgs : storeUrls) {
        const store = await openedStores.inspect(url, namespace);
        const canBeMigrated = store.isCreated && store.canList;
        const options = { ...transferContext, dryRun: flags.dry_run === true };
        const plan = canBeMigrated
          ? await store.driver.migrate?.({ dryRun: true, signal: io.signal })
          : undefined;
        if (plan !== undefined && plan.from !== plan.to) {
          // Use the driver alone, because opening the store would migrate it.
          await migrateStore(io, { url: store.url, kv: store.driver }, options);
          continue;
        }
        const openStore = canBeMigrated ? await openedStores.open(url, namespace) : undefined;
        if (!store.isCreated || (openStore && !await hasEntries(openStore, transferContext))) {
          transferContext.note(`${store.url} ${NO_ENTRIES_TEXT}`);
        }
        await migrateStore(io, openStore ?? store, options);
      }
      return 0;
    }
    if (action === "drop_unique") {
      return await dropUnique(io, await openSource(resolveStoreUrl(actionArgs[2])), {
        table: actionArgs[0]!,
        field: actionArgs[1]!,
      });
    }
    if (action === "backup") {
      const store = await openSource(resolveStoreUrl(actionArgs[1]));
      await using snapshot = await prepareSource(store);
      const backupOptions = {
        store: store.url,
        time: Math.round(system.clock.wall()),
        selection: bucketSelection,
        progress: reportProgress,
      };
      await backUp(io, wholeSource(store, snapshot), {
        ...backupOptions,
        signal: io.signal,
        to: actionArgs[0]!,
      });
      return 0;
    }
    const sourceStore = action === "copy" ? await openSource(actionArgs[0]!) : undefined;
    const targetStore = await openedStores.open(resolveStoreUrl(actionArgs[1]), namespace);
    if (sourceStore === targetStore) {
      throw wrongUse("FROM and TO are the same store", "muon store copy sqlite: postgres://db/shop");
    }
    await using spooledFile = sourceStore === undefined && await isPipe(actionArgs[0]!)
      ? await spoolToTemporaryFile(actionArgs[0]!, io)
      : undefined;
    await using snapshot = sourceStore && await prepareSource(sourceStore);
    const source = sourceStore === undefined
      ? applySelection(backupSource(spooledFile?.path ?? actionArgs[0]!, actionArgs[0]!), targetStore)
      : wholeSource(sourceStore, snapshot, targetStore);
    const selectedSource = adaptedTo(source, {
      logins: logins as Destination["logins"],
      broker: mesh.use(brokerNameResource),
      // A Worker has only its own broker.
      isBrokerNamed: targetStore.kv.live !== undefined ||
        (commandLine.options.broker ?? commandLine.options.brokerAddress) !== undefined,
      isFile: targetStore.kv.name === "sqlite",
    });
    const restoreResult = await restore(
      selectedSource,
      targetStore,
      {
        ...transferContext,
        existing: flags.replace ? "replace" : flags.force ? "overwrite" : "refuse",
        allowLowerTokens: flags.allow_lower_tokens === true,
        beforeWrites: () => Promise.resolve(selectedSource.notes().forEach(transferContext.note)),
        progress: reportProgress,
      },
    );
    // Ignore errors of this last check: the copy is complete, so a source that has become unreachable must not fail the
    // command.
    if (sourceStore !== undefined && await countHeldLocks(sourceStore, transferContext).catch(() => 0) > 0) {
      transferContext.note(IN_USE_WARNING);
    }
    return printTransferResult(io, {
      from: sourceStore?.url ?? actionArgs[0]!,
      to: targetStore.url,
      ...restoreResult,
    });
  },
});

/**
 * Reads `--buckets` and `--except`. An empty value is an error: it may come from an unset shell variable, and must not
 * select everything.
 */
function bucketSelectionOf(
  action: string,
  flags: Partial<Record<keyof BucketSelection, string>>,
): BucketSelection {
  const bucketNamesOf = (flag: keyof BucketSelection): readonly string[] => {
    const bucketNames = flags[flag]?.split(",").map((name) => name.trim()) ?? [];
    if (bucketNames.length > 0 && !["backup", "restore", "copy"].includes(action)) {
      throw wrongUse(`${action} has no --${flag}`, HELP_COMMAND);
    }
    if (bucketNames.every((name) => isName(name.replace(/\*$/, "")))) return bucketNames;
    throw wrongUse(
      `--${flag} takes names with commas between them, which may end in *`,
      `--${flag} 'orders,muon.*'`,
    );
  };
  return { buckets: bucketNamesOf("buckets"), except: bucketNamesOf("except") };
}

async function backUp(
  io: Io,
  source: TransferSource,
  { to: targetPath, ...backupOptions }: BackupOptions & { readonly to: string },
): Promise<0> {
  const transferEndpoints = { from: backupOptions.store, to: targetPath };
  if (!await isPipe(targetPath)) {
    return printTransferResult(io, {
      ...transferEndpoints,
      entries: await writeBackup(targetPath, source, backupOptions),
    });
  }
  if (targetPath === "-" && io.terminal) {
    throw wrongUse(
      "A backup has secrets, so it is not written to a terminal",
      "muon store backup - | gzip > shop.jsonl.gz",
    );
  }
  await using pipe = await openPipe(targetPath, io);
  // Print the summary to stderr, because the backup itself may be going to stdout.
  return printTransferResult({ ...io, out: io.err }, {
    ...transferEndpoints,
    entries: await streamBackup(pipe.write, source, backupOptions),
  });
}

const NO_ENTRIES_TEXT = "has no entries: check its address and namespace";
const IN_USE_WARNING =
  "Locks are held in the source, so services may still use it. What they write from now on is not copied";

async function migrateStore(
  io: Io,
  { kv: kvStore, url }: Pick<OpenStore, "url"> & Partial<OpenStore>,
  { dryRun, signal, note: reportProgress }: TransferContext & { readonly dryRun: boolean },
): Promise<void> {
  const { from: oldFormatVersion, to: newFormatVersion } =
    await kvStore?.migrate?.({ dryRun, signal, progress: reportProgress }) ?? { from: 1, to: 1 };
  if (io.json) {
    printJson(io, {
      store: url,
      from: oldFormatVersion,
      to: newFormatVersion,
      migrated: oldFormatVersion !== newFormatVersion && !dryRun,
    });
  } else if (oldFormatVersion === newFormatVersion) io.out(`${url} needs no migration\n`);
  else {io.out(
      `${url} ${
        dryRun ? "would be" : "is"
      } migrated from format ${oldFormatVersion} to ${newFormatVersion}\n`,
    );}
}

async function dropUnique(
  io: Io,
  { kv: kvStore, url }: OpenStore,
  { table: tableName, field: fieldName }: DbField,
): Promise<0> {
  const db: Partial<Db> = kvStore;
  if (db.dropUnique === undefined) {
    throw preconditionError(`${url} keeps no unique fields itself. Name the database of the table`);
  }
  if (!await db.dropUnique({ table: tableName, field: fieldName })) {
    const uniqueFieldsText = (await uniqueFieldsOf(kvStore)).map((uniqueField) =>
      `${uniqueField.table} ${uniqueField.field}`
    ).sort().join(", ") ||
      "none";
    throw preconditionError(
      `${tableName} has no unique field ${fieldName} in ${url}. The unique fields are: ${uniqueFieldsText}`,
    );
  }
  io.out(
    `${
      io.json
        ? jsonLine({ store: url, table: tableName, field: fieldName })
        : `${fieldName} of ${tableName} is no longer unique in ${url}`
    }\n`,
  );
  return 0;
}

function createProgressReporter(io: Io, clock: Clock): (doneCount: number, totalCount?: number) => void {
  let nextReportAt = clock.now() + PROGRESS_INTERVAL;
  return (doneCount, totalCount) => {
    if (clock.now() < nextReportAt) return;
    nextReportAt = clock.now() + PROGRESS_INTERVAL;
    const progressText = totalCount === undefined
      ? `${doneCount} entries`
      : `${doneCount} of ${totalCount} entries`;
    writeNote(io, progressText);
  };
}

function printTransferResult(
  io: Io,
  result: Readonly<Record<"from" | "to", string> & { entries: number; expired?: number; deleted?: number }>,
): 0 {
  const {
    from: sourceLabel,
    to: targetLabel,
    entries: entryCount,
    expired: expiredCount,
    deleted: deletedCount,
  } = result;
  const extraCountsText = `${expiredCount ? `, ${expiredCount} had expired` : ""}${
    deletedCount ? `, ${deletedCount} deleted` : ""
  }`;
  io.out(
    `${
      io.json
        ? jsonLine(result)
        : `${
          countText(entryCount, "entry", "entries")
        } from ${sourceLabel} to ${targetLabel}${extraCountsText}`
    }\n`,
  );
  return 0;
}
