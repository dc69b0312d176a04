/** Bundles programs with esbuild, and counts the minified bytes that they load at the start. */
import { build, stop } from "esbuild";
import { ROOT } from "../../tools/runtimes.ts";
import { measure } from "../load.ts";

/** The files that the core has only for resources. */
const SEAM = /^runtime\/(model\/resource|service\/resources|service\/guards|config\/resource_settings)\.ts$/;

/** Bundles the core and some exports of `os`. What `import()` loads, such as an engine, stays outside. */
async function bundle(names?: string) {
  const os = names === undefined ? "" : `export ${names} from "./os/mod.ts";`;
  const { metafile } = await build({
    stdin: { contents: `export * from "./mod.ts"; ${os}`, resolveDir: ROOT },
    absWorkingDir: ROOT,
    bundle: true,
    minify: true,
    format: "esm",
    platform: "node",
    target: "es2022",
    write: false,
    metafile: true,
    plugins: [{
      name: "without import()",
      setup: ({ onResolve }) =>
        onResolve({ filter: /./ }, ({ kind }) => kind === "dynamic-import" ? { external: true } : undefined),
    }],
  });
  return Object.values(metafile.outputs)[0]!;
}

await measure(async () => {
  const core = await bundle();
  const seam = Object.entries(core.inputs).reduce(
    (sum, [path, { bytesInOutput }]) => sum + (SEAM.test(path) ? bytesInOutput : 0),
    0,
  );
  const added = async (names: string) => (await bundle(names)).bytes - core.bytes;
  const sizes = {
    core: core.bytes,
    seam,
    kv: await added("{ kv }"),
    shop: await added("{ accountOf, allow, config, event, kv, lock }"),
    all: await added("*"),
  };
  await stop();
  return sizes;
});
