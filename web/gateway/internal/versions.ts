/**
 * Chooses a version while several versions of a service run. A request must be read with the schema of the version that
 * will receive it.
 *
 * @module
 */

import type { Weight } from "../../../plugin.ts";
import { preferReady } from "../../../runtime/base/model/record/readiness.ts";
import { Shape } from "../../../runtime/base/schema/json_shape.ts";
import type { ExposedMethod } from "../../routing/routes.ts";

/**
 * The weight of the versions that were not chosen. It is not 0, so that they still get the call if a routing rule gives
 * the chosen version the weight 0.
 */
const FALLBACK_WEIGHT = 1e-9;

/**
 * Returns the version of a method with whose schema a request is read. If only some versions accept an input that is
 * read this way, the result's `weights` direct the call to them. Each schema is chosen in proportion to its ready
 * nodes.
 *
 * @param position A number from 0 to 1 that picks one of the nodes.
 */
export function versionFor(latest: ExposedMethod, position: number): ExposedMethod {
  const { versions = [latest], route } = latest;
  const servingVersions = versions.filter(({ method }) =>
    route === undefined || method.metadata.http === latest.method.metadata.http
  );
  const compatibleVersions = servingVersions.filter((version) => isInputCompatible(latest, version));
  if (compatibleVersions.length === versions.length) return latest;
  const nodes = preferReady(servingVersions.flatMap(({ record }) => record.nodes));
  const node = nodes[Math.floor(position * nodes.length)]!;
  const pickedVersion = servingVersions.find(({ record }) => record.nodes.includes(node)) ?? latest;
  const [readingVersion, acceptingVersions] = compatibleVersions.includes(pickedVersion)
    ? [latest, compatibleVersions]
    : [pickedVersion, [pickedVersion]];
  const versionNames = acceptingVersions.map(({ record }) => record.version);
  const weight: Weight = {
    name: `version=${versionNames.join()}`,
    of: ({ service }) => versionNames.includes(service.version) ? 1 : FALLBACK_WEIGHT,
  };
  return { ...readingVersion, weights: [weight] };
}

/** Whether a request that was read with the schema of one version has the types that another version needs. */
function isInputCompatible(reader: ExposedMethod, receiver: ExposedMethod): boolean {
  const seenShapes = new Set<Shape>();
  const shapeFits = (readShape: Shape | undefined, neededShape: Shape | undefined): boolean => {
    if (neededShape === undefined || neededShape.isAny || seenShapes.has(neededShape)) return true;
    // A field that the reading schema does not declare arrives as a string.
    if (typesOf(neededShape) !== (readShape === undefined ? "string" : typesOf(readShape))) return false;
    seenShapes.add(neededShape);
    const doChildrenFit =
      [...neededShape.fields].every(([name, field]) => shapeFits(readShape?.field(name), field)) &&
      shapeFits(readShape?.items, neededShape.items) && shapeFits(readShape?.others, neededShape.others);
    seenShapes.delete(neededShape);
    return doChildrenFit;
  };
  return reader.body === receiver.body && reader.upload?.maxSize === receiver.upload?.maxSize &&
    (reader.download === undefined) === (receiver.download === undefined) &&
    reader.statuses?.[0] === receiver.statuses?.[0] &&
    (reader.method.metadata.schema === receiver.method.metadata.schema ||
      shapeFits(Shape.of(reader.input), Shape.of(receiver.input)));
}

function typesOf({ types }: Shape): string {
  const normalizedTypes = [...types].filter((type) => type !== "null").map((type) =>
    type === "integer" ? "number" : type
  );
  return [...new Set(normalizedTypes)].sort().join();
}
