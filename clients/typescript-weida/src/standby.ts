// One subscription for each broker or cluster, among several connections (docs/weida/protocol.md, "Groups").
import type { Connection } from "./connection.js";
import { Code, WeidaError } from "./errors.js";
import type { Link } from "./link.js";

const GROUP_BITS = 48n;
const GROUP_PREFIX = 0x10n;
/** In milliseconds. */
const CHECK_INTERVAL = 500;
/** The seconds of silence after which a standby takes over, if it was heard within the last RECENTLY. */
const FAIL_OVER_AFTER = 5;
const RECENTLY = 1;

/** Returns a random group code. */
export function newGroup(): bigint {
  const random = crypto.getRandomValues(new BigUint64Array(1))[0]!;
  return (GROUP_PREFIX << GROUP_BITS) | BigInt.asUintN(Number(GROUP_BITS), random);
}

interface Member {
  connection: Connection;
  link: Link;
}

/** Lines up the links that reach the same queue. activate is called for each that becomes the first. */
export class Standbys {
  readonly #activate: (connection: Connection, link: Link) => void;
  /** By group and path. */
  readonly #lines = new Map<string, Member[]>();

  constructor(activate: (connection: Connection, link: Link) => void) {
    this.#activate = activate;
  }

  /** Adds the new link of a connection, until it ends. */
  join(connection: Connection, link: Link): void {
    const group = connection.theirCapabilities.find((code) => code >> GROUP_BITS === GROUP_PREFIX);
    if (group === undefined) return this.#activate(connection, link);
    const key = `${group}${connection.path}`;
    const line = this.#lines.get(key) ?? [];
    const member = { connection, link };
    this.#lines.set(key, line);
    line.push(member);
    if (line.length === 1) this.#activate(connection, link);
    const watch = setInterval(() => this.#replaceIfSilent(line[0], member), CHECK_INTERVAL);
    void link.ended.then((error) => {
      clearInterval(watch);
      const wasActive = member === line[0];
      line.splice(line.indexOf(member), 1);
      if (line.length === 0) this.#lines.delete(key);
      if (wasActive) this.#takeOver(line, error);
    });
  }

  #takeOver(line: Member[], why: WeidaError): void {
    if (why.code === "rejected" && !line[0]?.connection.waitsOut(why)) { // one node speaks for its cluster
      for (const { connection } of line) void connection.close(why);
      return;
    }
    line.sort((a, b) => Number(a.link.quiet >= FAIL_OVER_AFTER) - Number(b.link.quiet >= FAIL_OVER_AFTER));
    const next = line[0];
    if (next && !next.connection.final) this.#activate(next.connection, next.link);
  }

  #replaceIfSilent(active: Member | undefined, standby: Member): void {
    if (active && active.link.quiet >= FAIL_OVER_AFTER && standby.link.quiet <= RECENTLY) {
      active.link.close(new WeidaError("unreachable", "the server stopped responding"), Code.canceled);
    }
  }
}
