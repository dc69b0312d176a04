import {
  type CallContext,
  loginIgnored,
  loginOptional,
  loginRequired,
  Slug,
  Text,
  userOf,
  viewerOf,
} from "@conduit/shared";
import type { Users } from "@conduit/users";
import { bind, type Input, Method, Service } from "@muon/muon";
import * as z from "zod";
import { ArticleView, Library, type People } from "./domain.ts";
import { ArticleRepository, articles } from "./repository.ts";

const Tags = z.array(Text.max(60));
const Draft = z.object({ title: Text, description: Text, body: Text, tagList: Tags });

const Create = z.object({ article: Draft.extend({ tagList: Tags.default([]) }) });
const Change = Slug.extend({ article: Draft.partial() });
const Page = z.object({ limit: z.int().min(1).max(100).default(20), offset: z.int().min(0).default(0) });
const Search = Page.extend({ tag: Text.optional(), author: Text.optional(), favorited: Text.optional() });
const One = z.object({ article: ArticleView });
const Many = z.object({ articles: z.array(ArticleView.omit({ body: true })), articlesCount: z.int() });

/** The service `users`. A test can replace this layer with a fake. */
export const people = bind("people", (ctx): People => ctx.client<Users>("users"));
const repository = bind("article repository", (ctx) => new ArticleRepository(ctx.use(articles)));
const library = bind("library", (ctx) => new Library(ctx.use(repository), ctx.use(people)));

/** Articles, with their tags and favorites. */
@Service("articles", { uses: [articles], forward: ["authorization"] })
export class Articles {
  @Method({ ...loginOptional, http: "GET /api/articles", input: Search, output: Many })
  list(search: Input<typeof Search>, ctx: CallContext) {
    return ctx.use(library).search(search, viewerOf(ctx));
  }

  @Method({ ...loginRequired, http: "GET /api/articles/feed", input: Page, output: Many })
  feed(page: Input<typeof Page>, ctx: CallContext) {
    return ctx.use(library).feed(page, userOf(ctx));
  }

  @Method({ ...loginOptional, http: "GET /api/articles/:slug", input: Slug, output: One })
  async get({ slug }: Input<typeof Slug>, ctx: CallContext) {
    return { article: await ctx.use(library).read(slug, viewerOf(ctx)) };
  }

  @Method({ ...loginRequired, http: "POST /api/articles", httpStatus: 201, input: Create, output: One })
  async create({ article }: Input<typeof Create>, ctx: CallContext) {
    return { article: await ctx.use(library).create(article, userOf(ctx)) };
  }

  @Method({ ...loginRequired, http: "PUT /api/articles/:slug", input: Change, output: One })
  async change({ slug, article }: Input<typeof Change>, ctx: CallContext) {
    return { article: await ctx.use(library).change(slug, article, userOf(ctx)) };
  }

  @Method({ ...loginRequired, http: "DELETE /api/articles/:slug", input: Slug })
  delete({ slug }: Input<typeof Slug>, ctx: CallContext) {
    return ctx.use(library).delete(slug, userOf(ctx));
  }

  @Method({ ...loginRequired, http: "POST /api/articles/:slug/favorite", input: Slug, output: One })
  async favorite({ slug }: Input<typeof Slug>, ctx: CallContext) {
    return { article: await ctx.use(library).favorite(slug, userOf(ctx)) };
  }

  @Method({ ...loginRequired, http: "DELETE /api/articles/:slug/favorite", input: Slug, output: One })
  async unfavorite({ slug }: Input<typeof Slug>, ctx: CallContext) {
    return { article: await ctx.use(library).unfavorite(slug, userOf(ctx)) };
  }

  @Method({ ...loginIgnored, http: "GET /api/tags", output: z.object({ tags: Tags }) })
  async tags(_: void, ctx: CallContext) {
    return { tags: await ctx.use(repository).tags() };
  }

  /** For the service `comments`. The method has no route, so the site does not serve it. */
  @Method({ ...loginIgnored, readOnly: true, input: z.string(), output: z.string() })
  ownerOf(slug: string, ctx: CallContext) {
    return ctx.use(library).ownerOf(slug);
  }
}
