import http2 from "node:http2";
import { PassThrough } from "node:stream";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { CacheService } from "../dist/gen/tenantry/v1/cache_pb.js";
import { ClusterService } from "../dist/gen/tenantry/v1/cluster_pb.js";
import { DecisionService } from "../dist/gen/tenantry/v1/decision_pb.js";
import { EntitlementService } from "../dist/gen/tenantry/v1/entitlement_pb.js";
import { SessionService } from "../dist/gen/tenantry/v1/session_pb.js";
import { listen } from "./servers.mjs";

const documents = {
  "user-status": { status: "active", roles: ["sales"] },
  role: { permissions: ["crm.contacts.*", "crm.deals.create", "crm.leads.*", "crm.reports.run"] },
  "credit-config": { cost: 2.5 },
  "credit-balance": { availableCredits: 100 },
};

export function fresh(value, more) {
  const freshness = { state: 1, source: 1, version: 12n, token: Buffer.alloc(39) };
  return {
    result: { value: Buffer.from(JSON.stringify(value)), freshness },
    keepMs: 600_000n,
    ...more,
  };
}

/** Serves sessions whose events the test orders. With `held`, reads wait there for `answer`. */
export async function scriptedNode(t, tls) {
  const node = {
    pong: {
      node: "scripted",
      leaseMs: 60_000,
      rules: 2,
      activeStatuses: ["active"],
      takesQuestions: true,
    },
    held: undefined,
    released: [],
    renewals: false,
    tokens: [],
    connections: 0,
    events: undefined,
    respond: ({ item }) => fresh(documents[item.kind] ?? item.key),
    authorize: undefined,
    authorizeMany: undefined,
    batchGet: undefined,
    watch: undefined,
    ring: undefined,
    /** Another node that gets the new requests to this address. */
    successor: undefined,
    processId: "",
    send: (name, value, to = node.events) =>
      to.writable && to.write({ what: { case: name, value } }),
    answer: ({ id }, value, more) => node.send("result", fresh(value, { id, ...more })),
  };
  const receive = async (requests, events) => {
    for await (const { reads, release, ping, renewals } of requests) {
      node.renewals = renewals;
      node.released.push(...release);
      if (ping && node.pong) node.send("pong", { ping, ...node.pong }, events);
      for (const read of node.held ? [] : reads) {
        node.send("result", { id: read.id, ...node.respond(read) }, events);
      }
      node.held?.push(...reads);
      if (ping) await node.afterPing?.();
    }
  };
  async function* session(requests, context) {
    const stream = new PassThrough({ objectMode: true, highWaterMark: 10_000 });
    node.events = stream;
    node.tokens.push(context.requestHeader.get("authorization"));
    receive(requests, stream)
      .catch(() => {})
      .then(() => stream.end());
    for await (const first of stream) {
      const events = [first];
      while (stream.readableLength > 0) events.push(stream.read());
      yield { events };
    }
  }
  const routes = (router) =>
    router
      .service(SessionService, { session })
      .service(CacheService, { watch: () => node.watch(), batchGet: (m) => node.batchGet(m) })
      .service(DecisionService, { authorizeMany: (request) => node.authorizeMany(request) })
      .service(ClusterService, { getRing: () => ({ ring: node.ring }) })
      .service(EntitlementService, { authorize: (request) => node.authorize(request) });
  // Unary calls reach it only with TLS, because they use HTTP/1.1 otherwise.
  const adapter = connectNodeAdapter({ routes });
  node.serve = (req, res) => {
    if (node.processId) res.setHeader("tenantry-process", node.processId);
    adapter(req, res);
  };
  const handler = (req, res) => (node.successor ?? node).serve(req, res);
  const server = tls ? http2.createSecureServer(tls, handler) : http2.createServer(handler);
  node.url = await listen(
    t,
    server.on("connection", () => node.connections++),
  );
  if (tls) node.url = node.url.replace("http:", "https:");
  return node;
}
