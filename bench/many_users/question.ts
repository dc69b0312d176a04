/**
 * The greeter with a guard, for more users than a small cache of tokens holds. The peers remember every token.
 *
 * @module
 */
import type { Question } from "../question.ts";
import { askAbout } from "../workload/question.ts";

const question: Question = askAbout("many_users", {
  workload: "users",
  what: "the greeter with a guard, for 20,000 users",
  // The warm-up must be long enough for every user's first call.
  calls: 6_000,
});
export default question;
