// The Node.js application of "make drill". The body of a yes is its freshness.

import { createClient } from "@tenantry/client";
import { requireOperation } from "@tenantry/client/express";
import express from "express";

const client = createClient({
  nodes: String(process.env.TENANTRY_SERVERS).split(","),
  token: process.env.TENANTRY_TOKEN,
  route: false,
  nearCache: { tenants: ["*"] },
});

const server = express()
  .get("/", (_, res) => res.send("ready"))
  .get(
    "/:tenant/:user/:operation",
    (req, res, next) => {
      const { tenant, user, operation } = req.params;
      const identify = () => ({ tenant, userId: user });
      const current = req.query.current === "true";
      requireOperation(client, operation, identify, { current })(req, res, next);
    },
    (_, res) => res.send(res.locals.decision?.freshness.state),
  )
  .listen(Number(process.env.PORT), "127.0.0.1");
server.keepAliveTimeout = 0; // a request on a closing connection would count as lost
