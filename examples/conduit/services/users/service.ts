import {
  type CallContext,
  loginIgnored,
  loginOptional,
  loginRequired,
  Profile,
  Text,
  userOf,
  viewerOf,
} from "@conduit/shared";
import { bind, type Input, Method, Service } from "@muon/muon";
import { auth, tokenOf } from "@muon/muon/os";
import * as z from "zod";
import { Accounts, Community } from "./domain.ts";
import { follows, type User, UserRepository, users } from "./repository.ts";

/** How long a login lasts, in ms. */
const LOGIN_TTL = 24 * 3_600_000;

const Email = Text.max(200).regex(/^[^@\s]+@[^@\s]+$/, "is invalid");
const Registration = z.object({
  username: Text.max(60),
  email: Email,
  password: Text.min(8, "is too short"),
});
const About = Profile.pick({ bio: true, image: true });

const Register = z.object({ user: Registration });
const Login = z.object({ user: z.object({ email: Email, password: Text }) });
const Change = z.object({ user: Registration.extend(About.shape).partial() });
const Name = z.object({ username: z.string() });
const Ids = z.array(z.string());
const LoggedIn = z.object({ user: About.extend({ username: Text, email: Text, token: Text }) });
const OneProfile = z.object({ profile: Profile });

const repository = bind("user repository", (ctx) => new UserRepository(ctx.use(users), ctx.use(follows)));
const accounts = bind("accounts", (ctx) => new Accounts(ctx.use(repository)));
const community = bind("community", (ctx) => new Community(ctx.use(repository)));

/** Accounts, logins and profiles. */
@Service("users", { uses: [users, follows] })
export class Users {
  @Method({ ...loginIgnored, http: "POST /api/users", httpStatus: 201, input: Register, output: LoggedIn })
  async register(input: Input<typeof Register>, ctx: CallContext) {
    const user = await ctx.use(accounts).register(input.user);
    return loggedIn(user, await ctx.use(auth).issue({ id: user.id }, { ttl: LOGIN_TTL }));
  }

  @Method({ ...loginIgnored, http: "POST /api/users/login", input: Login, output: LoggedIn })
  async login(input: Input<typeof Login>, ctx: CallContext) {
    const user = await ctx.use(accounts).login(input.user.email, input.user.password);
    return loggedIn(user, await ctx.use(auth).issue({ id: user.id }, { ttl: LOGIN_TTL }));
  }

  @Method({ ...loginRequired, http: "GET /api/user", output: LoggedIn })
  async current(_: void, ctx: CallContext) {
    const user = await ctx.use(accounts).get(userOf(ctx));
    return loggedIn(user, tokenOf(ctx)!);
  }

  @Method({ ...loginRequired, http: "PUT /api/user", input: Change, output: LoggedIn })
  async change(input: Input<typeof Change>, ctx: CallContext) {
    const user = await ctx.use(accounts).change(userOf(ctx), input.user);
    return loggedIn(user, tokenOf(ctx)!);
  }

  @Method({ ...loginOptional, http: "GET /api/profiles/:username", input: Name, output: OneProfile })
  async profile({ username }: Input<typeof Name>, ctx: CallContext) {
    return { profile: await ctx.use(community).profile(username, viewerOf(ctx)) };
  }

  @Method({ ...loginRequired, http: "POST /api/profiles/:username/follow", input: Name, output: OneProfile })
  async follow({ username }: Input<typeof Name>, ctx: CallContext) {
    return { profile: await ctx.use(community).follow(username, userOf(ctx)) };
  }

  @Method({
    ...loginRequired,
    http: "DELETE /api/profiles/:username/follow",
    input: Name,
    output: OneProfile,
  })
  async unfollow({ username }: Input<typeof Name>, ctx: CallContext) {
    return { profile: await ctx.use(community).unfollow(username, userOf(ctx)) };
  }

  // The remaining methods are for the other services. They have no route, so the site does not serve them.

  @Method({ ...loginOptional, readOnly: true, input: Ids, output: z.record(z.string(), Profile) })
  profiles(ids: string[], ctx: CallContext) {
    return ctx.use(community).profiles(ids, viewerOf(ctx));
  }

  @Method({ ...loginIgnored, readOnly: true, input: z.string(), output: z.string().nullable() })
  async idOf(username: string, ctx: CallContext) {
    const user = await ctx.use(repository).find({ username });
    return user?.id ?? null;
  }

  @Method({ ...loginRequired, readOnly: true, output: Ids })
  followed(_: void, ctx: CallContext) {
    return ctx.use(repository).followedBy(userOf(ctx));
  }
}

function loggedIn({ username, email, bio, image }: User, token: string): z.infer<typeof LoggedIn> {
  return { user: { username, email, bio, image, token } };
}
