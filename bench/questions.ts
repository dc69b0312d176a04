/**
 * Finds the questions: the default exports of every `question.ts`.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import type { Question } from "./question.ts";

/**
 * Loads questions.
 *
 * @param names Questions, or groups of them: `publish` stands for every `publish_*`. None: all.
 * @throws {RangeError} When there is no such question, naming those there are.
 */
export async function questions(names: readonly string[] = []): Promise<Question[]> {
  const root = new URL("./", import.meta.url);
  const folders = (await readdir(fileURLToPath(root)))
    .filter((folder) => existsSync(new URL(`${folder}/question.ts`, root)))
    .sort();
  const all = (await Promise.all(folders.map(async (folder) => {
    const exported = await import(new URL(`${folder}/question.ts`, root).href) as {
      default: Question | readonly Question[];
    };
    const found = [exported.default].flat();
    const stranger = found.find(({ name }) => !isOf(name, folder));
    if (stranger !== undefined) {
      throw new TypeError(`bench/${folder}/question.ts calls itself "${stranger.name}"`);
    }
    return found;
  }))).flat();
  const chosen = names.flatMap((name) => {
    const same = all.filter((one) => one.name === name);
    const found = same.length > 0 ? same : all.filter((one) => isOf(one.name, name));
    if (found.length === 0) {
      const known = all.map((one) => one.name).sort().join(", ");
      throw new RangeError(`No question is called "${name}". There are: ${known}`);
    }
    return found;
  });
  return names.length === 0 ? all : [...new Set(chosen)];
}

/** Divides questions into those that take turns in one run. */
export function runsOf(asked: readonly Question[]): Question[][] {
  return [...Map.groupBy(asked, ({ name, run }) => run ?? name).values()];
}

function isOf(name: string, group: string): boolean {
  return name === group || name.startsWith(`${group}_`);
}
