import { articleDeleted } from "@conduit/shared";
import { event, type Table, table } from "@muon/muon/os";
import * as z from "zod";

/** An article, as stored. `author` and `fans` have the ids of users. */
export const Article = z.object({
  slug: z.string(),
  title: z.string(),
  description: z.string(),
  body: z.string(),
  tagList: z.array(z.string()),
  author: z.string(),
  fans: z.array(z.string()),
  createdAt: z.string(),
  updatedAt: z.string(),
});
export type Article = z.infer<typeof Article>;

/** A part of a list. */
export type Page = { limit: number; offset: number };

/** Conditions for articles. Those that are given must all hold. */
export type Filter = { authors?: string[]; tag?: string; fan?: string };

/** The articles, by their slugs. */
export const articles = table("articles", Article, { index: ["author", "createdAt", "tagList[]", "fans[]"] });

/** The queries of articles. */
export class ArticleRepository {
  readonly #articles: Table<Article>;

  constructor(articles: Table<Article>) {
    this.#articles = articles;
  }

  get(slug: string): Promise<Article | undefined> {
    return this.#articles.get(slug);
  }

  async add(article: Article): Promise<void> {
    await this.#articles.set(article.slug, article);
  }

  /** Runs `change` again if another call has written the article meanwhile, so that no write is lost. */
  change(slug: string, change: (article: Article) => Article): Promise<Article | undefined> {
    return this.#articles.update(slug, (article) => article && change(article));
  }

  delete(slug: string): Promise<void> {
    return this.#articles.delete(slug, { publish: event(articleDeleted, { slug }) });
  }

  async search({ authors, tag, fan }: Filter, page: Page): Promise<{ articles: Article[]; count: number }> {
    const where = {
      ...authors !== undefined && { author: { in: authors } },
      ...tag !== undefined && { tagList: { has: tag } },
      ...fan !== undefined && { fans: { has: fan } },
    };
    const rows = this.#articles.find({ where, order: "-createdAt", ...page });
    return {
      articles: await Array.fromAsync(rows, (row) => row.value),
      count: await this.#articles.count({ where }),
    };
  }

  /** Reads all articles, because a table has no `DISTINCT`. */
  async tags(): Promise<string[]> {
    const tags = new Set<string>();
    for await (const { value: article } of this.#articles.find()) {
      for (const tag of article.tagList.toSorted()) tags.add(tag);
    }
    return [...tags];
  }
}
