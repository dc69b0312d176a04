/**
 * Divides the smoke tests of all questions among several files. In one process, they take longer than the runner allows
 * on a busy machine.
 *
 * @module
 */
import { questions } from "./questions.ts";
import { smoke } from "./smoke.ts";

/** The groups of questions in each file `questions_PART_long_test.ts`. */
const GROUPS_BY_PART = {
  web: ["edge", "rest", "workload"],
  events: ["outbox", "publish", "relay", "workflow"],
  stores: ["buckets", "transactions", "writers"],
} as const;

/** Tests the questions of a part. */
export async function smokePart(part: keyof typeof GROUPS_BY_PART): Promise<void> {
  for (const question of await questions(GROUPS_BY_PART[part])) smoke(question);
}

/** Tests the questions that are in no part. */
export async function smokeOthers(): Promise<void> {
  const inParts = await questions(Object.values(GROUPS_BY_PART).flat());
  for (const question of await questions()) if (!inParts.includes(question)) smoke(question);
}
