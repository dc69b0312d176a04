import { errors, Profile } from "@conduit/shared";
import { declared } from "@muon/muon";
import * as z from "zod";
import { Article, type ArticleRepository, type Filter, type Page } from "./repository.ts";

/** What the library needs to know about users. The answers are for the current caller. */
export interface People {
  profiles(ids: string[]): PromiseLike<Record<string, Profile>>;
  idOf(username: string): PromiseLike<string | null>;
  followed(): PromiseLike<string[]>;
}

/** An article, as a reader sees it. */
export const ArticleView = Article.omit({ fans: true }).extend({
  author: Profile,
  favorited: z.boolean(),
  favoritesCount: z.int(),
});
type ArticleView = z.infer<typeof ArticleView>;

type Draft = Pick<Article, "title" | "description" | "body" | "tagList">;
type Search = Page & { tag?: string; author?: string; favorited?: string };
type List = { articles: Omit<ArticleView, "body">[]; articlesCount: number };

/** The rules for writing, reading and liking articles. */
export class Library {
  readonly #articles: ArticleRepository;
  readonly #people: People;

  constructor(articles: ArticleRepository, people: People) {
    this.#articles = articles;
    this.#people = people;
  }

  async create(draft: Draft, author: string): Promise<ArticleView> {
    const now = new Date().toISOString();
    const article = { ...draft, slug: slugOf(draft.title), author, fans: [], createdAt: now, updatedAt: now };
    await this.#articles.add(article);
    return this.#show(article, author);
  }

  async read(slug: string, viewer?: string): Promise<ArticleView> {
    return this.#show(found(await this.#articles.get(slug)), viewer);
  }

  async ownerOf(slug: string): Promise<string> {
    return found(await this.#articles.get(slug)).author;
  }

  async change(slug: string, draft: Partial<Draft>, user: string): Promise<ArticleView> {
    await this.#requireOwner(slug, user);
    const updatedAt = new Date().toISOString();
    const changed = await this.#articles.change(slug, (article) => ({ ...article, ...draft, updatedAt }));
    return this.#show(found(changed), user);
  }

  async delete(slug: string, user: string): Promise<void> {
    await this.#requireOwner(slug, user);
    await this.#articles.delete(slug);
  }

  async favorite(slug: string, user: string): Promise<ArticleView> {
    const changed = await this.#articles.change(
      slug,
      (article) => ({ ...article, fans: [...new Set(article.fans).add(user)] }),
    );
    return this.#show(found(changed), user);
  }

  async unfavorite(slug: string, user: string): Promise<ArticleView> {
    const changed = await this.#articles.change(
      slug,
      (article) => ({ ...article, fans: article.fans.filter((fan) => fan !== user) }),
    );
    return this.#show(found(changed), user);
  }

  async search({ tag, author, favorited, ...page }: Search, viewer?: string): Promise<List> {
    const authorId = author === undefined ? undefined : await this.#people.idOf(author);
    const fan = favorited === undefined ? undefined : await this.#people.idOf(favorited);
    if (authorId === null || fan === null) {
      return { articles: [], articlesCount: 0 };
    }
    const authors = authorId === undefined ? undefined : [authorId];
    return this.#list({ tag, authors, fan }, page, viewer);
  }

  async feed(page: Page, user: string): Promise<List> {
    return this.#list({ authors: await this.#people.followed() }, page, user);
  }

  async #requireOwner(slug: string, user: string): Promise<void> {
    if (await this.ownerOf(slug) !== user) {
      throw declared(errors, "Forbidden", { field: "article" });
    }
  }

  async #list(filter: Filter, page: Page, viewer?: string): Promise<List> {
    const { articles, count } = await this.#articles.search(filter, page);
    const profiles = await this.#people.profiles(articles.map((article) => article.author));
    return {
      articles: articles.map((article) => viewOf(article, profiles[article.author], viewer)),
      articlesCount: count,
    };
  }

  async #show(article: Article, viewer?: string): Promise<ArticleView> {
    const profiles = await this.#people.profiles([article.author]);
    return viewOf(article, profiles[article.author], viewer);
  }
}

function found(article: Article | undefined): Article {
  if (article === undefined) {
    throw declared(errors, "NotFound", { field: "article" });
  }
  return article;
}

function viewOf({ fans, ...article }: Article, author: Profile, viewer?: string): ArticleView {
  const favorited = viewer !== undefined && fans.includes(viewer);
  return { ...article, author, favorited, favoritesCount: fans.length };
}

/** The random end lets two articles have the same title. */
function slugOf(title: string): string {
  const letters = [...title.toLowerCase().replace(/[^\p{L}\p{N}]+/gu, "-")];
  return `${letters.slice(0, 60).join("")}-${crypto.randomUUID().slice(0, 8)}`;
}
