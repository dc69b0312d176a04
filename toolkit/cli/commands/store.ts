/** `muon store` */
import { KIND as DB } from "../../../os/db/databases.ts";
import { KV } from "../../../os/kv/kinds.ts";
import { stores } from "../../../os/kv/stores.ts";
import { parseUrls, storeUrl } from "../../../os/kv/urls.ts";
import { type Mesh, MuonError, type Resource } from "../../../mod.ts";
import type { Clock } from "../../../plugin.ts";
import { parseValue } from "../../process/command_line.ts";
import { backupSource, writeBackup } from "../../store/backup_file.ts";
import {
  hasEntries,
  heldLocks,
  type OpenStore,
  refusal,
  storeSource,
  type TransferContext,
} from "../../store/transfer.ts";
import {
  type TargetStore,
  transferWithWorkflows,
  type WorkflowTransferOptions,
} from "../../store/workflows.ts";
import { checked, defineCommand, type Io, wrongUse } from "../command.ts";
import { writeNote } from "../errors.ts";
import { jsonLine } from "../view/json.ts";

const HELP = "muon help store";
/** Time between two lines of progress, in ms. */
const PROGRESS = 2_000;
/** The numbers of words that each action takes. */
const WORDS: Readonly<Record<string, readonly number[]>> = {
  backup: [1, 2],
  restore: [1, 2],
  copy: [2],
  migrate: [0, 1],
};

/** The URLs of the stores that `--kv` and `--db` choose. */
const chosen: Resource<readonly string[]> = {
  name: "chosen stores",
  open(context) {
    const named = [...parseUrls(context, "kv").values(), ...parseUrls(context, "db").values()];
    return [...new Set([context.use(stores).urlOf(""), ...named])];
  },
};

export default defineCommand({
  summary: "Backs up, restores, copies and migrates a store",
  usage: "ACTION ...",
  words: ["any"],
  examples: [
    "store backup shop.jsonl",
    "store restore shop.jsonl postgres://db/shop",
    "store copy sqlite: postgres://db/shop",
    "store copy sqlite: sqlite: --from_namespace= --namespace shop",
    "store migrate --dry_run",
  ],
  details: "ACTION is backup FILE [STORE], restore FILE [STORE], copy FROM TO, or migrate [STORE].\n" +
    "A store is a URL, as for --kv, which is the default. Entries keep their expiries; locks are left out.\n" +
    "backup is safe while services run. Stop them before restore and copy.\n" +
    "migrate converts a store to the newest format. Processes of earlier releases fail afterwards.",
  flags: {
    force: { type: "boolean", help: "Write over entries with the same keys; read an empty store" },
    replace: { type: "boolean", help: "The same, and delete its other entries" },
    allow_lower_tokens: { type: "boolean", help: "Write to a store whose fencing tokens are lower" },
    without_expiries: { type: "boolean", help: "Read a store that cannot tell when its entries expire" },
    from_namespace: {
      type: "string",
      help: "Namespace that copy reads, if it is not --namespace; empty: none",
    },
    workflows: { type: "string", help: "only or skip: restore or copy only workflows, or all but them" },
    dry_run: { type: "boolean", help: "Only show what migrate would do" },
  },
  needs: "mesh",
  changes: true,
  async run(io, line) {
    const [action = "", ...words] = line.words;
    if (!Object.hasOwn(WORDS, action) || !WORDS[action]!.includes(words.length)) {
      throw wrongUse(
        "Write backup FILE [STORE], restore FILE [STORE], copy FROM TO, or migrate [STORE]",
        HELP,
      );
    }
    const { flags, system } = line;
    if (flags.dry_run && action !== "migrate") throw wrongUse("Only migrate has --dry_run", HELP);
    const workflows = partOf(action, flags);
    const { namespace = "" } = line.options;
    const { from_namespace: source = namespace } = flags;
    if (flags.from_namespace !== undefined && action !== "copy") {
      throw wrongUse("Only copy has --from_namespace", HELP);
    }
    await checked(() => parseValue("namespace", [source], "--from_namespace"), HELP);
    if (source !== namespace && /^muon(:|$)/.test(words[0]!)) {
      throw wrongUse("muon: has only the namespace of its service", "name the store that muon os uses");
    }
    const mesh = await line.mesh();
    const urls = await checked(() => mesh.use(chosen), HELP);
    await using opened = new OpenedStores(mesh);
    const open = (url: string | undefined) => {
      if (url !== undefined || urls.length === 1) return opened.open(url ?? urls[0]!, namespace);
      throw wrongUse(
        "--kv and --db choose several stores: name one at a time",
        `muon store ${action} FILE STORE`,
      );
    };
    const context = { system, signal: io.signal, note: (text: string) => writeNote(io, text) };
    const reading = { ...context, withoutExpiries: flags.without_expiries === true };
    const progress = progressTo(io, system.clock);

    const sourceOf = async (store: OpenStore) => {
      if (flags.force || await hasEntries(store, context)) return storeSource(store, reading);
      throw refusal(`${store.url} ${EMPTY}, or add --force`);
    };
    if (action === "migrate") {
      for (const url of words.length > 0 ? words : urls) {
        const store = await open(url);
        if (!await hasEntries(store, context)) context.note(`${store.url} ${EMPTY}`);
        await migrate(io, store, { ...context, dryRun: flags.dry_run === true });
      }
      return 0;
    }
    if (action === "backup") {
      const store = await open(words[1]);
      const about = { store: store.url, time: Math.round(system.clock.wall()), progress };
      const entries = await writeBackup(words[0]!, await sourceOf(store), about);
      return print(io, { from: store.url, to: words[0]!, entries });
    }
    const from = action === "copy" ? await opened.open(words[0]!, source) : undefined;
    const to = await open(words[1]);
    if (from === to) {
      throw wrongUse("FROM and TO are the same store", "muon store copy sqlite: postgres://db/shop");
    }
    const result = await transferWithWorkflows(
      from === undefined ? backupSource(words[0]!) : await sourceOf(from),
      to,
      {
        ...context,
        existing: flags.replace ? "replace" : flags.force ? "overwrite" : "refuse",
        allowLowerTokens: flags.allow_lower_tokens === true,
        workflows,
        progress,
      },
    );
    if (from !== undefined && await heldLocks(from, context) > 0) context.note(IN_USE);
    return print(io, { from: from?.url ?? words[0]!, to: to.url, ...result });
  },
});

/** Reads `--workflows`. `--replace` would delete the part of the target that the flag leaves out. */
function partOf(
  action: string,
  { workflows, replace }: { readonly workflows?: string; readonly replace?: boolean },
): WorkflowTransferOptions["workflows"] {
  if (workflows === undefined) return undefined;
  const writes = action === "restore" || action === "copy";
  if (writes && !replace && (workflows === "only" || workflows === "skip")) return workflows;
  throw wrongUse("--workflows is only or skip, for restore and copy without --replace", HELP);
}

/** A store that is named wrongly is created, and so looks empty. */
const EMPTY = "has no entries: check its address and namespace";
const IN_USE =
  "Locks are held in the source, so services may still use it. What they write from now on is not copied";

/** The stores that the command has opened. It publishes none of their events: it may have another broker than the services. */
class OpenedStores implements AsyncDisposable {
  readonly #mesh: Mesh;
  readonly #opened = new Map<string, TargetStore>();
  readonly #closers: (() => Promise<void>)[] = [];

  constructor(mesh: Mesh) {
    this.#mesh = mesh;
  }

  async open(given: string, namespace: string): Promise<TargetStore> {
    const url = storeUrl(given);
    const key = `${namespace} ${url}`;
    if (!this.#opened.has(key)) {
      const name = url.split(":", 1)[0]!;
      const kind = Object.hasOwn(DB.builtIn, name) && !Object.hasOwn(KV.builtIn, name) ? DB : KV;
      const store = this.#mesh.use(stores).create(url, { ...kind, namespace });
      this.#closers.push(() => store.close());
      store.leaveEvents();
      await store.ready();
      const shown = namespace === "" ? store.url : `${store.url} (namespace ${namespace})`;
      const kv = await store.open();
      if (kv.can.list === false) {
        throw new MuonError(
          "unimplemented",
          `${shown} cannot list its keys, so it cannot be backed up, restored, copied or migrated`,
          { id: "muon.kv" },
        );
      }
      this.#opened.set(key, { kv, url: shown, store });
    }
    return this.#opened.get(key)!;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#closers.map((close) => close()));
  }
}

async function migrate(
  io: Io,
  { kv, url }: OpenStore,
  { dryRun, signal, note }: TransferContext & { readonly dryRun: boolean },
): Promise<void> {
  const { from, to } = await kv.migrate?.({ dryRun, signal, progress: note }) ?? { from: 1, to: 1 };
  if (io.json) io.out(`${jsonLine({ store: url, from, to, migrated: from !== to && !dryRun })}\n`);
  else if (from === to) io.out(`${url} needs no migration\n`);
  else io.out(`${url} ${dryRun ? "would be" : "is"} migrated from format ${from} to ${to}\n`);
}

function progressTo(io: Io, clock: Clock): (done: number, total?: number) => void {
  let next = clock.now() + PROGRESS;
  return (done, total) => {
    if (clock.now() < next) return;
    next = clock.now() + PROGRESS;
    const line = total === undefined ? `${done} entries` : `${done} of ${total} entries`;
    writeNote(io, line);
  };
}

function print(
  io: Io,
  result: Readonly<Record<"from" | "to", string> & { entries: number; expired?: number; deleted?: number }>,
): 0 {
  const { from, to, entries, expired, deleted } = result;
  const more = `${expired ? `, ${expired} had expired` : ""}${deleted ? `, ${deleted} deleted` : ""}`;
  io.out(
    `${
      io.json
        ? jsonLine(result)
        : `${entries} ${entries === 1 ? "entry" : "entries"} from ${from} to ${to}${more}`
    }\n`,
  );
  return 0;
}
