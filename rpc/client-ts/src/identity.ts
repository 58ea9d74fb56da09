import { Code, ConnectError } from "@connectrpc/connect";
import type { RingMember } from "./gen/tenantry/v1/cluster_pb.js";

/** Returns an ID that is new at each start of a node. */
export function processOf(header: Headers): string {
  return header.get("tenantry-process") ?? "";
}

/**
 * The process that a trusted ring names at an address. Another cluster may reuse the address and
 * the name, and each new connection may lead to it. The checks throw for such a stranger.
 */
export class Identity {
  constructor(private readonly member: RingMember) {}

  checkSession(node: string, process: string): void {
    if (node !== this.member.name) throw this.#stranger();
    this.#checkProcess(process);
  }

  checkHeader(header: Headers): void {
    this.#checkProcess(processOf(header));
  }

  #checkProcess(process: string): void {
    if (!process || process !== this.member.processId) throw this.#stranger();
  }

  #stranger(): ConnectError {
    const message = `an unknown process answers at the address of ${this.member.name}`;
    return new ConnectError(message, Code.Unavailable);
  }
}
