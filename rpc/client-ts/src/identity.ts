import { Code, ConnectError, type Interceptor } from "@connectrpc/connect";
import type { Ring, RingMember } from "./gen/tenantry/v1/cluster_pb.js";
import { FreshnessSchema } from "./gen/tenantry/v1/freshness_pb.js";

/** The parts of a message that show where it comes from. */
interface Signed {
  node?: string;
  freshness?: { node: string };
  ring?: Ring;
}

/** Returns an ID that is new at each start of a node. Nodes before 0.5.0 send none. */
export function processOf(header: Headers): string {
  return header.get("tenantry-process") ?? "";
}

/**
 * The process that a trusted ring names at an address. Another cluster may reuse the address and
 * the name, and each new connection may lead to it. The checks throw for such a stranger.
 */
export class Identity {
  #process: string | undefined;
  #metOther = false;

  /**
   * The ring of a node before 0.5.0 has no IDs. Then the first session shows the process, and
   * another one needs a ring from after it appeared.
   */
  constructor(
    private readonly member: RingMember,
    private readonly ring: Ring,
    before: Identity | undefined,
  ) {
    this.#process = member.processId;
    if (before && !before.#metOther) this.#process ??= before.#process;
  }

  checkSession(node: string, process: string): void {
    if (node !== this.member.name) throw this.#stranger();
    this.#process ??= process;
    if (process === this.#process) return;
    this.#metOther = true;
    throw this.#stranger();
  }

  checkHeader(header: Headers): void {
    if (processOf(header) !== this.#process) throw this.#stranger();
    this.checkNames({ node: header.get("tenantry-node") ?? "" });
  }

  /** Checks the answer of a member without an ID. After a hop, it names another member. */
  checkNames({ node, freshness, ring }: Signed): void {
    if (this.#process) return;
    const author = node || freshness?.node;
    if (author && !this.ring.members.some((m) => m.name === author)) throw this.#stranger();
    const self = ring?.members.find((m) => m.name === this.member.name);
    if (ring && self?.rpcAddress !== this.member.rpcAddress) throw this.#stranger();
  }

  #stranger(): ConnectError {
    const message = `an unknown process answers at the address of ${this.member.name}`;
    return new ConnectError(message, Code.Unavailable);
  }
}

/** Checks the names in each unary answer, which may be the error `not_found`. */
export function checkingNames(at: { identity: Identity | undefined }): Interceptor {
  return (next) => async (request) => {
    const response = await next(request).catch((error) => {
      const [freshness] = ConnectError.from(error).findDetails(FreshnessSchema);
      at.identity?.checkNames({ freshness });
      throw error;
    });
    if (!response.stream) at.identity?.checkNames(response.message as Signed);
    return response;
  };
}
