// Decisions that travel in a session. Behind a load balancer, only the session is sure to reach the
// replica that has the tenant.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import type { Call } from "./calls.js";
import { unavailable } from "./errors.js";
import type { RequestOptions } from "./failover.js";
import {
  AuthorizeManyRequestSchema,
  type AuthorizeManyResponse,
} from "./gen/tenantry/v1/decision_pb.js";
import {
  AuthorizeRequestSchema,
  type AuthorizeResponse,
  CheckCreditsRequestSchema,
  type CheckCreditsResponse,
} from "./gen/tenantry/v1/entitlement_pb.js";
import type { SessionRead, SessionResult } from "./gen/tenantry/v1/session_pb.js";
import { SessionQuestion } from "./outbox.js";
import type { Session } from "./session.js";
import { toError } from "./wire.js";

type Method<Request, Response> = (request: Request, options: RequestOptions) => Promise<Response>;

/** The methods that decide, at an address or in a session. */
export interface Judge {
  url: string;
  entitlement: {
    authorize: Method<MessageInitShape<typeof AuthorizeRequestSchema>, AuthorizeResponse>;
    checkCredits: Method<MessageInitShape<typeof CheckCreditsRequestSchema>, CheckCreditsResponse>;
  };
  decisions: {
    authorizeMany: Method<
      MessageInitShape<typeof AuthorizeManyRequestSchema>,
      AuthorizeManyResponse
    >;
  };
}

export function judgeIn(session: Session, call: Call, tenant: string): Judge {
  const { url } = session.endpoint;
  async function ask<Response>(question: SessionRead["question"], { signal }: RequestOptions) {
    const asked = new SessionQuestion(call, tenant, question);
    signal.addEventListener("abort", () => asked.settle(undefined));
    session.send(asked);
    const result: SessionResult | undefined = await asked.result;
    if (!result) throw unavailable("unreachable", `${url} ended the session without an answer`);
    if (result.answer.case !== question.case) throw toError(result.result, session.node);
    return result.answer.value as Response;
  }
  return {
    url,
    entitlement: {
      authorize: (m, o) => ask({ case: "authorize", value: create(AuthorizeRequestSchema, m) }, o),
      checkCredits: (m, o) =>
        ask({ case: "checkCredits", value: create(CheckCreditsRequestSchema, m) }, o),
    },
    decisions: {
      authorizeMany: (m, o) =>
        ask({ case: "authorizeMany", value: create(AuthorizeManyRequestSchema, m) }, o),
    },
  };
}
