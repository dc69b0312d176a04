import { errors, userFollowed } from "@conduit/shared";
import { declared } from "@muon/muon";
import { duplicateField, event, type Table, table } from "@muon/muon/os";
import * as z from "zod";

const User = z.object({
  id: z.string(),
  username: z.string(),
  email: z.string(),
  passwordHash: z.string(),
  bio: z.string().nullable(),
  image: z.string().nullable(),
});
/** A user, as stored. */
export type User = z.infer<typeof User>;

const Follow = z.object({ follower: z.string(), user: z.string() });
type Follow = z.infer<typeof Follow>;

/** The users, by their ids. */
export const users = table("users", User, { unique: ["username", "email"] });

/** Who follows whom. The key has both ids, so a pair is stored once. */
export const follows = table("follows", Follow, { index: ["follower"] });

/** The queries of users. A write throws `Taken` if another user has the name or the address. */
export class UserRepository {
  readonly #users: Table<User>;
  readonly #follows: Table<Follow>;

  constructor(users: Table<User>, follows: Table<Follow>) {
    this.#users = users;
    this.#follows = follows;
  }

  get(id: string): Promise<User | undefined> {
    return this.#users.get(id);
  }

  async find(where: { username: string } | { email: string }): Promise<User | undefined> {
    const [row] = await Array.fromAsync(this.#users.find({ where, limit: 1 }));
    return row?.value;
  }

  async add(user: User): Promise<void> {
    await this.#users.set(user.id, user).catch(throwTaken);
  }

  change(id: string, fields: Partial<User>): Promise<User | undefined> {
    return this.#users.update(id, (user) => user && { ...user, ...fields }).catch(throwTaken);
  }

  async follow(follow: Follow): Promise<void> {
    await this.#follows.set(keyOf(follow), follow, { publish: event(userFollowed, follow) });
  }

  unfollow(follow: Follow): Promise<void> {
    return this.#follows.delete(keyOf(follow));
  }

  async isFollowing(follow: Follow): Promise<boolean> {
    return await this.#follows.get(keyOf(follow)) !== undefined;
  }

  followedBy(follower: string): Promise<string[]> {
    return Array.fromAsync(this.#follows.find({ where: { follower } }), (row) => row.value.user);
  }
}

function keyOf({ follower, user }: Follow): string {
  return `${follower}/${user}`;
}

function throwTaken(error: unknown): never {
  const field = duplicateField(error);
  throw field === undefined ? error : declared(errors, "Taken", { field });
}
