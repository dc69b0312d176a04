/**
 * The messages of {@link https://github.com/hashicorp/memberlist | memberlist} v0.5.4 (`net.go`): a byte for the type,
 * then a MessagePack map.
 *
 * @module
 */

import type { PeerAddress } from "../../../base/system/peers.ts";
import { concat } from "../../../base/util/bytes.ts";
import { ipBytes, ipText } from "./ip.ts";
import { type MsgpackFields, readStruct, type Struct, writeStruct } from "./msgpack.ts";

/** The codes of the message types. The code is the first byte of each message. */
export const GOSSIP_MESSAGE_TYPE = {
  ping: 0,
  indirectPing: 1,
  ack: 2,
  suspect: 3,
  alive: 4,
  dead: 5,
  pushPull: 6,
  compound: 7,
  user: 8,
  compressed: 9,
  encrypted: 10,
  nack: 11,
  checksum: 12,
  error: 13,
  label: 244,
} as const;

/** Maximum number of members in a ring. */
export const MAX_MEMBERS = 10_000;

const STATES = ["alive", "suspect", "dead", "left"] as const;

/** The information that a member announces about itself. */
export interface MemberInfo extends PeerAddress {
  /** Unique name. */
  readonly name: string;
  /**
   * The version of this information. Only the member itself increases the number, and a higher number overrides all
   * earlier statements about the member.
   */
  readonly incarnation: number;
  /** Up to 512 bytes for the application. */
  readonly meta: Uint8Array;
  /**
   * The lowest, highest and current version of memberlist's protocol, followed by the same three for the application's
   * protocol.
   */
  readonly versions: Uint8Array;
  /**
   * The member's IP address, if the member encoded it in 16 bytes. Go compares the raw bytes, so they are forwarded
   * unchanged.
   */
  readonly longIp?: Uint8Array | undefined;
}

/** A member, and its state as another member sees it. */
export interface MemberState {
  /** The latest information that the member has announced about itself. */
  readonly info: MemberInfo;
  /** Whether the member is alive, suspect, dead or has left. */
  readonly state: typeof STATES[number];
}

/** Asks the member `name` for an ack. The ack goes to `source`, or else to the sender of the datagram. */
export type Ping = Readonly<{ type: "ping"; sequence: number; name: string; source?: Source | undefined }>;
type Source = PeerAddress & { readonly name: string };
/** Asks another member to ping `target`. With `nack`, that member also reports if the ping fails. */
export type IndirectPing =
  & Omit<Ping, "type">
  & Readonly<{ type: "indirectPing"; target: PeerAddress; nack: boolean }>;
/** The member `from` says that `name` is suspect or dead. A member that declares itself dead has left. */
export type Accusation = Readonly<
  { type: "suspect" | "dead"; name: string; incarnation: number; from: string }
>;

/** A message of memberlist's protocol. `pushPull` and `error` are sent only over TCP streams. */
export type GossipMessage =
  | Ping
  | IndirectPing
  | Accusation
  | Readonly<{ type: "ack" | "nack"; sequence: number }>
  | Readonly<{ type: "alive"; info: MemberInfo }>
  | Readonly<{ type: "user"; data: Uint8Array }>
  | Readonly<{ type: "pushPull"; join: boolean; members: readonly MemberState[] }>
  | Readonly<{ type: "error"; error: string }>;

/** Encodes a message for a datagram. */
export function encodeForDatagram(message: GossipMessage): Uint8Array {
  return message.type === "user"
    ? concat([Uint8Array.of(GOSSIP_MESSAGE_TYPE.user), message.data])
    : encodeForStream(message);
}

/** Encodes a message for a stream, where a user message has a header with its length. */
export function encodeForStream(message: GossipMessage): Uint8Array {
  const out = writeStruct([GOSSIP_MESSAGE_TYPE[message.type]], structOf(message));
  for (const { info, state } of message.type === "pushPull" ? message.members : []) {
    writeStruct(out, {
      ...commonMemberFields(info),
      Name: info.name,
      Port: info.port,
      State: STATES.indexOf(state),
      Vsn: info.versions,
    });
  }
  return message.type === "user" ? concat([new Uint8Array(out), message.data]) : new Uint8Array(out);
}

function structOf(message: GossipMessage): Struct {
  switch (message.type) {
    case "ping":
      return { Node: message.name, SeqNo: message.sequence, ...sourceStruct(message.source) };
    case "indirectPing": {
      const { nack, name, target, sequence, source } = message;
      return {
        Nack: nack,
        Node: name,
        Port: target.port,
        SeqNo: sequence,
        ...sourceStruct(source),
        Target: ipBytes(target.ip),
      };
    }
    case "ack":
      return { Payload: null, SeqNo: message.sequence };
    case "nack":
      return { SeqNo: message.sequence };
    case "suspect":
    case "dead":
      return { From: message.from, Incarnation: message.incarnation, Node: message.name };
    case "alive": {
      const { info } = message;
      return { ...commonMemberFields(info), Node: info.name, Port: info.port, Vsn: info.versions };
    }
    case "user":
      return { UserMsgLen: message.data.length };
    case "pushPull":
      return { Join: message.join, Nodes: message.members.length, UserStateLen: 0 };
    case "error":
      return { Error: message.error };
  }
}

function commonMemberFields({ ip, longIp, incarnation, meta }: MemberInfo): Struct {
  return { Addr: longIp ?? ipBytes(ip), Incarnation: incarnation, Meta: meta.length === 0 ? null : meta };
}

function sourceStruct(source: Source | undefined): Struct {
  return source === undefined
    ? {}
    : { SourceAddr: ipBytes(source.ip), SourceNode: source.name, SourcePort: source.port };
}

/** Decodes a message of a datagram. @throws {RangeError} If it is invalid. */
export function decodeFromDatagram(data: Uint8Array): GossipMessage {
  return data[0] === GOSSIP_MESSAGE_TYPE.user
    ? { type: "user", data: data.slice(1) }
    : messageOfFields(data[0]!, fieldsOf(data));
}

/** Parses the MessagePack map of a complete message. @throws {RangeError} If the map is invalid. */
export function fieldsOf(data: Uint8Array): MsgpackFields {
  const fields = readStruct(data, 1);
  if (fields === undefined) throw new RangeError("a message is incomplete");
  return fields;
}

/** Builds a message from its type code and its single MessagePack map. @throws {RangeError} If the message is invalid. */
export function messageOfFields(type: number, fields: MsgpackFields): GossipMessage {
  switch (type) {
    case GOSSIP_MESSAGE_TYPE.ping:
      return pingOf(fields);
    case GOSSIP_MESSAGE_TYPE.indirectPing:
      return {
        ...pingOf(fields),
        type: "indirectPing",
        target: addressOf(fields, "Target", "Port"),
        nack: fields.flag("Nack"),
      };
    case GOSSIP_MESSAGE_TYPE.ack:
    case GOSSIP_MESSAGE_TYPE.nack:
      return { type: type === GOSSIP_MESSAGE_TYPE.ack ? "ack" : "nack", sequence: fields.integer("SeqNo") };
    case GOSSIP_MESSAGE_TYPE.suspect:
    case GOSSIP_MESSAGE_TYPE.dead:
      return {
        type: type === GOSSIP_MESSAGE_TYPE.dead ? "dead" : "suspect",
        name: fields.text("Node"),
        incarnation: fields.integer("Incarnation"),
        from: fields.text("From"),
      };
    case GOSSIP_MESSAGE_TYPE.alive:
      return { type: "alive", info: infoOf(fields, fields.text("Node")) };
    case GOSSIP_MESSAGE_TYPE.error:
      return { type: "error", error: fields.text("Error") };
    default:
      throw new RangeError(`a message has the unexpected type ${type}`);
  }
}

/** Decodes one member's entry in a push/pull message. @throws {RangeError} If the entry is invalid. */
export function memberStateOf(fields: MsgpackFields): MemberState {
  return {
    info: infoOf(fields, fields.text("Name")),
    state: STATES[fields.integer("State", STATES.length - 1)]!,
  };
}

function pingOf(fields: MsgpackFields): Ping {
  const source = fields.integer("SourcePort") === 0
    ? undefined
    : { ...addressOf(fields, "SourceAddr", "SourcePort"), name: fields.text("SourceNode") };
  return { type: "ping", sequence: fields.integer("SeqNo"), name: fields.text("Node"), source };
}

function infoOf(fields: MsgpackFields, name: string): MemberInfo {
  if (name === "") throw new RangeError("a member has no name");
  const { ip, port } = addressOf(fields, "Addr", "Port");
  const bytes = fields.bytes("Addr", 16);
  // Copy the byte fields, because a view would keep the whole packet in memory.
  return {
    name,
    ip,
    port,
    incarnation: fields.integer("Incarnation"),
    meta: fields.bytes("Meta", 512).slice(),
    versions: fields.bytes("Vsn", 16).slice(),
    longIp: bytes.length === 16 ? bytes.slice() : undefined,
  };
}

function addressOf(fields: MsgpackFields, ip: string, port: string): PeerAddress {
  if (fields.integer(port) === 0) throw new RangeError(`${port} is 0`);
  return { ip: ipText(fields.bytes(ip, 16)), port: fields.integer(port, 65_535) };
}
