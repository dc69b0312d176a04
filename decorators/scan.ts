/**
 * Reads the decorators of a class and its base classes into a {@link ServiceDefinition}. If something is wrong, throws
 * one error that lists all problems.
 *
 * @module
 */

import { messageOf, valueText } from "../runtime/base/model/errors.ts";
import {
  checkHandlerName,
  checkServiceName,
  checkTopicName,
  DEFAULT_VERSION,
  deliveryProblem,
  type EndpointDefinition,
  handlerOf,
  type Kind,
  pascalCase,
  receiversProblem,
  type ServiceDefinition,
  type SubscriptionDefinition,
  timeoutProblem,
} from "../runtime/base/model/definition.ts";
import { passOnProblem } from "../runtime/base/model/error_options.ts";
import { type Interceptor, interceptorsProblem } from "../runtime/base/model/interceptor.ts";
import type { JobDefinition } from "../runtime/base/model/job.ts";
import { isKey } from "../runtime/base/model/metadata.ts";
import { type AnyResource, usesProblem } from "../runtime/base/model/resource.ts";
import type { WorkflowContract } from "./workflow_contract.ts";
import { checkCallable, checkEndpointNames, compact, readInterceptors, readMethod } from "./endpoint.ts";
import { checkImplementation, implemented } from "./internal/implemented.ts";
import { withInheritedInterceptors } from "./internal/inherited_interceptors.ts";
import { lostPerAccountProblem } from "./internal/inherited_per_account.ts";
import { type At, checkStrings, Problems } from "./problems.ts";
import { type Class, descriptorOf, lineage, nameOf } from "./internal/reflect.ts";
import { readable } from "./internal/readable.ts";
import { schemaProblem } from "../runtime/base/schema/schema.ts";
import { type MemberNote, ownNotes, type ServiceNote, type SubscribeNote } from "./bag.ts";
import type { ServiceOf } from "./types.ts";

/** The result of {@link scan}. */
export interface Scanned<T = unknown> {
  /** Endpoints, subscriptions and options of the service. */
  readonly definition: ServiceDefinition<T>;
  /** The scanned instance, or a new instance of the scanned class. */
  readonly implementation: T;
}

/**
 * Reads a decorated class or an instance of one. Creates an instance if it is given a class.
 *
 * @throws {TypeError} If the class cannot be served. The message names the class and each wrong member, and says what
 * to write instead. Also if the constructor takes arguments or throws; its error is the `cause`.
 *
 * @example
 * ```ts
 * const { definition, implementation } = scan(Greeter);
 * server.handle(definition, implementation);
 * ```
 */
export function scan<T extends object>(target: T): Scanned<ServiceOf<T>> {
  const cls = classOf(target);
  const ofTarget = read(cls, target);
  const implementation = target === cls ? instanceOf(cls, ofTarget.name) : target;
  // Read the instance, too: one of its fields may hide a method, which cannot be seen on the class.
  const definition = target === cls ? read(cls, implementation) : ofTarget;
  return { definition, implementation } as Scanned<ServiceOf<T>>;
}

/**
 * Returns the definition of a decorated class, or of an instance of one: plain data.
 *
 * @throws {TypeError} As {@link scan}, but never for the constructor: no instance is created.
 *
 * @example
 * ```ts
 * console.log(definitionOf(Greeter).endpoints[0].name); // "Greeter.Hello"
 * ```
 */
export function definitionOf<T extends object>(target: T): ServiceDefinition<ServiceOf<T>> {
  const cls = classOf(target);
  let definition = target === cls ? DEFINITIONS.get(cls) : undefined;
  if (definition === undefined) {
    definition = read(cls, target);
    if (target === cls) DEFINITIONS.set(cls, definition);
  }
  return definition as ServiceDefinition<ServiceOf<T>>;
}

/** Definitions by class. Clients cache by definition, so a class must always have the same one. */
const DEFINITIONS = new WeakMap<Class, ServiceDefinition>();

/** The decorators of one member. If several classes decorate it, the most derived class counts. */
interface Member {
  readonly owner: Class;
  readonly notes: readonly MemberNote[];
}

function classOf(target: object): Class {
  if (typeof target === "function") return target;
  const prototype = typeof target === "object" && target !== null ? Object.getPrototypeOf(target) : null;
  if (typeof prototype?.constructor !== "function" || prototype.constructor === Object) {
    const shown = target === null ? "null" : typeof target;
    throw new TypeError(
      `A service must be a class with @Service, or an instance of one: current value is ${shown}` +
        `; a plain object is served with handle(definition, implementation)`,
    );
  }
  return prototype.constructor;
}

function read(cls: Class, target: object): ServiceDefinition {
  const problems = new Problems();
  const members = new Map<string, Member>();
  const interceptors: Interceptor[] = [];
  const uses = new Set<AnyResource>();
  let service: ServiceNote | undefined;
  for (const owner of lineage(cls)) {
    const notes = ownNotes(owner);
    if (notes === undefined) continue;
    if (notes.services.length > 1) problems.add(`class ${nameOf(owner)} has @Service twice: keep one`);
    const [note] = notes.services;
    service = note ?? service;
    if (note !== undefined) {
      for (const problem of note.unknownOptions ?? []) problems.add(`@Service("${note.name}") ${problem}`);
      const problem = interceptorsProblem(note);
      if (problem !== undefined) problems.add(`@Service("${note.name}"): ${problem}`);
      else interceptors.push(...(note.interceptors ?? []).filter((one) => !interceptors.includes(one)));
      const misused = usesProblem(note);
      if (misused !== undefined) problems.add(`@Service("${note.name}"): ${misused}`);
      else for (const resource of note.uses ?? []) uses.add(resource);
    }
    for (const problem of notes.problems) {
      problems.add(owner === cls ? problem : `${problem} (in its base class ${nameOf(owner)})`);
    }
    // A member that overrides one of a base class keeps its position, so that the order of endpoints is stable.
    for (const [member, list] of notes.members) {
      const baseNotes = members.get(member)?.notes ?? [];
      const loss = lostPerAccountProblem(list, baseNotes);
      if (loss !== undefined) problems.add(`member "${member}" of class ${nameOf(owner)} ${loss}`);
      members.set(member, { owner, notes: withInheritedInterceptors(list, baseNotes, interceptors) });
    }
  }
  if (service === undefined) throw noService(cls, members);
  if (Object(service.name) === service.name) {
    throw new TypeError(
      `@Service at class "${
        nameOf(cls)
      }" must begin with the service's name or a contract, not with options: ` +
        `write @Service("name", { … })`,
    );
  }

  const head = readService(service, problems);
  const endpoints: EndpointDefinition[] = [];
  const subscriptions: SubscriptionDefinition[] = [];
  const jobs: JobDefinition[] = [];
  const workflows = new Map<string, WorkflowContract | undefined>();
  const intercepted = new Map<string, readonly Interceptor[]>();
  const { handler } = head;
  for (const [member, { owner, notes }] of members) {
    const at = owner === cls ? `member "${member}"` : `member "${member}" of base class ${nameOf(owner)}`;
    const seen = checkMember(target, { member, at, notes, problems });
    for (const note of notes) {
      if ("unknownOptions" in note) {
        for (const problem of note.unknownOptions ?? []) {
          problems.add(`${at}: ${DECORATORS[note.as]} ${problem}`);
        }
      }
      if (note.as === "method") {
        if (seen !== undefined && (note.kind === "unary" || note.kind === "client")) {
          problems.add(
            `${at}: kind is "${note.kind}", but it is an async generator: write "server" or "bidi"`,
          );
        }
        endpoints.push(readMethod({ ...note, kind: note.kind ?? seen }, { member, at, handler, problems }));
      } else if (note.as === "intercept") {
        if (service.definition === undefined) {
          problems.add(
            `${at} has @Intercept, which is for the methods of a contract: write the option interceptors of its ` +
              "other decorator",
          );
        }
        const added = readInterceptors(note, { at, problems }) ?? [];
        intercepted.set(member, [...intercepted.get(member) ?? [], ...added]);
      } else if (note.as === "job") {
        const { as: _, ...job } = note;
        jobs.push({ member, ...job });
        uses.add(note.scheduler);
      } else if (note.as === "workflow") {
        const { methods, ...job } = note.partsOf(member);
        jobs.push({ member, ...job });
        uses.add(job.scheduler);
        workflows.set(member, note.options);
        for (const added of methods) {
          if (members.has(added.member)) {
            problems.add(`${at} adds "${added.member}", which the class has, too: rename one`);
          }
          const where = { member: added.member, at, handler, problems };
          endpoints.push({ ...readMethod(added.note, where), addedHandler: added.handle });
        }
      } else subscriptions.push(readSubscription(note, { member, at, problems }));
    }
  }
  checkStoredNames(jobs, problems);
  const { definition } = service;
  if (definition !== undefined) {
    const isGenerator = (member: string): boolean => tagOf(target, member) === "AsyncGeneratorFunction";
    checkImplementation(
      definition,
      { endpoints, workflows, interceptors: intercepted, isGenerator },
      problems,
    );
  }
  if (endpoints.length > 0) checkEndpointNames([...definition?.endpoints ?? [], ...endpoints], problems);
  problems.throwAny(
    `Class ${nameOf(cls)}${
      service.name === undefined ? "" : ` (service "${service.name}")`
    } cannot be served`,
  );
  const own = {
    ...head,
    endpoints,
    subscriptions,
    ...(jobs.length === 0 ? {} : { jobs: Object.freeze(jobs) }),
    ...(interceptors.length === 0 ? {} : { interceptors: Object.freeze(interceptors) }),
    ...(uses.size === 0 ? {} : { uses: Object.freeze([...uses]) }),
  };
  return readable(definition === undefined ? own : implemented(definition, own, intercepted));
}

const DECORATORS = {
  method: "@Method",
  subscribe: "@Subscribe",
  job: "@Every",
  workflow: "@Workflow",
  intercept: "@Intercept",
} as const;

function noService(cls: Class, members: ReadonlyMap<string, Member>): TypeError {
  const [first] = members;
  if (first === undefined) {
    return new TypeError(
      `Class ${
        nameOf(cls)
      } is no service: write @Service("name") above it and @Method() above what it serves, ` +
        `or serve an object with handle(definition, implementation)`,
    );
  }
  const [member, { notes }] = first;
  const decorator = DECORATORS[notes[0]!.as];
  return new TypeError(
    `Class ${
      nameOf(cls)
    } has ${decorator} at member "${member}", but no @Service: write @Service("name") above ` +
      `the class`,
  );
}

function readService(note: ServiceNote, problems: Problems) {
  const { name, version = DEFAULT_VERSION, metadata = {}, forward = [] } = note;
  problems.try(() => checkServiceName(name));
  if (typeof version !== "string" || version === "") {
    problems.add(`version must be a string that is not empty: current value is ${JSON.stringify(version)}`);
  }
  const handler = typeof note.handler === "string"
    ? pascalCase(note.handler)
    : note.definition?.handler ?? handlerOf(String(name));
  problems.try(() => checkHandlerName(handler, String(name)));
  checkStrings(metadata, { at: `metadata of @Service("${name}")`, problems });
  for (const key of forward) {
    if (typeof key !== "string" || !isKey(key.toLowerCase())) {
      problems.add(`forward must list metadata keys, which are HTTP tokens: one is ${JSON.stringify(key)}`);
    }
  }
  const misstated = passOnProblem(note);
  if (misstated !== undefined) problems.add(misstated);
  return {
    name,
    version,
    handler,
    ...(misstated === undefined && note.passOn !== undefined ? { passOn: [...note.passOn] } : {}),
    metadata: Object.freeze({ ...metadata }),
    forward: Object.freeze([...new Set(forward.map((key) => String(key).toLowerCase()))]),
  };
}

/** Checks a member and its decorators. Returns `"server"` for an async generator, otherwise `undefined`. */
function checkMember(
  target: object,
  at: {
    readonly member: string;
    readonly at: string;
    readonly notes: readonly MemberNote[];
    readonly problems: Problems;
  },
): Kind | undefined {
  const { member, problems } = at;
  const notes = at.notes.filter((note) => note.as !== "intercept");
  checkCallable(member, at);
  const methods = notes.filter((note) => note.as === "method").length;
  if (methods > 1) problems.add(`${at.at} has @Method twice: keep one`);
  const job = notes.find((note) => note.as === "job" || note.as === "workflow");
  if (job !== undefined && notes.length > 1) {
    problems.add(`${at.at} has ${DECORATORS[job.as]} and another decorator: write a member for each`);
  } else if (methods > 0 && methods < notes.length) {
    problems.add(
      `${at.at} has @Method and @Subscribe: write two members, one of which calls the other, since a call is ` +
        `answered and an event is not`,
    );
  }
  const topics = notes.flatMap((note) => note.as === "subscribe" ? [note.topic] : []);
  const twice = topics.find((topic, i) => topics.indexOf(topic) !== i);
  if (twice !== undefined) problems.add(`${at.at} has @Subscribe("${twice}") twice: keep one`);

  const tag = tagOf(target, member);
  if (tag === undefined) {
    problems.add(`${at.at} is overridden by what is no method: write \`${member}(input) { … }\``);
    return undefined;
  }
  if (tag === "GeneratorFunction") {
    problems.add(`${at.at} is a synchronous generator: write \`async *${member}(input) { … }\``);
  }
  if (tag !== "AsyncGeneratorFunction") return undefined;
  if (job?.as === "workflow") {
    problems.add(`${at.at} is a generator, but a workflow has one result`);
    return undefined;
  }
  if (job !== undefined) problems.add(`${at.at} is a generator, but a job has no response`);
  if (topics.length > 0) {
    problems.add(
      `${at.at} is a generator, but events have no response: write \`async ${member}(event) { … }\``,
    );
  }
  return "server";
}

/** Returns the sort of function that a member is, such as `AsyncGeneratorFunction`; `undefined` if it is no method. */
function tagOf(target: object, member: string): string | undefined {
  const method = descriptorOf(typeof target === "function" ? target.prototype : target, member)?.value;
  return typeof method === "function" ? method[Symbol.toStringTag] ?? "Function" : undefined;
}

function readSubscription(note: SubscribeNote, at: At & { readonly member: string }): SubscriptionDefinition {
  const { topic, input, queue, everyNode, timeout, durable, concurrency, retry, from, tombstones, raw } =
    note;
  const { problems, member } = at;
  problems.try(() => checkTopicName(topic), `${at.at}: `);
  problems.add(schemaProblem(note, "input"), `${at.at}: `);
  if (queue !== undefined && (typeof queue !== "string" || queue === "")) {
    problems.add(
      `${at.at}: queue must be a string that is not empty: current value is ${JSON.stringify(queue)}`,
    );
  }
  const wrong = timeoutProblem(timeout) ?? deliveryProblem(note) ?? receiversProblem(note);
  if (wrong !== undefined) problems.add(`${at.at}: ${wrong}`);
  return compact({
    topic,
    member,
    input,
    queue,
    everyNode,
    sharedQueue: note.sharedQueue,
    timeout,
    durable,
    concurrency,
    retry,
    from,
    tombstones,
    raw,
    interceptors: readInterceptors(note, at),
  });
}

/** Programs name a workflow by its method, and the store by its stored name, so neither may stand for another one. */
function checkStoredNames(jobs: readonly JobDefinition[], problems: Problems): void {
  const members = new Map(jobs.map(({ member }) => [member, member]));
  for (const { member, storedName } of jobs) {
    if (storedName === undefined) continue;
    const other = members.get(storedName) ?? member;
    members.set(storedName, other);
    if (typeof storedName !== "string" || !/^[\p{ID_Continue}$.-]{1,128}$/u.test(storedName)) {
      problems.add(
        `member "${member}": name must be 1 to 128 letters, digits, "$", ".", "-" or "_": current value is ${
          valueText(storedName)
        }`,
      );
    } else if (other !== member) {
      problems.add(`members "${other}" and "${member}" both have the name "${storedName}": rename one`);
    }
  }
}

/**
 * Checks that muon can create an instance of a class.
 *
 * @param otherWay Follows the advice to pass an instance.
 * @throws {TypeError} If its constructor takes arguments.
 */
export function checkTakesNoArguments(cls: Class, service: string, otherWay = ""): void {
  if (cls.length === 0) return;
  const taken = `${cls.length} argument${cls.length === 1 ? "" : "s"}`;
  throw new TypeError(
    `Class ${nameOf(cls)} (service "${service}") has a constructor that takes ${taken}: pass an instance, ` +
      `new ${nameOf(cls)}(…)${otherWay}`,
  );
}

function instanceOf(cls: Class, service: string): object {
  checkTakesNoArguments(cls, service);
  const named = `Class ${nameOf(cls)} (service "${service}")`;
  try {
    return new (cls as unknown as new () => object)();
  } catch (cause) {
    const message = messageOf(cause);
    throw new TypeError(`${named} could not be made without arguments: ${message}; pass an instance`, {
      cause,
    });
  }
}
