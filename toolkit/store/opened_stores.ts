/**
 * Opens the stores whose URLs are given to `muon store`.
 *
 * @module
 */

import { type Mesh, MuonError, type Resource } from "../../mod.ts";
import { DB_STORE_KIND as DB } from "../../os/db/databases.ts";
import { KV_STORE_KIND, type StoreKind } from "../../os/kv/kinds.ts";
import { stores } from "../../os/kv/stores.ts";
import { normalizeStoreUrl } from "../../os/kv/urls.ts";
import type { Kv } from "../../os/store/kv.ts";
import { redactCredentials } from "../../runtime/base/log/redact.ts";
import type { TargetStore } from "./internal/workflows.ts";

/** The facts about a store that can be learned without creating or changing it. */
export interface InspectedStore {
  /** The store's URL without the password. */
  readonly url: string;
  /** Whether the store's file or tables exist. */
  readonly isCreated: boolean;
  /** Whether the store can list its keys. A cache cannot. */
  readonly canList: boolean;
  /** The store's driver. Any read or write may create or migrate the store. */
  readonly driver: Kv;
}

/** Creates only the driver of a store. Opening the full store would read from it at once, and so create its tables. */
const driverFactory: Resource<(url: string, kind: StoreKind) => Promise<Kv>> = {
  name: "drivers of stores",
  open: (context) => (url, { kind, ...choice }) => context.plugin<Kv>(kind, { ...choice, url }),
};

/**
 * The stores that the command has opened. The command does not publish their outbox events, because it may use a
 * different broker than the services.
 */
export class OpenedStores implements AsyncDisposable {
  readonly #mesh: Mesh;
  readonly #openedStores = new Map<string, TargetStore>();
  readonly #closers: (() => PromiseLike<void>)[] = [];

  constructor(mesh: Mesh) {
    this.#mesh = mesh;
  }

  /** Returns information about a store, without creating the store. */
  async inspect(rawUrl: string, namespace: string): Promise<InspectedStore> {
    const url = normalizeStoreUrl(rawUrl);
    const kv = await this.#mesh.use(driverFactory)(url, kindOf(url, namespace));
    // Close the driver only at the end, because a user's own plugin may return the same object when the store is opened
    // later.
    this.#closers.push(() => kv[Symbol.asyncDispose]());
    return {
      url: displayUrl(url, namespace),
      isCreated: await kv.isCreated?.() ?? true,
      canList: kv.can.list !== false,
      driver: kv,
    };
  }

  /** Opens a store, and creates it if it is missing. */
  async open(rawUrl: string, namespace: string): Promise<TargetStore> {
    const url = normalizeStoreUrl(rawUrl);
    const key = `${namespace} ${url}`;
    if (!this.#openedStores.has(key)) {
      const store = this.#mesh.use(stores).create(url, kindOf(url, namespace));
      this.#closers.push(() => store.close());
      store.leaveEvents();
      await store.ready();
      const kv = await store.open();
      if (kv.can.list === false) {
        const message = `${
          displayUrl(url, namespace)
        } cannot list its keys, so it cannot be backed up, restored or copied`;
        throw new MuonError("unimplemented", message, { id: "muon.kv" });
      }
      this.#openedStores.set(key, { kv, url: displayUrl(url, namespace), store });
    }
    return this.#openedStores.get(key)!;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#closers.map((close) => close()));
  }
}

/**
 * Whether an argument is the URL of a store rather than a file name. A colon alone does not decide that, because a file
 * name may contain a time of day.
 */
export function isStoreUrl(word: string): boolean {
  const [, scheme = "", slashes] = /^([\w+-]{2,}):(\/\/)?/.exec(normalizeStoreUrl(word)) ?? [];
  return slashes !== undefined || [KV_STORE_KIND, DB].some(({ builtIn }) => Object.hasOwn(builtIn, scheme));
}

function kindOf(url: string, namespace: string): StoreKind {
  const scheme = url.split(":", 1)[0]!;
  return {
    ...Object.hasOwn(DB.builtIn, scheme) && !Object.hasOwn(KV_STORE_KIND.builtIn, scheme)
      ? DB
      : KV_STORE_KIND,
    namespace,
  };
}

function displayUrl(url: string, namespace: string): string {
  return namespace === "" ? redactCredentials(url) : `${redactCredentials(url)} (namespace ${namespace})`;
}
