import { errors, Profile } from "@conduit/shared";
import { declared } from "@muon/muon";
import * as z from "zod";
import type { Comment, CommentRepository } from "./repository.ts";

/** What a discussion needs of the other services. */
export interface Neighbors {
  /** `ownerOf` throws `NotFound` for an unknown article. That error reaches the caller unchanged. */
  articles: { ownerOf(slug: string): PromiseLike<string> };
  people: { profiles(ids: string[]): PromiseLike<Record<string, Profile>> };
}

/** A comment, as a reader sees it. */
export const CommentView = z.object({
  id: z.int(),
  body: z.string(),
  createdAt: z.string(),
  updatedAt: z.string(),
  author: Profile,
});
type CommentView = z.infer<typeof CommentView>;

/** The rules for the comments below an article. */
export class Discussion {
  readonly #comments: CommentRepository;
  readonly #articles: Neighbors["articles"];
  readonly #people: Neighbors["people"];

  constructor(comments: CommentRepository, { articles, people }: Neighbors) {
    this.#comments = comments;
    this.#articles = articles;
    this.#people = people;
  }

  async add(fields: Pick<Comment, "slug" | "body" | "author">): Promise<CommentView> {
    const owner = await this.#articles.ownerOf(fields.slug);
    const comment = await this.#comments.add({ ...fields, createdAt: new Date().toISOString() }, owner);
    const [view] = await this.#show([comment]);
    return view;
  }

  async list(slug: string): Promise<CommentView[]> {
    await this.#requireArticle(slug);
    return this.#show(await this.#comments.ofArticle(slug));
  }

  async delete({ slug, id }: Pick<Comment, "slug" | "id">, user: string): Promise<void> {
    await this.#requireArticle(slug);
    const comment = await this.#comments.get(id);
    if (comment?.slug !== slug) {
      throw declared(errors, "NotFound", { field: "comment" });
    }
    if (comment.author !== user) {
      throw declared(errors, "Forbidden", { field: "comment" });
    }
    await this.#comments.delete(id);
  }

  async #requireArticle(slug: string): Promise<void> {
    await this.#articles.ownerOf(slug);
  }

  async #show(comments: Comment[]): Promise<CommentView[]> {
    const profiles = await this.#people.profiles(comments.map((comment) => comment.author));
    return comments.map(({ id, body, createdAt, author }) => ({
      id,
      body,
      createdAt,
      updatedAt: createdAt,
      author: profiles[author],
    }));
  }
}
