import { commentAdded } from "@conduit/shared";
import { type Bucket, event, kv, type Table, table } from "@muon/muon/os";
import * as z from "zod";

const Comment = z.object({
  id: z.int(),
  slug: z.string(),
  author: z.string(),
  body: z.string(),
  createdAt: z.string(),
});
/** A comment, as stored. */
export type Comment = z.infer<typeof Comment>;

/** The comments, by their ids. */
export const comments = table("comments", Comment, { index: ["slug"] });

/** The last id of a comment. RealWorld's clients expect whole numbers, so a UUID would not do. */
export const counters = kv("counters", z.int());

/** The queries of comments. */
export class CommentRepository {
  readonly #comments: Table<Comment>;
  readonly #counters: Bucket<number>;

  constructor(comments: Table<Comment>, counters: Bucket<number>) {
    this.#comments = comments;
    this.#counters = counters;
  }

  /** Saves a comment together with the event for `owner`, the author of the article. */
  async add(fields: Omit<Comment, "id">, owner: string): Promise<Comment> {
    const id = await this.#counters.update("comments", (last = 0) => last + 1);
    const comment = { ...fields, id: id! };
    const publish = event(commentAdded, { slug: comment.slug, owner });
    await this.#comments.set(String(id), comment, { publish });
    return comment;
  }

  get(id: number): Promise<Comment | undefined> {
    return this.#comments.get(String(id));
  }

  ofArticle(slug: string): Promise<Comment[]> {
    return Array.fromAsync(this.#comments.find({ where: { slug }, order: "id" }), (row) => row.value);
  }

  delete(id: number): Promise<void> {
    return this.#comments.delete(String(id));
  }

  async deleteOfArticle(slug: string): Promise<void> {
    for await (const { key } of this.#comments.find({ where: { slug } })) {
      await this.#comments.delete(key);
    }
  }
}
