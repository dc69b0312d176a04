import * as z from "zod";

// The page checks its fields with the same schemas as the server.
export const Name = z.string().trim().min(1, "Please enter a name").max(40, "This name is too long")
  .refine((name) => name.toLowerCase() !== "assistant", "This name belongs to the assistant");
export const Text = z.string().trim().min(1).max(4000, "A message can have at most 4,000 characters");
// A room's name has no slash, so that the prefix of a room covers no other room.
export const Room = z.object({
  room: z.string().regex(/^[\p{L}\p{M}\p{N}_-]{1,40}$/u, "A room's name has 1 to 40 letters, digits, - or _"),
});
export const Post = Room.extend({ author: Name, draft: z.uuid(), text: Text });
