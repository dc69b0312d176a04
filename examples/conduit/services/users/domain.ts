import { errors, type Profile } from "@conduit/shared";
import { declared } from "@muon/muon";
import { hashPassword, verifyPassword } from "./passwords.ts";
import type { User, UserRepository } from "./repository.ts";

type Registration = { username: string; email: string; password: string };
type Changes = Partial<Registration & Pick<User, "bio" | "image">>;

/** What users do with their own accounts. */
export class Accounts {
  readonly #users: UserRepository;

  constructor(users: UserRepository) {
    this.#users = users;
  }

  async register({ username, email, password }: Registration): Promise<User> {
    const passwordHash = await hashPassword(password);
    const user = { id: crypto.randomUUID(), username, email, passwordHash, bio: null, image: null };
    await this.#users.add(user);
    return user;
  }

  async login(email: string, password: string): Promise<User> {
    const user = await this.#users.find({ email });
    const isRight = await verifyPassword(password, user?.passwordHash);
    if (user === undefined || !isRight) {
      throw declared(errors, "Invalid", { field: "credentials" });
    }
    return user;
  }

  async get(id: string): Promise<User> {
    return found(await this.#users.get(id), "user");
  }

  async change(id: string, { password, ...rest }: Changes): Promise<User> {
    const fields: Partial<User> = rest;
    if (password !== undefined) {
      fields.passwordHash = await hashPassword(password);
    }
    if (fields.bio === "") fields.bio = null;
    if (fields.image === "") fields.image = null;
    return found(await this.#users.change(id, fields), "user");
  }
}

/** How users see and follow each other. */
export class Community {
  readonly #users: UserRepository;

  constructor(users: UserRepository) {
    this.#users = users;
  }

  async profile(username: string, viewer?: string): Promise<Profile> {
    return this.#show(await this.#named(username), viewer);
  }

  async profiles(ids: string[], viewer?: string): Promise<Record<string, Profile>> {
    const entries = [...new Set(ids)].map(async (id) => {
      const user = found(await this.#users.get(id), "user");
      return [id, await this.#show(user, viewer)] as const;
    });
    return Object.fromEntries(await Promise.all(entries));
  }

  async follow(username: string, follower: string): Promise<Profile> {
    const user = await this.#named(username);
    await this.#users.follow({ follower, user: user.id });
    return this.#show(user, follower);
  }

  async unfollow(username: string, follower: string): Promise<Profile> {
    const user = await this.#named(username);
    await this.#users.unfollow({ follower, user: user.id });
    return this.#show(user, follower);
  }

  async #named(username: string): Promise<User> {
    return found(await this.#users.find({ username }), "profile");
  }

  async #show({ id, username, bio, image }: User, viewer?: string): Promise<Profile> {
    const following = viewer !== undefined &&
      await this.#users.isFollowing({ follower: viewer, user: id });
    return { username, bio, image, following };
  }
}

function found(user: User | undefined, field: string): User {
  if (user === undefined) throw declared(errors, "NotFound", { field });
  return user;
}
