// deno-lint-ignore-file no-process-global -- Bun replaces `process.versions.bun` only if `process` is the global
/**
 * Reads the versions of the optional packages from their manifests.
 *
 * @module
 */

import { join } from "node:path";
import { type PackageName, rethrow } from "../../runtime/base/system/packages.ts";

interface Manifest {
  readonly version?: string;
}

/**
 * Returns the version of a package that muon would import.
 *
 * @throws {Error} If the manifest cannot be found or read, as in a bundle.
 */
export async function packageVersionOf(name: PackageName): Promise<string | undefined> {
  const { Bun } = globalThis as { readonly Bun?: { readonly isStandaloneExecutable?: boolean } };
  const manifest = Bun?.isStandaloneExecutable ? (await importEmbedded(name)).default : readInstalled(name);
  return manifest.version;
}

/** Reads by path, because the `exports` of many packages hide the manifest. Deno needs no permission for `require`. */
function readInstalled(name: PackageName): Manifest {
  const { createRequire, findPackageJSON } = process.getBuiltinModule("node:module");
  const load = createRequire(import.meta.url);
  if (process.versions.bun === undefined) return load(findPackageJSON(name, import.meta.url)!);
  // Bun lacks `findPackageJSON`, and its resolver would download a package if there is no `node_modules`.
  const paths = load.resolve.paths(name)!.map((folder) => join(folder, name, "package.json"));
  return load(paths.find(process.getBuiltinModule("node:fs").existsSync)!);
}

/**
 * Imports a manifest that a Bun binary contains. Only `bun build --compile` knows `process.versions.bun`, and so sees
 * literal names here. Other bundlers would fail on a manifest that `exports` hides. The `try` lets it build without the
 * package.
 */
async function importEmbedded(name: PackageName): Promise<{ readonly default: Manifest }> {
  try {
    switch (name) {
      case "@deno/kv":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "@deno/kv/package.json"
        );
      case "@google-cloud/pubsub":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "@google-cloud/pubsub/package.json"
        );
      case "@modelcontextprotocol/server":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "@modelcontextprotocol/server/package.json"
        );
      case "@msgpack/msgpack":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "@msgpack/msgpack/package.json"
        );
      case "@nats-io/jetstream":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "@nats-io/jetstream/package.json"
        );
      case "@nats-io/kv":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "@nats-io/kv/package.json"
        );
      case "@nats-io/nats-core":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "@nats-io/nats-core/package.json"
        );
      case "@nats-io/transport-node":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "@nats-io/transport-node/package.json"
        );
      case "@opentelemetry/api":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "@opentelemetry/api/package.json"
        );
      case "@platformatic/kafka":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "@platformatic/kafka/package.json"
        );
      case "amqplib":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "amqplib/package.json"
        );
      case "bson":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "bson/package.json"
        );
      case "cassandra-driver":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "cassandra-driver/package.json"
        );
      case "croner":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "croner/package.json"
        );
      case "ioredis":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "ioredis/package.json"
        );
      case "jose":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "jose/package.json"
        );
      case "mysql2":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "mysql2/package.json"
        );
      case "node-zookeeper-client":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! &&
            "node-zookeeper-client/package.json"
        );
      case "nsqjs":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "nsqjs/package.json"
        );
      case "postgres":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "postgres/package.json"
        );
      case "smol-toml":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "smol-toml/package.json"
        );
      case "yaml":
        return await import(
          /* webpackIgnore: true */ /* @vite-ignore */ process.versions.bun! && "yaml/package.json"
        );
    }
  } catch (error) {
    rethrow(error);
  }
}
