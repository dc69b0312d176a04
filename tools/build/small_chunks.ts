/**
 * Finds the small chunks of a bundle that can share a file. An entry may then load code that it does not need, but no
 * more than it saves by loading fewer files, and never another import.
 *
 * @module
 */

/** A file of the bundle. */
export interface Chunk {
  readonly bytes: number;
  /** The files that it imports by declarations. */
  readonly imports: readonly string[];
  /** The entries that load it, also those of an `import()`. */
  readonly loadedBy: ReadonlySet<string>;
  /** It has an `import()` or imports a package. A user's bundler would follow those for each entry that loads it. */
  readonly leadsOn: boolean;
}

interface Group extends Chunk {
  readonly files: readonly string[];
}

/** Node takes about as long to find and open a file as to parse this many bytes. */
const FILE = 30_000;

/**
 * Returns groups of files to merge.
 *
 * @param chunks All files of the bundle.
 * @param candidates Those that may be merged.
 */
export function groupSmallChunks(
  chunks: ReadonlyMap<string, Chunk>,
  candidates: readonly string[],
): (readonly string[])[] {
  const groupOf = new Map<string, Group>([...chunks].map(([file, one]) => [file, { ...one, files: [file] }]));
  /** By how many bytes each entry has become slower. */
  const lost = new Map<string, number>();

  /** Whether the entries that load `other` can load `group`, too. */
  const fits = (group: Group, other: Group): boolean => {
    const gaining = [...other.loadedBy].filter((entry) => !group.loadedBy.has(entry));
    if (gaining.some((entry) => group.leadsOn || (lost.get(entry) ?? 0) + group.bytes > FILE)) return false;
    return group.imports.map((file) => groupOf.get(file)!).every((imported) =>
      imported === group || imported === other ||
      // With more entries than `other`, it does not import `other`, so the merge closes no cycle.
      (imported.loadedBy.size > other.loadedBy.size && gaining.every((entry) => imported.loadedBy.has(entry)))
    );
  };
  const inCommon = (a: Group, b: Group): number =>
    [...a.loadedBy].filter((one) => b.loadedBy.has(one)).length;
  const merge = (a: Group, b: Group): void => {
    const merged: Group = {
      files: [...a.files, ...b.files],
      bytes: a.bytes + b.bytes,
      imports: [...a.imports, ...b.imports],
      loadedBy: new Set([...a.loadedBy, ...b.loadedBy]),
      leadsOn: a.leadsOn || b.leadsOn,
    };
    for (const entry of merged.loadedBy) {
      const change = !a.loadedBy.has(entry) ? a.bytes : !b.loadedBy.has(entry) ? b.bytes : -FILE;
      lost.set(entry, (lost.get(entry) ?? 0) + change);
    }
    for (const file of merged.files) groupOf.set(file, merged);
  };
  const groups = (): Group[] => [...new Set(candidates.map((file) => groupOf.get(file)!))];

  for (const file of candidates.toSorted((a, b) => chunks.get(a)!.bytes - chunks.get(b)!.bytes)) {
    const group = groupOf.get(file)!;
    const [best] = groups()
      .filter((other) =>
        other !== group && inCommon(group, other) > 0 && fits(group, other) && fits(other, group)
      )
      .map((other) => ({
        other,
        apart: group.loadedBy.size + other.loadedBy.size - 2 * inCommon(group, other),
      }))
      .sort((a, b) => a.apart - b.apart);
    if (best !== undefined) merge(group, best.other);
  }
  return groups().map(({ files }) => files).filter((files) => files.length > 1);
}
