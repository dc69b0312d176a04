/**
 * Appends the id of each mutant that this process reaches to the file that `MUON_TEST_REACHED` names. It writes at
 * once, because tests also reach mutants in child processes that they kill.
 *
 * It imports nothing, because it also ends up in bundles for workerd.
 *
 * @module
 */

const { process } = globalThis as { process?: NodeJS.Process };
const file = process?.env?.MUON_TEST_REACHED;

if (file !== undefined) {
  const { appendFileSync } = process!.getBuiltinModule("node:fs");
  const hits = new Proxy<Record<string, number>>({}, {
    set(counts, id: string, count: number): boolean {
      if (count === 1) appendFileSync(file, `${id}\n`);
      counts[id] = count;
      return true;
    },
  });
  // The code that Stryker puts into a source counts its hits here.
  Object.assign(globalThis, { __stryker__: { mutantCoverage: { static: hits, perTest: {} } } });
}

export {};
