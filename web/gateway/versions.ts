/**
 * While several versions of a service run, a request must be read by the schema of the version that gets it.
 *
 * @module
 */

import type { Weight } from "../../plugin.ts";
import { preferReady } from "../../runtime/model/record/readiness.ts";
import { Shape } from "../../runtime/model/schema/json_shape.ts";
import type { ExposedMethod } from "../routing/routes.ts";

/** Weight of the other versions. Not 0: where a route gives the chosen version 0, that must still decide. */
const LAST_RESORT = 1e-9;

/**
 * Returns the method by whose schema to read a request. If only some versions can take that reading, its `weights` lead to
 * them. Each reading then gets the share of its ready nodes.
 *
 * @param turn From 0 to 1: picks among the nodes.
 */
export function versionFor(latest: ExposedMethod, turn: number): ExposedMethod {
  const { versions = [latest], route } = latest;
  const serving = versions.filter(({ method }) =>
    route === undefined || method.metadata.http === latest.method.metadata.http
  );
  const alike = serving.filter((one) => readsAlike(latest, one));
  if (alike.length === versions.length) return latest;
  const nodes = preferReady(serving.flatMap(({ record }) => record.nodes));
  const node = nodes[Math.floor(turn * nodes.length)]!;
  const picked = serving.find(({ record }) => record.nodes.includes(node)) ?? latest;
  const [reading, takers] = alike.includes(picked) ? [latest, alike] : [picked, [picked]];
  const names = takers.map(({ record }) => record.version);
  const weight: Weight = {
    name: `version=${names.join()}`,
    of: ({ service }) => names.includes(service.version) ? 1 : LAST_RESORT,
  };
  return { ...reading, weights: [weight] };
}

/** Whether a request that was read for one method has the types that the other needs. */
function readsAlike(read: ExposedMethod, taken: ExposedMethod): boolean {
  const seen = new Set<Shape>();
  const fits = (ours: Shape | undefined, theirs: Shape | undefined): boolean => {
    if (theirs === undefined || theirs.isAny || seen.has(theirs)) return true;
    // A name that is no field arrives as a text.
    if (typesOf(theirs) !== (ours === undefined ? "string" : typesOf(ours))) return false;
    seen.add(theirs);
    const inner = [...theirs.fields].every(([name, field]) => fits(ours?.field(name), field)) &&
      fits(ours?.items, theirs.items) && fits(ours?.others, theirs.others);
    seen.delete(theirs);
    return inner;
  };
  return read.body === taken.body && (read.download === undefined) === (taken.download === undefined) &&
    read.statuses?.[0] === taken.statuses?.[0] &&
    (read.method.metadata.schema === taken.method.metadata.schema ||
      fits(Shape.of(read.input), Shape.of(taken.input)));
}

function typesOf({ types }: Shape): string {
  const read = [...types].filter((type) => type !== "null").map((type) =>
    type === "integer" ? "number" : type
  );
  return [...new Set(read)].sort().join();
}
