import * as z from "zod";

/** A string that a user must fill in. */
export const Text = z.string().min(1, "can't be blank");

/** Names an article. A slug is the key of a row, so it must be short and have no control characters. */
export const Slug = z.object({ slug: z.string().regex(/^\P{Cc}{1,100}$/u, "is invalid") });

/** A user, as other users see them. */
export const Profile = z.object({
  username: z.string(),
  bio: z.string().nullable(),
  image: z.string().nullable(),
  following: z.boolean(),
});
export type Profile = z.infer<typeof Profile>;
