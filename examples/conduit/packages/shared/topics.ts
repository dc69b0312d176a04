import { topic } from "@muon/muon";
import * as z from "zod";

/** `follower` now follows `user`. */
export const userFollowed = topic("user.followed", z.object({ user: z.string(), follower: z.string() }));

/** An author has deleted an article. */
export const articleDeleted = topic("article.deleted", z.object({ slug: z.string() }));

/** An article of `owner` has a new comment. */
export const commentAdded = topic("comment.added", z.object({ slug: z.string(), owner: z.string() }));
