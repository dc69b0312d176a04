/**
 * Creates the mesh of a process that only makes calls. This file is not in `runtime/mesh/`, because it reads settings,
 * and the edge must use that folder without them.
 *
 * @module
 */

import { providePackages } from "../base/system/packages.ts";
import { atTopLevel } from "../base/system/async_context.ts";
import { startChecksOf } from "../base/model/resource.ts";
import { StartProblems } from "../base/system/start_problems.ts";
import { withoutNull } from "../base/util/without_null.ts";
import { checkOptions } from "../config/values.ts";
import { type Assembler, inSandbox } from "../mesh/components.ts";
import { MESH_OPTIONS, readSettings, type Settings, withSettings } from "../config/settings.ts";
import type { Mesh } from "../mesh/mesh.ts";
import { MeshCore } from "../mesh/mesh_core.ts";
import type { PartOptions } from "../mesh/part_factory.ts";
import type { ConnectOptions, MeshOptions } from "../config/options.ts";
import { PluginCatalog } from "../config/plugin_catalog.ts";
import { checkProjectNamespace } from "./project_namespace.ts";
import { checkTls } from "./tls.ts";
import { renewTls, tlsReader } from "./internal/tls_renewal.ts";
import { checkWaiting, waitForServices } from "./internal/wait_for.ts";
import { rethrowWithPermissionAdvice } from "../base/system/deno_permissions.ts";

/**
 * Connects a process that only makes calls. Reads environment variables such as `MICRO_REGISTRY`, but not the command
 * line.
 *
 * @param assembler Creates the registry, the broker and the other components, and knows their defaults.
 * @param connectOptions The program's options.
 * @throws {TypeError} If an option is unknown, or an implementation lacks a method.
 */
export async function connectMesh(assembler: Assembler, connectOptions: ConnectOptions): Promise<Mesh> {
  const options = withoutNull(connectOptions);
  checkOptions(options, { of: "connect", names: { ...MESH_OPTIONS, worker: {} } });
  checkWaiting(options);
  providePackages(options.packages);
  const system = inSandbox(options.system ?? await assembler.system(), options);
  let settings = await readSettings(system.platform, {
    args: false,
    scope: "mesh",
    catalog: new PluginCatalog({ platform: system.platform, builtIn: assembler.builtIn, options }),
    code: options,
  });
  if (options.worker !== undefined) {
    const { settingsForWorker } = await assembler.optional.worker();
    settings = await settingsForWorker(options.worker, { settings, code: options, system });
  }
  const setup = { system, options: withSettings(options, settings), settings };
  return await atTopLevel(system.platform, () => openMesh(assembler, setup));
}

/**
 * Creates a mesh, and waits for the services that the option `waitFor` names.
 *
 * @param assembler Creates the registry, the broker and the other components.
 * @param setup Its `options` already include the values from `settings`, which come from variables and files.
 * @throws {TypeError} If an implementation's name is unknown.
 * @throws {MuonError} `unavailable`, if one of these services does not respond in time.
 * @throws {StartError} If a key or a certificate cannot be used.
 */
export async function openMesh(
  assembler: Assembler,
  setup: Pick<PartOptions, "system" | "openedRegistry" | "exposure"> & {
    readonly options: MeshOptions;
    readonly settings: Settings;
  },
): Promise<MeshCore> {
  const { system, openedRegistry, options, settings: { notes, origins, resources } } = setup;
  const readTls = tlsReader(setup.settings.readTls, options);
  const problems = new StartProblems();
  const warnings = problems.check(() => checkTls(system, { tls: options.tls, origins })) ?? [];
  problems.check(() => setup.settings.variables.checkSpelling());
  problems.check(() => setup.settings.inCode.check());
  await problems.passes(checkProjectNamespace(system.platform, setup));
  problems.throwAny();
  const components = await assembler.assemble(options, {
    system,
    origins,
    openedRegistry,
    exposure: setup.exposure,
  }).catch(rethrowWithPermissionAdvice);
  for (const note of notes) components.log.info(note);
  for (const warning of warnings) components.log.warn(warning);
  const tlsRenewals = options.tls === undefined || readTls === undefined
    ? []
    : [renewTls({ system, log: components.log, origins, tls: options.tls, read: readTls })];
  const mesh = new MeshCore(
    { ...components, resources, owned: [...tlsRenewals, ...components.owned] },
    options,
  );
  try {
    if (components.exposure !== undefined) { for (const check of startChecksOf(options)) mesh.use(check); }
    await waitForServices(options, { mesh, clock: system.clock, log: components.log });
    return mesh;
  } catch (error) {
    await mesh[Symbol.asyncDispose]();
    throw error;
  }
}
