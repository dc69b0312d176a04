import { questions } from "./questions.ts";
import { smoke } from "./smoke.ts";

for (const question of await questions()) smoke(question);
