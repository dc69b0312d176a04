/**
 * Decides which conversations are held with which site.
 *
 * @module
 */

import {
  type Conversation,
  randomConversation,
  WITH_GUARD,
  WITH_METHODS,
  WITH_MIDDLEWARE,
  WITH_PORT,
  WITH_ROUTES,
} from "./conversations.ts";
import type { Form } from "./program.ts";

/** A conversation with one site. */
export interface Case {
  /** As `app2027 routes 5` or `app seed 17`. */
  readonly name: string;
  readonly site: string;
  readonly conversation: Conversation;
}

/** A sample has each fixed conversation with the site `app2027`, a part of them with the other sites, and few seeds. */
export type Extent = "sample" | "all";

const EXTENTS = { sample: { every: 11, seeds: 100 }, all: { every: 1, seeds: 2_000 } };
const WITH_APP = ["app2027", "app", "customized"];
const FOR_SEEDS = [...WITH_APP, ...WITH_APP, "onlyRoutes", "noApp2027"];

/** Returns the cases in the order in which they run. */
export function casesOf(form: Form, extent: Extent): Case[] {
  const { every, seeds } = EXTENTS[extent];
  const fixed = (kind: string, conversations: readonly Conversation[], sites: readonly string[]): Case[] =>
    sites.flatMap((site, turn) =>
      conversations.map((conversation, at) => ({ name: `${site} ${kind} ${at}`, site, conversation }))
        .filter((_, at) => site === "app2027" || (at + turn) % every === 0)
    );
  return [
    ...fixed("methods", WITH_METHODS, [...WITH_APP, "noApp", "noApp2027", "noSite"]),
    ...fixed("routes", WITH_ROUTES, ["app2027", "onlyRoutes", ...form === "port" ? ["noSite"] : []]),
    ...fixed("middleware", WITH_MIDDLEWARE, WITH_APP),
    ...fixed("port", WITH_PORT, form === "fetchHandler" ? [] : ["app2027", "noApp2027"]),
    ...fixed(
      "guard",
      WITH_GUARD,
      { port: [...WITH_APP, "noApp2027"], native: [], api: WITH_APP, fetchHandler: [] }[form],
    ),
    ...Array.from({ length: seeds }, (_, seed) => {
      const site = FOR_SEEDS[seed % FOR_SEEDS.length]!;
      return { name: `${site} seed ${seed}`, site, conversation: randomConversation(seed) };
    }),
  ];
}
