import type { Articles } from "@conduit/articles";
import {
  articleDeleted,
  type CallContext,
  loginOptional,
  loginRequired,
  Slug,
  Text,
  userOf,
} from "@conduit/shared";
import type { Users } from "@conduit/users";
import { bind, type Context, type Input, Method, Service, Subscribe } from "@muon/muon";
import * as z from "zod";
import { CommentView, Discussion } from "./domain.ts";
import { CommentRepository, comments, counters } from "./repository.ts";

const Add = Slug.extend({ comment: z.object({ body: Text }) });
const Delete = Slug.extend({ id: z.int() });
const One = z.object({ comment: CommentView });
const Many = z.object({ comments: z.array(CommentView) });

const repository = bind(
  "comment repository",
  (ctx) => new CommentRepository(ctx.use(comments), ctx.use(counters)),
);
const discussion = bind("discussion", (ctx) => {
  const articles = ctx.client<Articles>("articles");
  const people = ctx.client<Users>("users");
  return new Discussion(ctx.use(repository), { articles, people });
});

/** The comments on articles. */
@Service("comments", { uses: [comments, counters], forward: ["authorization"] })
export class Comments {
  @Method({
    ...loginRequired,
    http: "POST /api/articles/:slug/comments",
    httpStatus: 201,
    input: Add,
    output: One,
  })
  async add({ slug, comment }: Input<typeof Add>, ctx: CallContext) {
    return { comment: await ctx.use(discussion).add({ slug, body: comment.body, author: userOf(ctx) }) };
  }

  @Method({ ...loginOptional, http: "GET /api/articles/:slug/comments", input: Slug, output: Many })
  async list({ slug }: Input<typeof Slug>, ctx: CallContext) {
    return { comments: await ctx.use(discussion).list(slug) };
  }

  @Method({ ...loginRequired, http: "DELETE /api/articles/:slug/comments/:id", input: Delete })
  delete(comment: Input<typeof Delete>, ctx: CallContext) {
    return ctx.use(discussion).delete(comment, userOf(ctx));
  }

  @Subscribe(articleDeleted, { queue: "comments" })
  clear({ slug }: { slug: string }, ctx: Context) {
    return ctx.use(repository).deleteOfArticle(slug);
  }
}
