/**
 * The plugin `protoc-gen-muon`. For `shop.proto`, it writes `shop_muon.ts` with the definition of each service.
 *
 * @module
 */

import { createRequire } from "node:module";
import type { DescService } from "@bufbuild/protobuf";
import type { Plugin, Schema } from "@bufbuild/protoplugin";
import { VERSION } from "../cli/version.ts";
import { findProtobufTool } from "./buf.ts";

/** The packages that the plugin needs. */
export interface ProtobufPackages {
  /** The module `@bufbuild/protoplugin`. */
  readonly protoplugin: typeof import("@bufbuild/protoplugin");
  /** The module `@bufbuild/protobuf`. */
  readonly protobuf: typeof import("@bufbuild/protobuf");
  /** The module `@bufbuild/protobuf/wkt`, with protobuf's well-known types. */
  readonly wkt: typeof import("@bufbuild/protobuf/wkt");
}

/**
 * Loads the packages. They are dependencies of `protoc-gen-es`, so users need not install them.
 *
 * @throws {CommandError} If `protoc-gen-es` is not installed.
 */
export function loadPackages(): ProtobufPackages {
  const requireModule = createRequire(findProtobufTool("protoc-gen-es"));
  return {
    protoplugin: requireModule("@bufbuild/protoplugin"),
    protobuf: requireModule("@bufbuild/protobuf"),
    wkt: requireModule("@bufbuild/protobuf/wkt"),
  };
}

/** Creates the plugin. It has the options that all plugins of protobuf-es have, such as `target` and `import_extension`. */
export function createPlugin({ protoplugin }: ProtobufPackages): Plugin {
  return protoplugin.createEcmaScriptPlugin({
    name: "protoc-gen-muon",
    version: `v${VERSION}`,
    generateTs: generateFiles,
    generateJs: generateFiles,
    generateDts: generateFiles,
  });
}

function generateFiles(schema: Schema, target: "ts" | "js" | "dts"): void {
  for (const file of schema.files) {
    if (file.services.length === 0) continue;
    const generatedFile = schema.generateFile(`${file.name}_muon.${target === "dts" ? "d.ts" : target}`);
    generatedFile.preamble(file);
    for (const service of file.services) {
      const serviceExportName = exportName(service);
      const serviceDescriptor = generatedFile.importSchema(service);
      generatedFile.print(generatedFile.jsDoc(service));
      if (target === "dts") {
        const protoServiceType = generatedFile.import("ProtoService", "@muon/muon/protobuf", true);
        generatedFile.print(
          generatedFile.export("declare const", serviceExportName),
          ": ",
          protoServiceType,
          "<typeof ",
          serviceDescriptor,
          ".method>;",
        );
      } else {generatedFile.print(
          generatedFile.export("const", serviceExportName),
          " = ",
          generatedFile.import("proto", "@muon/muon/protobuf"),
          "(",
          serviceDescriptor,
          ");",
        );}
      generatedFile.print();
    }
  }
}

/**
 * Returns the name under which a service is exported. `Shop` becomes `ShopService`. `ShopService` keeps its name,
 * unless the file also has a service `Shop`.
 */
function exportName({ name, file }: DescService): string {
  const isTaken = file.services.some((other) => `${other.name}Service` === name);
  return /.Service$/.test(name) && !isTaken ? name : `${name}Service`;
}
